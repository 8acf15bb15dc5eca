{{/* The options of all nodes, as YAML. None depends on extraBrokers, so a new broker restarts no other. */}}

{{/* The services, probes and volumes rely on these, so `config` cannot set them. */}}
{{- define "barnabas.fixedOptions" -}}
{{- $name := include "barnabas.name" . }}
{{- $domain := include "barnabas.domain" . }}
{{- $protocol := include "barnabas.protocol" . }}
{{- /* Without security, the listeners are those of packaging/kubernetes.yaml, whose pods can then be rolled. */}}
{{- $client := ternary "PLAINTEXT" "CLIENT" (eq $protocol "PLAINTEXT") }}
{{- $listeners := printf "%s://:9092,CONTROLLER://:9093" $client }}
{{- if .Values.auth.secret }}
{{- $listeners = print $listeners ",INTERNAL://:9091" }}
{{- end }}
{{- $voters := list }}
{{- range until (int .Values.nodes) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $name . $domain) }}
{{- end }}
cluster.id: {{ include "barnabas.clusterId" . | quote }}
controller.quorum.voters: {{ join "," $voters }}
controller.listener.names: CONTROLLER
listeners: {{ $listeners }}
advertised.listeners: {{ replace "://" (printf "://%s-$(NODE_ID).%s" $name $domain) $listeners }}
listener.security.protocol.map: {{ print $client ":*,CONTROLLER:*,INTERNAL:*,EXTERNAL:*" | replace "*" $protocol }}
inter.broker.listener.name: {{ if .Values.auth.secret }}INTERNAL{{ else }}{{ $client }}{{ end }}
log.dirs: /var/lib/barnabas/data
http.address: ":9404"
declared.resources.file: /mnt/resources/resources.yaml
{{- if .Values.auth.secret }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
sasl.enabled.mechanisms: PLAIN
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
{{- end }}
{{- if .Values.registry.enabled }}
schema.registry.address: ":8081"
schema.registry.listener.name: {{ $client }}
{{- end }}
{{- if .Values.console.enabled }}
console.address: "{{ if not (include "barnabas.sharesConsole" .) }}localhost{{ end }}:8080"
console.listener.name: {{ $client }}
{{- end }}
{{- end }}

{{/* Without a CPU limit, a pod sees all cores of its host. It gets two workers for each requested core. */}}
{{- define "barnabas.workers" -}}
{{- $resources := .Values.resources | default dict }}
{{- if ($resources.limits | default dict).cpu }}
{{- 0 }}
{{- else }}
{{- $cpu := ($resources.requests | default dict).cpu | default 0 | toString }}
{{- $cores := divf (trimSuffix "m" $cpu) (ternary 1000 1 (hasSuffix "m" $cpu)) }}
{{- mulf $cores 2 | ceil | int | max 4 | min 1024 }}
{{- end }}
{{- end }}

{{/* The bytes of the memory request. Empty with a limit, which a node finds by itself. */}}
{{- define "barnabas.memory" -}}
{{- $resources := .Values.resources | default dict }}
{{- $request := ($resources.requests | default dict).memory }}
{{- if and $request (not ($resources.limits | default dict).memory) }}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := regexFind "[A-Za-z]+$" (toString $request) }}
{{- mulf (toString $request | trimSuffix $unit) (get $units $unit | default 1) | int64 }}
{{- end }}
{{- end }}

{{- define "barnabas.minIsr" -}}
{{ dig "min.insync.replicas" (ternary 1 2 (eq (int .Values.nodes) 1)) (.Values.config | default dict) | int }}
{{- end }}

{{- define "barnabas.defaultOptions" -}}
# A kubelet delays each restart by up to five minutes, so voters that give up could keep missing each other.
initial.broker.registration.timeout.ms: "2147483647"
node.worker.threads: {{ include "barnabas.workers" . }}
{{- with include "barnabas.memory" . }}
node.memory.bytes: {{ quote . }}
{{- end }}
declared.resources.revoke.enable: true
{{- if eq (int .Values.nodes) 1 }}
offsets.topic.replication.factor: 1
transaction.state.log.replication.factor: 1
transaction.state.log.min.isr: 1
share.coordinator.state.topic.replication.factor: 1
share.coordinator.state.topic.min.isr: 1
{{- else }}
default.replication.factor: 3
min.insync.replicas: 2
{{- end }}
{{- if .Values.tls.secret }}
ssl.keystore.type: PEM
ssl.keystore.location: /mnt/tls
ssl.truststore.type: PEM
ssl.truststore.location: {{ include "barnabas.trustFile" . }}
{{- end }}
{{- if .Values.auth.secret }}
listener.name.client.sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
{{- if .Values.external.type }}
listener.name.external.sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
{{- end }}
connections.max.reauth.ms: 3600000
{{- end }}
{{- if include "barnabas.sharesConsole" . }}
{{- $service := printf "%s-http" (include "barnabas.name" .) }}
{{- $names := list $service (printf "%s.%s.svc" $service .Release.Namespace) (print $service (include "barnabas.serviceSuffix" .)) }}
console.allowed.hosts: {{ concat (uniq $names) (.Values.console.hosts | default list) | join "," | quote }}
console.allow.anonymous: {{ .Values.console.allowAnonymous | default false }}
{{- end }}
{{- with .Values.bucket.url }}
remote.log.storage.url: {{ quote . }}
{{- end }}
{{- $store := or .Values.bucket.url (get (.Values.config | default dict) "remote.log.storage.url") | toString }}
{{- with .Values.bucket.endpoint }}
remote.log.storage.{{ ternary "azure" "s3" (regexMatch "^(?i)(az|abfs|adl|wasb|https)" $store) }}.endpoint: {{ quote . }}
{{- end }}
{{- with .Values.bucket.region }}
remote.log.storage.s3.region: {{ quote . }}
{{- end }}
{{- if .Values.backup.secret }}
backup.enable: true
backup.key.file: /mnt/backup/key
{{- end }}
{{- end }}

{{/* The arguments of `barnabas kubernetes prepare` for all options. */}}
{{- define "barnabas.optionArguments" -}}
{{- $options := include "barnabas.fixedOptions" . | fromYaml }}
{{- $reserved := concat (keys $options) (list "node.id" "broker.id" "process.roles" "log.dir") }}
{{- range $source := list (include "barnabas.defaultOptions" . | fromYaml) .Values.config }}
{{- range $name, $value := $source }}
{{- if has $name $reserved }}
{{- fail (printf "config cannot set %s, because the chart derives it from its other values" $name) }}
{{- end }}
{{- /* Helm prints large numbers with an exponent, and Kubernetes expands $(NAME). */}}
{{- $_ := ternary $value (toJson $value) (kindIs "string" $value) | replace "$" "$$" | set $options $name }}
{{- end }}
{{- end }}
{{- if .Values.auth.secret }}
{{- $_ := list "User:node;User:admin" (get $options "super.users") | compact | join ";" | set $options "super.users" }}
{{- end }}
{{- range $name, $value := $options }}
- {{ printf "--option=%s=%s" $name $value | quote }}
{{- end }}
{{- end }}

{{/* JSON is YAML, and keeps large numbers whole. */}}
{{- define "barnabas.resources" -}}
{{- $users := dict }}
{{- if .Values.auth.secret }}
{{- range $name, $user := set (deepCopy (.Values.users | default dict)) "admin" dict }}
{{- $_ := set $user "password_file" (printf "/mnt/passwords/%s" $name) | set $users $name }}
{{- end }}
{{- end }}
{{- set (pick .Values "topics" "groups" "quotas" "schemas") "users" $users | toPrettyJson }}
{{- end }}
