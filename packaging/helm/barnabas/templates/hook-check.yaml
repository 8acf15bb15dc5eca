{{- /* Checks the declared resources before the pods get them, and applies a changed min.insync.replicas. */}}
{{- $name := include "barnabas.name" . }}
{{- $resources := include "barnabas.resources" . }}
{{- $minIsr := include "barnabas.minIsr" . }}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" dict }}
{{- $hasSameResources := eq (get $installed "resources.yaml" | trim) $resources }}
{{- $hasSameMinIsr := eq (dig "min.insync.replicas" $minIsr $installed) $minIsr }}
{{- $events := ternary "pre-rollback" "pre-rollback,pre-upgrade" (and $hasSameResources $hasSameMinIsr) }}
{{- /* Schemas may name files in these volumes. The same upgrade may create them, so the hook does not wait for them. */}}
{{- $extraVolumes := dict }}
{{- range $volume := .Values.extraVolumes }}
{{- range $kind := keys (pick $volume "configMap" "secret") }}
{{- $_ := dict "name" $volume.name $kind (merge (dict "optional" true) (get $volume $kind)) | set $extraVolumes $volume.name }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-check
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- include "barnabas.metadata" . | nindent 2 }}
data:
  resources.yaml: |
    {{- $resources | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check
  annotations:
    helm.sh/hook: {{ $events }}
    # It may change the cluster, so it runs after the hook that can only refuse.
    helm.sh/hook-weight: "1"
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
        - name: check
          {{- include "barnabas.toolContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, before-upgrade]
          args:
            {{- include "barnabas.clientArguments" . | nindent 12 }}
            - --node-id=$(NODE_ID)
            {{- include "barnabas.optionArguments" . | trim | nindent 12 }}
          env:
            - { name: NODE_ID, value: "0" }
          volumeMounts:
            - { name: resources, mountPath: /mnt/resources, readOnly: true }
            - { name: installed, mountPath: /mnt/installed, readOnly: true }
            {{- include "barnabas.mounts" . | nindent 12 }}
            {{- range .Values.extraVolumeMounts }}
            {{- if hasKey $extraVolumes .name }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
      volumes:
        - name: resources
          configMap: { name: {{ $name }}-check }
        - name: installed
          configMap: { name: {{ $name }}, optional: true }
        {{- /* Argo CD runs the hook before its first sync too, when the Secrets may not exist yet. */}}
        {{- include "barnabas.volumes" (dict "Values" .Values "optional" true) | nindent 8 }}
        {{- range $extraVolumes }}
        - {{ toJson . }}
        {{- end }}
