# Starts one node for development on localhost:9092 with `docker compose up`.
# The profile `cluster` has three nodes on localhost:29092, 29093 and 29094:
# `docker compose --profile cluster up node-1 node-2 node-3`.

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

volumes:
  data:
  node-1:
  node-2:
  node-3:
