{{/* What the pods of the nodes, the mirror, the hooks and the test have in common. */}}

{{- define "barnabas.pod" -}}
# A service named kafka would set variables that begin with KAFKA_, which are options.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- $global := include "barnabas.global" . | fromJson }}
{{- with concat (.Values.image.pullSecrets | default list) ($global.imagePullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - {{ ternary . (dict "name" .) (kindIs "map" .) | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The labels and annotations of a hook or the test. `hooks` can override those of the nodes, such as a sidecar's. */}}
{{- define "barnabas.toolMetadata" -}}
{{- $hooks := .Values.hooks | default dict }}
{{- $own := include "barnabas.toolSelector" . | fromYaml }}
labels: {{ merge $own ($hooks.podLabels | default dict) (.Values.podLabels | default dict) | toJson }}
annotations: {{ merge dict ($hooks.podAnnotations | default dict) (.Values.podAnnotations | default dict) | toJson }}
{{- end }}

{{- define "barnabas.toolPod" -}}
{{ include "barnabas.pod" . }}
restartPolicy: Never
{{- with (.Values.affinity | default dict).nodeAffinity }}
affinity: {{ dict "nodeAffinity" . | toJson }}
{{- end }}
{{- end }}

{{/* The affinity of the nodes, as JSON: the given one, and a rule that keeps them on separate machines. */}}
{{- define "barnabas.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $labels := dict "matchLabels" (include "barnabas.selector" . | fromYaml) }}
{{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $labels }}
{{- $kind := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- if not .Values.requireSeparateMachines }}
{{- $kind = "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- $rule = dict "weight" 100 "podAffinityTerm" $rule }}
{{- end }}
{{- $anti := $affinity.podAntiAffinity | default dict }}
{{- $_ := append (get $anti $kind | default list) $rule | set $anti $kind }}
{{- set $affinity "podAntiAffinity" $anti | toJson }}
{{- end }}

{{- define "barnabas.container" -}}
image: {{ include "barnabas.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A namespace with a quota accepts only containers with resources. */}}
{{- define "barnabas.toolContainer" -}}
{{ include "barnabas.container" . }}
resources:
  limits: { cpu: 100m, memory: 128Mi }
{{- end }}

{{- define "barnabas.mounts" -}}
- { name: config, mountPath: /etc/barnabas }
{{- if .Values.tls.secret }}
- { name: tls, mountPath: /mnt/tls, readOnly: true }
{{- end }}
{{- if include "barnabas.trustFile" . | hasPrefix "/mnt/trust/" }}
- { name: trust, mountPath: /mnt/trust, readOnly: true }
{{- end }}
{{- if .Values.auth.secret }}
- { name: passwords, mountPath: /mnt/passwords, readOnly: true }
{{- end }}
{{- end }}

{{/* Takes `Values`, and `optional` if the pod should start without the Secrets. */}}
{{- define "barnabas.volumes" -}}
{{- $optional := ternary ", optional: true" "" (hasKey . "optional") -}}
# Its files have passwords, which should not reach the machine's disk.
- name: config
  emptyDir: { medium: Memory, sizeLimit: 8Mi }
{{- with .Values.tls.secret }}
- name: tls
  secret: { secretName: {{ quote . }}{{ $optional }} }
{{- end }}
{{- $trust := .Values.tls.trust | default dict }}
{{- with $trust.configMap }}
- name: trust
  configMap: { name: {{ quote . }}{{ $optional }} }
{{- end }}
{{- with $trust.secret }}
- name: trust
  secret: { secretName: {{ quote . }}{{ $optional }} }
{{- end }}
{{- with .Values.auth.secret }}
- name: passwords
  secret: { secretName: {{ quote . }}{{ $optional }} }
{{- end }}
{{- end }}

{{/* The arguments for client.properties, with which tools in the pod connect as admin. */}}
{{- define "barnabas.clientArguments" -}}
- --output=/etc/barnabas
- --client-option=bootstrap.servers={{ include "barnabas.bootstrapServers" . }}
- --client-option=security.protocol={{ include "barnabas.protocol" . }}
{{- if .Values.tls.secret }}
- --client-option=ssl.truststore.type=PEM
- --client-option=ssl.truststore.location={{ include "barnabas.trustFile" . }}
{{- if keys (.Values.config | default dict) | join " " | contains "ssl.client.auth" }}
- --client-option=ssl.keystore.type=PEM
- --client-option=ssl.keystore.location=/mnt/tls
{{- end }}
{{- end }}
{{- if .Values.auth.secret }}
- --client-option=sasl.mechanism=SCRAM-SHA-512
- --passwords=/mnt/passwords
{{- end }}
{{- end }}

{{- define "barnabas.bootstrapServers" -}}
{{- range $id := until (int .Values.nodes) }}
{{- if $id }},{{ end }}{{ include "barnabas.name" $ }}-{{ $id }}.{{ include "barnabas.domain" $ }}:9092
{{- end }}
{{- end }}
