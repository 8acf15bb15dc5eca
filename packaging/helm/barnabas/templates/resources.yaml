apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" . | nindent 2 }}
data:
  resources.yaml: |
    {{- include "barnabas.resources" . | nindent 4 }}
