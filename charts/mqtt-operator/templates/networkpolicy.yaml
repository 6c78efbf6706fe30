{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "mqtt-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "mqtt-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "mqtt-operator.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
        - {port: 15008, protocol: TCP} # Istio ambient mode
        - {port: 4143, protocol: TCP} # Linkerd
{{- end }}
