{{- if include "mqtt-operator.monitors" (dict "root" . "key" "alerts" "kind" "PrometheusRule") }}
{{- $runbook := .Values.metrics.runbookUrl | default "docs/reference/alerts.md" }}
{{- $rules := .Files.Get "monitoring/operator-alerts.json" | replace "RELEASE_NAMESPACE" .Release.Namespace | replace "RUNBOOK_URL" $runbook }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "mqtt-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "mqtt-operator.monitoringLabels" . | nindent 4 }}
spec: {{- $rules | mustFromJson | toYaml | nindent 2 }}
{{- end }}
