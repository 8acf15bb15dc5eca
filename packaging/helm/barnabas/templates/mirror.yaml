{{- $mirror := .Values.mirror | default dict }}
{{- if $mirror.source }}
{{- $name := include "barnabas.name" . }}
{{- $selector := dict "barnabas/mirror-of" $name }}
{{- $arguments := list (print "--source-server=" $mirror.source) (print "--topics=" (join "," $mirror.topics)) }}
{{- if $mirror.secret }}
{{- $arguments = append $arguments "--source-config=/mnt/source/client.properties" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-mirror
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  # Two mirrors may run at once, so an update can start the new pod before it stops the old one.
  replicas: {{ ternary 0 1 .Values.maintenance }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (include "barnabas.toolSelector" . | fromYaml) $selector (.Values.podLabels | default dict) | toJson }}
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      {{- include "barnabas.pod" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with (.Values.affinity | default dict).nodeAffinity }}
      affinity: {{ dict "nodeAffinity" . | toJson }}
      {{- end }}
      initContainers:
        - name: prepare
          {{- include "barnabas.toolContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, prepare]
          args:
            {{- include "barnabas.clientArguments" . | nindent 12 }}
            - --with-registry
          volumeMounts:
            {{- include "barnabas.mounts" . | nindent 12 }}
      containers:
        - name: mirror
          {{- include "barnabas.container" . | nindent 10 }}
          command: [barnabas, mirror]
          args:
            {{- range concat $arguments ($mirror.arguments | default list) }}
            {{- /* Kubernetes expands $(NAME). */}}
            - {{ replace "$" "$$" . | quote }}
            {{- end }}
          env:
            - { name: BARNABAS_COMMAND_CONFIG, value: /etc/barnabas/client.properties }
          resources: {{ $mirror.resources | default dict | toJson }}
          volumeMounts:
            {{- include "barnabas.mounts" . | nindent 12 }}
            {{- if $mirror.secret }}
            - { name: source, mountPath: /mnt/source, readOnly: true }
            {{- end }}
      volumes:
        {{- include "barnabas.volumes" . | nindent 8 }}
        {{- with $mirror.secret }}
        - name: source
          secret: { secretName: {{ quote . }} }
        {{- end }}
{{- end }}
