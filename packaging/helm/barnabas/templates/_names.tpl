{{/* Names and values that several objects share. */}}

{{- define "barnabas.name" -}}
{{- $default := ternary .Release.Name (print .Release.Name "-" .Chart.Name) (contains .Chart.Name .Release.Name) }}
{{- .Values.fullnameOverride | default $default }}
{{- end }}

{{/* What follows the name of a service. */}}
{{- define "barnabas.serviceSuffix" -}}
.{{ .Release.Namespace }}.svc{{ with .Values.clusterDomain }}.{{ . }}{{ end }}
{{- end }}

{{- define "barnabas.domain" -}}
{{ include "barnabas.name" . }}{{ include "barnabas.serviceSuffix" . }}
{{- end }}

{{/* For the release "barnabas", this selects the pods of packaging/kubernetes.yaml, so that the chart adopts them. */}}
{{- define "barnabas.selector" -}}
app.kubernetes.io/name: {{ include "barnabas.name" . }}
{{- end }}

{{/* Selects the pods of the hooks, the test and the mirror. */}}
{{- define "barnabas.toolSelector" -}}
barnabas/tool-of: {{ include "barnabas.name" . }}
{{- end }}

{{/* The end of each object's metadata. Further labels can follow. */}}
{{- define "barnabas.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{ include "barnabas.selector" . }}
  app.kubernetes.io/instance: {{ .Release.Name | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "barnabas.pods" -}}
{{ add .Values.nodes .Values.extraBrokers }}
{{- end }}

{{/* A random id would change with each `helm template`. The last letter makes it the Base64 of 16 bytes. */}}
{{- define "barnabas.clusterId" -}}
{{- $service := printf "%s.%s.svc" (include "barnabas.name" .) .Release.Namespace }}
{{- .Values.clusterId | default (printf "%.21sA" (sha256sum $service)) }}
{{- end }}

{{- define "barnabas.protocol" -}}
{{ if .Values.auth.secret }}SASL_{{ end }}{{ if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* The values that a parent chart shares with its subcharts, as JSON. */}}
{{- define "barnabas.global" -}}
{{ ternary dict (.Values.global | default dict) (.Values.ignoreGlobal | default false) | toJson }}
{{- end }}

{{- define "barnabas.image" -}}
{{- $repository := .Values.image.repository }}
{{- with (include "barnabas.global" . | fromJson).imageRegistry }}
{{- /* As in Docker, the first part of a name is a registry if it has a dot or a port, or is localhost. */}}
{{- $repository = printf "%s/%s" . (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") }}
{{- end }}
{{- $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- define "barnabas.storageClass" -}}
{{- $global := include "barnabas.global" . | fromJson }}
{{- coalesce .Values.persistence.storageClass $global.storageClass $global.defaultStorageClass | default "" }}
{{- end }}

{{/* The file with the authorities that nodes and tools trust. */}}
{{- define "barnabas.trustFile" -}}
{{- $trust := .Values.tls.trust | default dict }}
{{- if or $trust.configMap $trust.secret }}/mnt/trust/{{ $trust.key | default "ca.crt" }}{{ else }}/mnt/tls/ca.crt{{ end }}
{{- end }}

{{- define "barnabas.readsLoadBalancer" -}}
{{ if and (eq .Values.external.type "LoadBalancer") (not .Values.external.host) }}true{{ end }}
{{- end }}

{{- define "barnabas.sharesConsole" -}}
{{ if and .Values.console.enabled (or .Values.auth.secret .Values.console.allowAnonymous) }}true{{ end }}
{{- end }}

{{/* The annotations with which checks.yaml compares later values. */}}
{{- define "barnabas.identity" -}}
barnabas/cluster-id: {{ include "barnabas.clusterId" . | quote }}
barnabas/nodes: {{ quote .Values.nodes }}
barnabas/protocol: {{ include "barnabas.protocol" . }}
{{- end }}
