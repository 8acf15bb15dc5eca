{{- if ne (include "barnabas.pods" .) "1" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "barnabas.selector" . | nindent 6 }}
{{- end }}
