{{- /* Refuses values that do not fit together, or do not fit the installed cluster. */}}
{{- $name := include "barnabas.name" . }}
{{- $pods := include "barnabas.pods" . | int }}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" $name) }}
{{- fail (printf "%s cannot name the services: it must begin with a letter, and have no dot and at most 50 characters. Choose another name with fullnameOverride" $name) }}
{{- end }}

{{- with .Values }}
{{- $config := .config | default dict }}
{{- $users := .users | default dict }}
{{- if and (not .persistence.enabled) (gt $pods 1) }}
{{- fail "persistence.enabled=false is only for a single pod: set nodes=1" }}
{{- end }}
{{- if and .external.type (not .auth.secret) (not .external.allowAnonymous) }}
{{- fail "external.type would let anyone read and delete everything: set auth.secret, or external.allowAnonymous=true" }}
{{- end }}
{{- if and .external.type .tls.secret (not .external.host) }}
{{- fail "outside clients compare the advertised host with the certificate: set external.host to a name that it covers" }}
{{- end }}
{{- if and (eq .external.type "LoadBalancer") .external.host (gt $pods 1) (not (contains "{id}" .external.host)) }}
{{- fail "each broker has its own load balancer, so external.host needs {id}, as in kafka-{id}.example.com" }}
{{- end }}
{{- if and .external.loadBalancerSourceRanges (eq .external.type "NodePort") }}
{{- fail "external.loadBalancerSourceRanges does not restrict node ports: remove it, and use a firewall" }}
{{- end }}
{{- if and .external.type .auth.secret (not .tls.secret) (not .external.allowPlaintext) }}
{{- fail "outside clients would log in and send records unencrypted: set tls.secret, or external.allowPlaintext=true" }}
{{- end }}
{{- $mechanisms := get $config "listener.name.client.sasl.enabled.mechanisms" | toString }}
{{- if and .auth.secret $mechanisms (not (contains "SCRAM-SHA-512" $mechanisms)) }}
{{- fail "the tools in the pods log in with SCRAM-SHA-512: add it to listener.name.client.sasl.enabled.mechanisms" }}
{{- end }}
{{- if and (not .auth.secret) (keys $config | join " " | contains "sasl.enabled.mechanisms") }}
{{- fail "without auth.secret, no client has to log in: set it, or remove sasl.enabled.mechanisms from config" }}
{{- end }}
{{- $trust := .tls.trust | default dict }}
{{- if and $trust.configMap $trust.secret }}
{{- fail "tls.trust takes either configMap or secret" }}
{{- end }}
{{- if and (or $trust.configMap $trust.secret) (not .tls.secret) }}
{{- fail "tls.trust needs tls.secret, which turns on TLS" }}
{{- end }}
{{- range $labels := list .podLabels (.hooks | default dict).podLabels }}
{{- if hasKey ($labels | default dict) "app.kubernetes.io/name" }}
{{- fail "the label app.kubernetes.io/name selects the nodes: remove it from podLabels" }}
{{- end }}
{{- end }}
{{- if and .external.host (not .external.type) }}
{{- fail "external.host needs external.type: NodePort or LoadBalancer" }}
{{- end }}
{{- if and .zones.enabled (hasKey $config "broker.rack") }}
{{- fail "zones.enabled sets broker.rack, so remove it from config" }}
{{- end }}
{{- if hasPrefix "file:" (.bucket.url | default "") }}
{{- $isMounted := false }}
{{- range .extraVolumeMounts }}
{{- $isMounted = or $isMounted (hasPrefix (print "file://" (clean .mountPath) "/") (print $.Values.bucket.url "/")) }}
{{- end }}
{{- if not $isMounted }}
{{- fail "a directory in bucket.url needs its own volume, shared by all pods: add it to extraVolumes and extraVolumeMounts" }}
{{- end }}
{{- end }}
{{- if and .users (not .auth.secret) }}
{{- fail "users need auth.secret, which holds their passwords and turns on authentication" }}
{{- end }}
{{- if or (hasKey $users "node") (hasKey $users "admin") }}
{{- fail "node and admin are the chart's super users: remove them from users" }}
{{- end }}
{{- if and .schemas (not .registry.enabled) }}
{{- fail "schemas need registry.enabled=true" }}
{{- end }}
{{- if and .backup.secret (not .bucket.url) }}
{{- fail "backup.secret needs bucket.url" }}
{{- end }}
{{- $mirror := .mirror | default dict }}
{{- if and $mirror.source (not $mirror.topics) }}
{{- fail "mirror.source needs mirror.topics, such as [orders], or ['.*'] for all" }}
{{- end }}
{{- $store := or .bucket.url (get $config "remote.log.storage.url") }}
{{- range $topic, $fields := .topics }}
{{- if and (dig "config" "remote.storage.enable" false $fields | toString | eq "true") (not $store) }}
{{- fail (printf "the tiered topic %s needs bucket.url" $topic) }}
{{- end }}
{{- if gt ($fields.replicas | default (get $config "default.replication.factor") | int) $pods }}
{{- fail (printf "the topic %s has more replicas than the cluster has brokers (%d)" $topic $pods) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* `helm template` finds no objects. The hook can-shrink and the API server then refuse these changes. */}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- /* A parent chart may include this one several times. */}}
{{- $isOwn := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- if and $isOwn (dig "metadata" "annotations" "barnabas/nodes" "" .) (ne .metadata.name $name) $.Chart.IsRoot }}
{{- fail (printf "another name would start an empty cluster in place of the installed one: set fullnameOverride=%s" .metadata.name) }}
{{- end }}
{{- end }}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" list }}
{{- $class := .spec.storageClassName | default "" }}
{{- if and $.Values.persistence.enabled (ne $class (include "barnabas.storageClass" $)) }}
{{- fail (printf "the storage class of the volumes cannot change: set persistence.storageClass=%q, and ignoreGlobal=true if that is empty" $class) }}
{{- end }}
{{- end }}
{{- $clusterId := include "barnabas.clusterId" . }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" dict }}
{{- $keptHint := "" }}
{{- if not $installed }}
{{- $kept := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $formerPods := dig "data" "pods" 0 $kept | int }}
{{- range $id := until $formerPods }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $id) }}
{{- if and $claim (not $claim.metadata.deletionTimestamp) }}
{{- $installed = dig "metadata" "annotations" dict $kept }}
{{- $keptHint = printf ". If the former installation never started, delete its ConfigMap %s instead" $name }}
{{- if ge $id $pods }}
{{- fail (printf "the claim %s may hold replicas: install the former %d pods, or delete all their claims to begin anew%s" $claim.metadata.name $formerPods $keptHint) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- range lookup "v1" "Pod" .Release.Namespace (print $name "-0") | dig "spec" "containers" list }}
{{- range .env }}
{{- /* Only the pods of packaging/kubernetes.yaml have this variable. */}}
{{- if and (eq .name "KAFKA_CLUSTER_ID") (not (hasKey $installed "barnabas/nodes")) }}
{{- $installed = dict "barnabas/cluster-id" .value "barnabas/nodes" "3" "barnabas/protocol" "PLAINTEXT" }}
{{- end }}
{{- end }}
{{- end }}
{{- $storedId := get $installed "barnabas/cluster-id" }}
{{- if and $storedId (ne $storedId $clusterId) }}
{{- fail (printf "the volumes belong to another cluster id: set clusterId=%s%s" $storedId $keptHint) }}
{{- end }}

{{- with get $installed "barnabas/nodes" }}
{{- if ne (int .) (int $.Values.nodes) }}
{{- fail (printf "the controllers of an installed cluster cannot change: set nodes=%s, and grow it with extraBrokers%s" . $keptHint) }}
{{- end }}
{{- end }}

{{- with get $installed "barnabas/protocol" }}
{{- if and (ne . (include "barnabas.protocol" $)) $keptHint }}
{{- fail (printf "the volumes belong to a cluster with %s: install with the former tls.secret and auth.secret%s" . $keptHint) }}
{{- end }}
{{- if and (ne . (include "barnabas.protocol" $)) (not $.Values.maintenance) }}
{{- fail (printf "the cluster uses %s, and a rolling update cannot switch it to %s. Pass the former tls.secret and auth.secret, or see Maintenance in docs/deploy/kubernetes.md" . (include "barnabas.protocol" $)) }}
{{- end }}
{{- end }}
