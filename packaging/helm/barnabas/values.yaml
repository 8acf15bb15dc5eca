# docs/deploy/kubernetes.md explains how to install and operate the cluster.
# To keep a default, leave its key out. An empty key removes the default, and Helm may then report it as missing.

image:
  # No image is published yet, so name the one that you have built and pushed.
  repository: barnabas
  # The default is the chart's appVersion.
  tag: ""
  # Such as sha256:0123…, which then decides in place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The name of the StatefulSet and its services. The default is the release name, with -barnabas unless it has that.
# It cannot change later.
fullnameOverride: ""
# Such as cluster.local. Brokers then advertise full names, which also resolve for clients without a pod's search list.
clusterDomain: ""
# As a subchart, this chart follows global.imageRegistry, imagePullSecrets, storageClass and defaultStorageClass.
ignoreGlobal: false

# Nodes that are both broker and controller: 1 for tests, 3 or 5 for production. It cannot change later.
nodes: 3
# Further brokers. Their ids follow those of the nodes.
extraBrokers: 0
# The default is derived from the namespace and the release name. It cannot change later.
clusterId: ""

# Broker options, such as `log.flush.interval.messages: 1`. Helm rounds numbers with more than 15 digits, so quote them.
config: {}

# Declared resources, in the format of docs/develop/resources.md. They apply without a restart.
# A user, ACL or quota that leaves these values is revoked. Topics and schemas are never deleted.
topics: {}
groups: {}
quotas: []
# Give each schema's text in `schema`, for example with --set-file.
schemas: {}
# Each user needs a password in auth.secret, under its name.
users: {}

persistence:
  # A single pod may run without a volume, and then loses its data whenever it is replaced.
  enabled: true
  # It cannot change later. To grow the volumes, edit their claims.
  size: 20Gi
  storageClass: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns on TLS for all listeners, the registry and the console.
  secret: ""
  # The authorities to trust in place of ca.crt, such as a bundle of trust-manager. Name a ConfigMap or a Secret.
  trust:
    configMap: ""
    secret: ""
    key: ca.crt

auth:
  # A Secret with passwords under the keys node and admin. It turns on SASL and ACLs.
  secret: ""

zones:
  # Spreads the pods and their replicas over zones. It creates a ClusterRole that can read nodes.
  enabled: false
  label: topology.kubernetes.io/zone
  # Whether voters stay pending rather than crowd a zone. Turn it off with two zones, or if their volumes share one.
  required: true

# Whether a pod stays pending rather than share a machine with another.
requireSeparateMachines: false
# Further rules for the scheduler. The chart adds its own for separate machines.
affinity: {}

networkPolicy:
  # Admits only the nodes, the chart's own jobs, outside clients on port 9094, and the sources below.
  enabled: false
  # Who reaches the brokers, the registry and the console. The default is all pods of the namespace, and [] is none.
  clients: [{ podSelector: {} }]
  # Who reaches the metrics and health checks on port 9404.
  monitoring: [{ podSelector: {} }]

external:
  # NodePort or LoadBalancer gives each broker a service for clients outside Kubernetes.
  type: ""
  # The advertised host, in which {id} is the broker's id. The default is the address of the machine or load balancer.
  host: ""
  # Broker N gets this node port plus N.
  firstNodePort: 31092
  # Adds a service that leads to any broker that can answer. Its {id} is `bootstrap`, and its node port one below the first.
  bootstrap: false
  # {id} works in these values too.
  annotations: {}
  loadBalancerSourceRanges: []
  # Allows outside access without auth.secret, so that anyone who reaches it can read and delete everything.
  allowAnonymous: false
  # Allows auth.secret without tls.secret, for a network on which nobody can listen in.
  allowPlaintext: false

registry:
  enabled: false

console:
  enabled: false
  # The host names of your ingress.
  hosts: []
  # Without auth.secret, only `kubectl port-forward` reaches the console. This opens it to the network.
  allowAnonymous: false

# The store for tiered topics and the backup.
bucket:
  # Such as s3://my-bucket/my-cluster, or https://myaccount.blob.core.windows.net/my-container/my-cluster.
  url: ""
  endpoint: ""
  # Only for S3.
  region: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or with AZURE_STORAGE_ACCOUNT_KEY or
  # AZURE_STORAGE_SAS_TOKEN. A workload identity needs none.
  secret: ""

backup:
  # A Secret with the encryption key under `key`. It turns on the continuous backup.
  secret: ""

# Runs `barnabas mirror`, which copies topics from another Kafka into this cluster. See docs/operate/mirror.md.
mirror:
  # The bootstrap servers of that Kafka. They turn on the mirror.
  source: ""
  # A Secret with the properties for TLS and SASL at the source under client.properties. All its keys are files in
  # /mnt/source, where the properties can name them.
  secret: ""
  # Regular expressions for whole names.
  topics: []
  # Further arguments, such as --max-rate=20MB.
  arguments: []
  resources:
    requests: { cpu: 100m, memory: 128Mi }

monitoring:
  # Creates a PodMonitor for the Prometheus operator.
  podMonitor: false
  # --set-file monitoring.rules=docker/prometheus/alerts.yml creates a PrometheusRule.
  rules: ""
  # --set-file monitoring.dashboard=docker/grafana/dashboards/barnabas.json creates a ConfigMap for Grafana's sidecar.
  dashboard: ""
  # The labels by which your Prometheus selects these objects.
  labels: {}

# New pods mount their volumes but start no node, for a restore or a repair.
maintenance: false
# How long a pod that is told to stop waits until the cluster can do without it.
stopWaitSeconds: 120
# The pause after each pod of a rolling update, in which DNS caches drop its former address. Drains and
# Kubernetes before 1.34 ignore it, so clients can stall there for as long as those caches last.
minReadySeconds: 30

# Most of this memory is for the page cache. Without a memory limit, the request decides how much a node lets clients
# store. Without a CPU limit, it gets two worker threads for each requested core, and at least four.
# node.memory.bytes and node.worker.threads in `config` override these.
resources:
  requests: { cpu: 250m, memory: 1Gi }

# On OpenShift, set runAsUser and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

serviceAccountAnnotations: {}
# For all pods, including those of the mirror, the hooks and the test.
podAnnotations: {}
podLabels: {}
# Overrides for the pods of the hooks and the test. They must end, so turn off a mesh's classic sidecar here.
hooks:
  podAnnotations: {}
  podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
