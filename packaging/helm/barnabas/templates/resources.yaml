apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" . | nindent 2 }}
data:
  # The hook before the next upgrade reads this.
  pods: {{ include "barnabas.pods" . | quote }}
  resources.yaml: |
    {{- include "barnabas.resources" . | nindent 4 }}
