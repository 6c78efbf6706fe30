{{- /* The CRDs are templates, because Helm never upgrades a crds/ directory. They outlive the release: deleting a CRD deletes its objects. */}}
{{- if include "mqtt-operator.installsCRDs" . }}
{{- $foreign := include "mqtt-operator.foreignCRDs" . | splitList " " }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- if not (has $crd.metadata.name $foreign) }}
{{- $_ := set $crd.metadata "labels" (include "mqtt-operator.labels" $ | fromYaml) }}
{{- $_ := set $crd.metadata "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
