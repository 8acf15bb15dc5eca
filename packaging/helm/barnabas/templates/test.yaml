{{- /* Init containers run one after the other, and the first that fails ends the test. */}}
{{- $steps := list
  (list "create" "topics --create --if-not-exists --partitions=1")
  (list "write" "producer-perf-test --num-records=10 --record-size=20 --throughput=-1")
  (list "read" "console-consumer --partition=0 --offset=earliest --max-messages=10 --timeout-ms=30000")
  (list "delete" "topics --delete")
}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "barnabas.name" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  {{- $metadata := include "barnabas.toolMetadata" . | fromYaml }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  labels: {{ toJson $metadata.labels }}
  annotations: {{ merge $hook $metadata.annotations | toJson }}
spec:
  {{- include "barnabas.toolPod" . | nindent 2 }}
  volumes:
    {{- include "barnabas.volumes" . | nindent 4 }}
  initContainers:
    - name: prepare
      {{- include "barnabas.toolContainer" . | nindent 6 }}
      command: [barnabas, kubernetes, prepare]
      args:
        {{- include "barnabas.clientArguments" . | nindent 8 }}
      volumeMounts:
        {{- include "barnabas.mounts" . | nindent 8 }}
  {{- range $steps }}
  {{- if deepEqual . (last $steps) }}
  containers:
  {{- end }}
    - name: {{ first . }}
      {{- include "barnabas.toolContainer" $ | nindent 6 }}
      command: {{ printf "barnabas %s --topic=barnabas-helm-test" (last .) | splitList " " | toJson }}
      env:
        - { name: BARNABAS_COMMAND_CONFIG, value: /etc/barnabas/client.properties }
      volumeMounts:
        {{- include "barnabas.mounts" $ | nindent 8 }}
  {{- end }}
