apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "mqtt-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "mqtt-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "mqtt-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "mqtt-operator.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "mqtt-operator.fullname" . }}
      terminationGracePeriodSeconds: 30
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not (include "mqtt-operator.assignedUsers" .) }}
        runAsUser: 10001
        runAsGroup: 10001
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --concurrency={{ .Values.concurrency }}
            - --concurrent-rollouts={{ .Values.concurrentRollouts | default 1 }}
            {{- range .Values.watchNamespaces }}
            - --watch-namespace={{ . }}
            {{- end }}
            {{- range $key, $value := .Values.metrics.labels }}
            - {{ printf "--monitoring-label=%s=%s" $key $value | quote }}
            {{- end }}
            {{- with .Values.metrics.prometheusNamespace }}
            - --prometheus-namespace={{ . }}
            {{- end }}
            {{- with .Values.metrics.runbookUrl }}
            - {{ printf "--runbook-url=%s" . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DUNLIN_OPERATOR_IMAGE # backups and restores run it as Jobs
              value: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
            {{- if include "mqtt-operator.signs" . }}
            - {name: DUNLIN_PERSONAL_CERTIFICATES, value: "true"}
            {{- end }}
            {{- if include "mqtt-operator.assignedUsers" . }}
            - {name: DUNLIN_ASSIGNED_USERS, value: "true"}
            {{- end }}
            - {name: DUNLIN_LOG, value: {{ .Values.log.level | quote }}}
            - {name: DUNLIN_LOG_FORMAT, value: {{ .Values.log.format | quote }}}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "mqtt-operator.selectorLabels" . | nindent 14 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
