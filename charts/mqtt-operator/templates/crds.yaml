{{- /*
A release never contains a CRD: `helm rollback` would restore its older schema, and Kubernetes would drop the newer fields
from stored objects. Helm only creates missing CRDs, as hooks, which rollbacks and `helm uninstall` ignore.
crd-upgrade.yaml upgrades the others.

`helm template` cannot look anything up, and renders ordinary manifests. Argo CD would delete and recreate a hook, and
tools that prune would delete a CRD that is no longer rendered.
*/}}
{{- if include "mqtt-operator.installsCRDs" . }}
{{- $annotations := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- /* Every cluster has this role, so it is found unless Helm renders without a cluster. */}}
{{- if lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "cluster-admin" }}
{{- $_ := set $annotations "helm.sh/hook" "pre-install,pre-upgrade" }}
{{- end }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- if not (lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name) }}
{{- $_ := set $crd.metadata "labels" (include "mqtt-operator.labels" $ | fromYaml) }}
{{- $_ := merge $crd.metadata.annotations $annotations }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
