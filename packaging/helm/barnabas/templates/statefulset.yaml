{{- $name := include "barnabas.name" . }}
{{- $hasQuorum := gt (int .Values.nodes) 1 }}
{{- $readsApi := or .Values.zones.enabled (include "barnabas.readsLoadBalancer" .) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  annotations:
    {{- include "barnabas.identity" . | nindent 4 }}
  {{- include "barnabas.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ include "barnabas.pods" . }}
  # No node is ready alone, so the default policy would wait for the first pod forever.
  podManagementPolicy: Parallel
  {{- if $hasQuorum }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  {{- end }}
  updateStrategy:
    type: RollingUpdate
    # With an explicit partition, a deleted pod always returns with the newest template.
    rollingUpdate: { partition: 0 }
  selector:
    matchLabels:
      {{- include "barnabas.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "barnabas.selector" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      {{- include "barnabas.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # After its wait, a broker hands over its leaderships for up to 34 s, and then flushes its logs.
      terminationGracePeriodSeconds: {{ ternary 1 (add .Values.stopWaitSeconds 180) .Values.maintenance }}
      affinity: {{ include "barnabas.affinity" . }}
      {{- if .Values.zones.enabled }}
      topologySpreadConstraints:
        {{- if .Values.zones.required }}
        # The voters must be spread by themselves, or one zone could get their majority.
        - topologyKey: {{ .Values.zones.label }}
          maxSkew: 1
          {{- if eq (int .Values.nodes) 3 }}
          # The skew ignores a zone without machines. With five voters, this would block restarts while a zone is down.
          minDomains: 3
          {{- end }}
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { {{ include "barnabas.selector" . }} }
            matchExpressions:
              - { key: apps.kubernetes.io/pod-index, operator: In, values: {{ until (int .Values.nodes) | toStrings | toJson }} }
        {{- end }}
        - topologyKey: {{ .Values.zones.label }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { {{ include "barnabas.selector" . }} }
      {{- end }}
      initContainers:
        - name: prepare
          {{- include "barnabas.toolContainer" . | nindent 10 }}
          command: [barnabas, kubernetes, prepare]
          args:
            {{- include "barnabas.clientArguments" . | nindent 12 }}
            - --node-id=$(NODE_ID)
            {{- if .Values.zones.enabled }}
            - --machine=$(MACHINE)
            - --rack-label={{ .Values.zones.label }}
            {{- end }}
            {{- if include "barnabas.readsLoadBalancer" . }}
            - --load-balancer={{ $name }}-external-$(NODE_ID)
            {{- else if .Values.external.type }}
            - --external-host={{ .Values.external.host | default "$(MACHINE_IP)" | replace "{id}" "$(NODE_ID)" }}
            {{- end }}
            {{- if eq .Values.external.type "NodePort" }}
            - --first-node-port={{ .Values.external.firstNodePort }}
            {{- end }}
            {{- include "barnabas.optionArguments" . | trim | nindent 12 }}
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: MACHINE
              valueFrom:
                fieldRef: { fieldPath: spec.nodeName }
            - name: MACHINE_IP
              valueFrom:
                fieldRef: { fieldPath: status.hostIP }
          volumeMounts:
            {{- include "barnabas.mounts" . | nindent 12 }}
            {{- if $readsApi }}
            - { name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
            {{- end }}
      containers:
        - name: barnabas
          {{- include "barnabas.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          command: [sleep, "2147483647"]
          {{- else }}
          command: [barnabas, start, --config, /etc/barnabas/server.properties]
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            # A node that hangs would use up the pod's whole grace period.
            terminationGracePeriodSeconds: 30
          {{- if $hasQuorum }}
          # A rolling update ignores the disruption budget, and begins even while another pod is down.
          lifecycle:
            preStop:
              exec:
                command: [barnabas, health, can-stop, "--address=localhost:9404", --accept-unavoidable, --wait={{ .Values.stopWaitSeconds }}]
          {{- end }}
          {{- end }}
          # It fails in maintenance, so a mistaken rollback to such a revision ends after one pod.
          readinessProbe:
            httpGet: { path: "/readyz?can-serve&synced", port: http }
            timeoutSeconds: 5
            periodSeconds: 2
          env:
            - { name: BARNABAS_COMMAND_CONFIG, value: /etc/barnabas/client.properties }
            - { name: BARNABAS_HEALTH_CONFIG, value: /etc/barnabas/server.properties }
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.bucket.secret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: clients, containerPort: 9092 }
            - { name: controllers, containerPort: 9093 }
            - { name: http, containerPort: 9404 }
            {{- if .Values.auth.secret }}
            - { name: brokers, containerPort: 9091 }
            {{- end }}
            {{- if .Values.external.type }}
            - { name: external, containerPort: 9094 }
            {{- end }}
            {{- if .Values.registry.enabled }}
            - { name: registry, containerPort: 8081 }
            {{- end }}
            {{- if .Values.console.enabled }}
            - { name: console, containerPort: 8080 }
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/barnabas }
            - { name: resources, mountPath: /mnt/resources, readOnly: true }
            {{- include "barnabas.mounts" . | nindent 12 }}
            {{- if .Values.backup.secret }}
            - { name: backup, mountPath: /mnt/backup, readOnly: true }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: resources
          configMap: { name: {{ $name }} }
        {{- include "barnabas.volumes" . | nindent 8 }}
        {{- with .Values.backup.secret }}
        - name: backup
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- if $readsApi }}
        # Only the init container gets the token.
        - name: api
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
              - downwardAPI:
                  items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }]
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - { name: data, emptyDir: {} }
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # This template is immutable, so the API server refuses other voters.
        annotations: { barnabas/nodes: {{ quote .Values.nodes }} }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with include "barnabas.storageClass" . }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.persistence.size }} }
  {{- end }}
