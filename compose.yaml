# Starts one node for development on localhost:9092 with `docker compose up`.
# The profile `cluster` has three nodes on localhost:29092, 29093 and 29094:
# `docker compose --profile cluster up node-1 node-2 node-3`.
# The profile `secure` has three nodes with TLS, logins and ACLs on localhost:29192, 29193 and 29194, as in
# docs/secure/security.md: `scripts/secrets && docker compose --profile secure up secure-1 secure-2 secure-3`.
# The profile `monitoring` has three nodes on localhost:29292, 29293 and 29294, Prometheus on localhost:9090 and
# Grafana on localhost:3000, as in docs/monitor/alerts.md: `docker compose --profile monitoring up grafana`.
# The profile `tiered` has three nodes on localhost:29392, 29393 and 29394, with a shared volume as the store of
# docs/operate/tiered-storage.md: `docker compose --profile tiered up tiered-1 tiered-2 tiered-3`.
# The profile `registry` has one node on localhost:29492 with the schema registry of docs/develop/schemas.md on
# localhost:8081: `docker compose --profile registry up registry`.

x-cluster-node: &cluster-node
  profiles: [cluster]
  build:
    context: .
    dockerfile: docker/Dockerfile
  restart: unless-stopped
  stop_grace_period: 30s

x-cluster-options: &cluster-options
  CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  KAFKA_LISTENERS: HOST://:9092,NETWORK://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,NETWORK:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: NETWORK
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"

x-secure-node: &secure-node
  <<: *cluster-node
  profiles: [secure]
  secrets: [ca.pem, node.pem, jaas.conf]

x-secure-options: &secure-options
  <<: *cluster-options
  CLUSTER_ID: 5L6g3nShT-eMCtK--X86sw
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@secure-1:9193,2@secure-2:9193,3@secure-3:9193
  KAFKA_LISTENERS: CLIENT://:9192,INTERNAL://:9194,QUORUM://:9193
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CLIENT:SASL_SSL,INTERNAL:SASL_SSL,QUORUM:SASL_SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: QUORUM
  KAFKA_SSL_KEYSTORE_TYPE: PEM
  KAFKA_SSL_KEYSTORE_LOCATION: /run/secrets/node.pem
  KAFKA_SSL_TRUSTSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_LOCATION: /run/secrets/ca.pem
  KAFKA_OPTS: -Djava.security.auth.login.config=/run/secrets/jaas.conf
  KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
  KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
  KAFKA_LISTENER_NAME_CLIENT_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512,PLAIN
  KAFKA_CONNECTIONS_MAX_REAUTH_MS: "3600000"
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:node;User:admin

x-monitored-node: &monitored-node
  <<: *cluster-node
  profiles: [monitoring]

x-monitored-options: &monitored-options
  <<: *cluster-options
  CLUSTER_ID: mT3kXw0bQeuYh7Zr1pLc9A
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@monitored-1:9093,2@monitored-2:9093,3@monitored-3:9093
  KAFKA_HTTP_ADDRESS: ":9404"

x-tiered-node: &tiered-node
  <<: *cluster-node
  profiles: [tiered]

x-tiered-options: &tiered-options
  <<: *cluster-options
  CLUSTER_ID: Xc7bJ2pYRk6uVn0aTq4eHw
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@tiered-1:9093,2@tiered-2:9093,3@tiered-3:9093
  KAFKA_REMOTE_LOG_STORAGE_URL: file:///var/lib/tiered
  KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: "1000"

services:
  barnabas:
    build:
      context: .
      dockerfile: docker/Dockerfile
    image: barnabas
    ports:
      - "9092:9092"
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
      KAFKA_LOG_DIRS: /var/lib/barnabas/data
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "true"
    volumes:
      - data:/var/lib/barnabas
    restart: unless-stopped
    stop_grace_period: 30s

  node-1:
    <<: *cluster-node
    ports:
      - "29092:9092"
    environment:
      <<: *cluster-options
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29092,NETWORK://node-1:19092
    volumes:
      - node-1:/var/lib/barnabas

  node-2:
    <<: *cluster-node
    ports:
      - "29093:9092"
    environment:
      <<: *cluster-options
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29093,NETWORK://node-2:19092
    volumes:
      - node-2:/var/lib/barnabas

  node-3:
    <<: *cluster-node
    ports:
      - "29094:9092"
    environment:
      <<: *cluster-options
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29094,NETWORK://node-3:19092
    volumes:
      - node-3:/var/lib/barnabas

  secure-1:
    <<: *secure-node
    ports:
      - "29192:9192"
    environment:
      <<: *secure-options
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: CLIENT://localhost:29192,INTERNAL://secure-1:9194
    volumes:
      - secure-1:/var/lib/barnabas

  secure-2:
    <<: *secure-node
    ports:
      - "29193:9192"
    environment:
      <<: *secure-options
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: CLIENT://localhost:29193,INTERNAL://secure-2:9194
    volumes:
      - secure-2:/var/lib/barnabas

  secure-3:
    <<: *secure-node
    ports:
      - "29194:9192"
    environment:
      <<: *secure-options
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: CLIENT://localhost:29194,INTERNAL://secure-3:9194
    volumes:
      - secure-3:/var/lib/barnabas

  monitored-1:
    <<: *monitored-node
    ports:
      - "127.0.0.1:29292:9092"
    environment:
      <<: *monitored-options
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29292,NETWORK://monitored-1:19092
    volumes:
      - monitored-1:/var/lib/barnabas

  monitored-2:
    <<: *monitored-node
    ports:
      - "127.0.0.1:29293:9092"
    environment:
      <<: *monitored-options
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29293,NETWORK://monitored-2:19092
    volumes:
      - monitored-2:/var/lib/barnabas

  monitored-3:
    <<: *monitored-node
    ports:
      - "127.0.0.1:29294:9092"
    environment:
      <<: *monitored-options
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29294,NETWORK://monitored-3:19092
    volumes:
      - monitored-3:/var/lib/barnabas

  tiered-1:
    <<: *tiered-node
    ports:
      - "127.0.0.1:29392:9092"
    environment:
      <<: *tiered-options
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29392,NETWORK://tiered-1:19092
    volumes:
      - tiered-1:/var/lib/barnabas
      - tiered-store:/var/lib/tiered

  tiered-2:
    <<: *tiered-node
    ports:
      - "127.0.0.1:29393:9092"
    environment:
      <<: *tiered-options
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29393,NETWORK://tiered-2:19092
    volumes:
      - tiered-2:/var/lib/barnabas
      - tiered-store:/var/lib/tiered

  tiered-3:
    <<: *tiered-node
    ports:
      - "127.0.0.1:29394:9092"
    environment:
      <<: *tiered-options
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29394,NETWORK://tiered-3:19092
    volumes:
      - tiered-3:/var/lib/barnabas
      - tiered-store:/var/lib/tiered

  registry:
    <<: *cluster-node
    profiles: [registry]
    ports:
      - "127.0.0.1:29492:9092"
      - "127.0.0.1:8081:8081"
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:29492
      KAFKA_LOG_DIRS: /var/lib/barnabas/data
      KAFKA_SCHEMA_REGISTRY_ADDRESS: ":8081"
    volumes:
      - registry:/var/lib/barnabas

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    depends_on: [monitored-1, monitored-2, monitored-3]
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./docker/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    restart: unless-stopped

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    depends_on: [prometheus]
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/barnabas.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    volumes:
      - ./docker/grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro
      - ./docker/grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./docker/grafana/dashboards:/etc/grafana/dashboards:ro
    restart: unless-stopped

secrets:
  ca.pem:
    file: secrets/ca.pem
  node.pem:
    file: secrets/node.pem
  jaas.conf:
    file: secrets/jaas.conf

volumes:
  data:
  node-1:
  node-2:
  node-3:
  secure-1:
  secure-2:
  secure-3:
  monitored-1:
  monitored-2:
  monitored-3:
  tiered-1:
  tiered-2:
  tiered-3:
  tiered-store:
  registry:
  prometheus:
