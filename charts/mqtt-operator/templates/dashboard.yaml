{{- if include "mqtt-operator.monitors" (dict "root" . "key" "dashboards" "kind" "PodMonitor") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "mqtt-operator.fullname" . }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (include "mqtt-operator.monitoringLabels" . | fromYaml) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  dunlin.operator.json: | {{- .Files.Get "monitoring/operator.json" | trim | nindent 4 }}
{{- end }}
