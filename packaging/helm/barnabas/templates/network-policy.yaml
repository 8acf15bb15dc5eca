{{- $policy := .Values.networkPolicy | default dict }}
{{- /* `helm upgrade --reuse-values` lacks the defaults that the installed chart did not have. */}}
{{- $namespace := list (dict "podSelector" dict) }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "barnabas.name" . }}
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "barnabas.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The nodes reach each other on all ports.
    - from:
        - podSelector:
            matchLabels: { {{ include "barnabas.selector" . }} }
    - from:
        - podSelector:
            matchLabels: { {{ include "barnabas.toolSelector" . }} }
      ports: [{ port: 9092 }, { port: 9404 }]
    {{- /* A rule without sources would admit everyone. */}}
    {{- with dig "clients" $namespace $policy }}
    - from: {{ toJson . }}
      ports:
        - port: 9092
        {{- if $.Values.registry.enabled }}
        - port: 8081
        {{- end }}
        {{- if include "barnabas.sharesConsole" $ }}
        - port: 8080
        {{- end }}
    {{- end }}
    {{- with dig "monitoring" $namespace $policy }}
    - from: {{ toJson . }}
      ports: [{ port: 9404 }]
    {{- end }}
    {{- if .Values.external.type }}
    # Load balancers and node ports hide the addresses of outside clients.
    - ports: [{ port: 9094 }]
    {{- end }}
{{- end }}
