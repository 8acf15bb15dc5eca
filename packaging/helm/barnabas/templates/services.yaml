{{- $name := include "barnabas.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and a broker that catches up already leads partitions.
  publishNotReadyAddresses: true
  selector:
    {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - { name: clients, port: 9092 }
    - { name: controllers, port: 9093 }
    - { name: http, port: 9404 }
    {{- if .Values.auth.secret }}
    - { name: brokers, port: 9091 }
    {{- end }}
---
# Unlike the service above, this one leaves out the pods that cannot answer, such as those of a dead machine.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-bootstrap
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - { name: clients, port: 9092, targetPort: clients }
{{- if or .Values.registry.enabled (include "barnabas.sharesConsole" .) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    {{- if .Values.registry.enabled }}
    - { name: registry, port: 8081, targetPort: registry }
    {{- end }}
    {{- if include "barnabas.sharesConsole" . }}
    - { name: console, port: 8080, targetPort: console }
    {{- end }}
{{- end }}
{{- if .Values.external.type }}
{{- with .Values.external }}
{{- if .bootstrap }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  annotations: {{ toJson .annotations | replace "{id}" "bootstrap" }}
  {{- include "barnabas.metadata" $ | nindent 2 }}
spec:
  type: {{ .type }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "barnabas.selector" $ | nindent 4 }}
  ports:
    - name: external
      port: 9094
      {{- if eq .type "NodePort" }}
      nodePort: {{ sub .firstNodePort 1 }}
      {{- end }}
{{- end }}
{{- end }}
{{- range $id := include "barnabas.pods" . | int | until }}
{{- with $.Values.external }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external-{{ $id }}
  annotations: {{ toJson .annotations | replace "{id}" (toString $id) }}
  {{- include "barnabas.metadata" $ | nindent 2 }}
spec:
  type: {{ .type }}
  publishNotReadyAddresses: true
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: external
      port: 9094
      {{- if eq .type "NodePort" }}
      nodePort: {{ add .firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
