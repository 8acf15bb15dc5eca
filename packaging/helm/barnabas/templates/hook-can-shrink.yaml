{{- $name := include "barnabas.name" . }}
{{- $pods := include "barnabas.pods" . | int }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $declared := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "pods" 0 }}
{{- $mayShrink := or (not $installed) (gt (max $installed.spec.replicas $declared) $pods) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-can-shrink
  annotations:
    # A rollback runs the hooks of its target, which cannot know how large the cluster will be by then.
    helm.sh/hook: pre-rollback{{ if $mayShrink }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "barnabas.toolMetadata" . | nindent 6 }}
    spec:
      {{- include "barnabas.toolPod" . | nindent 6 }}
      containers:
        - name: can-shrink
          {{- include "barnabas.toolContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, can-shrink]
          args:
            - --pods={{ $pods }}
            - --host={{ $name }}-{id}.{{ include "barnabas.domain" . }}
            - --port=9404
            {{- /* checks.yaml has the same guards, but cannot apply them under `helm template`. */}}
            - --unchanged=clusterId={{ include "barnabas.clusterId" . }}
            - --unchanged=nodes={{ .Values.nodes }}
            {{- if not .Values.maintenance }}
            - --unchanged=protocol={{ include "barnabas.protocol" . }}
            {{- end }}
          volumeMounts:
            - { name: installed, mountPath: /mnt/installed, readOnly: true }
      volumes:
        - name: installed
          configMap: { name: {{ $name }}, optional: true }
