# Three nodes, each a broker and a controller, for Kubernetes 1.28 or newer: see docs/deploy/kubernetes.md.
# Clients in the same Kubernetes cluster use the bootstrap server barnabas-bootstrap.NAMESPACE.svc:9092.

# It leaves out the pods that cannot answer, such as those of a dead machine.
apiVersion: v1
kind: Service
metadata:
  name: barnabas-bootstrap
spec:
  selector:
    app.kubernetes.io/name: barnabas
  ports:
    - { name: clients, port: 9092 }
---
apiVersion: v1
kind: Service
metadata:
  name: barnabas
spec:
  clusterIP: None
  # The nodes must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: barnabas
  ports:
    - { name: clients, port: 9092 }
    - { name: controllers, port: 9093 }
    - { name: http, port: 9404 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: barnabas
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: barnabas
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: barnabas
spec:
  serviceName: barnabas
  # Each pod is a voter. The Helm chart can add further brokers.
  replicas: 3
  # No node is ready alone, so the default policy would wait for the first pod forever.
  podManagementPolicy: Parallel
  # DNS caches keep the former address of a pod for this long.
  minReadySeconds: 30
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: barnabas
  template:
    metadata:
      labels:
        app.kubernetes.io/name: barnabas
    spec:
      # After its wait, a broker hands over its leaderships for up to 34 s, and then flushes its logs.
      terminationGracePeriodSeconds: 300
      # A service named kafka would set variables that begin with KAFKA_, which are options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: barnabas
      containers:
        - name: barnabas
          image: barnabas:0.7.0
          command: [barnabas, start]
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - name: DOMAIN
              value: barnabas.$(NAMESPACE).svc
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            # `barnabas storage random-uuid` prints an id for another cluster.
            - name: KAFKA_CLUSTER_ID
              value: Zk3v0cYbT1qkx8mN5uW2hA
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@barnabas-0.$(DOMAIN):9093,1@barnabas-1.$(DOMAIN):9093,2@barnabas-2.$(DOMAIN):9093
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093
            - name: KAFKA_HTTP_ADDRESS
              value: ":9404"
            - name: KAFKA_LOG_DIRS
              value: /var/lib/barnabas/data
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            # A kubelet delays each restart by up to five minutes, so voters that give up could keep missing each other.
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "2147483647"
          ports:
            - { name: clients, containerPort: 9092 }
            - { name: controllers, containerPort: 9093 }
            - { name: http, containerPort: 9404 }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            # A node that hangs would use up the pod's whole grace period.
            terminationGracePeriodSeconds: 30
          # Updates and drains go on when a pod is ready, so it must have caught up by then.
          readinessProbe:
            httpGet: { path: "/readyz?can-serve&synced", port: http }
            timeoutSeconds: 5
            periodSeconds: 5
          # A rolling update ignores the disruption budget, and begins even while another pod is down.
          lifecycle:
            preStop:
              exec:
                command: [barnabas, health, can-stop, --accept-unavoidable, --wait=120]
          # Most of this memory is for the page cache.
          resources:
            requests: { cpu: 250m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/barnabas }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
