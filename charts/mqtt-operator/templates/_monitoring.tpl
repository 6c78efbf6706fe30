{{/* Not empty if the value of `metrics` with this key is true, or is Auto and this kind is installed.
     Auto creates nothing while podMonitor is false: an alert about an operator that is not scraped would always fire.
     `helm upgrade --reuse-values` from an older chart lacks some keys. */}}
{{- define "mqtt-operator.monitors" -}}
{{- $metrics := .root.Values.metrics | default dict -}}
{{- $value := dig .key "Auto" $metrics | toString -}}
{{- $installed := .root.Capabilities.APIVersions.Has (printf "monitoring.coreos.com/v1/%s" .kind) -}}
{{- if or (eq $value "true") (and (eq $value "Auto") $installed (ne (toString $metrics.podMonitor) "false")) }}true{{ end -}}
{{- end -}}

{{/* The chart's labels, and those by which Prometheus and Grafana select. */}}
{{- define "mqtt-operator.monitoringLabels" -}}
{{- merge (include "mqtt-operator.labels" . | fromYaml) (.Values.metrics.labels | default dict) | toYaml -}}
{{- end -}}
