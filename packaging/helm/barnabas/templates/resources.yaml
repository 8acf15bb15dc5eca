apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}
  {{- if .Values.persistence.enabled }}
  annotations:
    # The volumes outlast `helm uninstall`, and the next installation must fit them.
    helm.sh/resource-policy: keep
    {{- include "barnabas.identity" . | nindent 4 }}
  {{- end }}
  {{- include "barnabas.metadata" . | nindent 2 }}
data:
  # The hooks before the next upgrade read these values.
  pods: {{ include "barnabas.pods" . | quote }}
  nodes: {{ quote .Values.nodes }}
  clusterId: {{ include "barnabas.clusterId" . | quote }}
  protocol: {{ include "barnabas.protocol" . }}
  min.insync.replicas: {{ include "barnabas.minIsr" . | quote }}
  # Running brokers follow this file.
  resources.yaml: |
    {{- include "barnabas.resources" . | nindent 4 }}
