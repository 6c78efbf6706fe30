{{- if include "mqtt-operator.monitors" (dict "root" . "key" "podMonitor" "kind" "PodMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "mqtt-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "mqtt-operator.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "mqtt-operator.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - {port: http, path: /metrics}
{{- end }}
