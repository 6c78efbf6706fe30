{{- define "mqtt-operator.name" -}}
{{- .Chart.Name | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "mqtt-operator.fullname" -}}
{{- if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 63 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 63 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "mqtt-operator.selectorLabels" -}}
app.kubernetes.io/name: {{ include "mqtt-operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "mqtt-operator.labels" -}}
{{ include "mqtt-operator.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
{{- end -}}

{{/* Not empty unless installCRDs is false. `helm upgrade --reuse-values` from an older chart lacks the value. */}}
{{- define "mqtt-operator.installsCRDs" -}}
{{- if ne (toString .Values.installCRDs) "false" }}true{{ end -}}
{{- end -}}

{{/* Not empty if the operator signs personal certificates. A missing value counts as Auto. */}}
{{- define "mqtt-operator.signs" -}}
{{- $value := toString .Values.personalCertificates -}}
{{- if or (eq $value "true") (and (ne $value "false") (not .Values.watchNamespaces)) }}true{{ end -}}
{{- end -}}

{{/* Not empty if Kubernetes gives each pod its user and groups. A missing value counts as Auto. */}}
{{- define "mqtt-operator.assignedUsers" -}}
{{- $value := toString .Values.assignedUsers -}}
{{- if or (eq $value "true") (and (ne $value "false") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}true{{ end -}}
{{- end -}}

{{/* The operator's minimal RBAC permissions in the namespaces that it watches. */}}
{{- define "mqtt-operator.rules" -}}
- apiGroups: [mqtt.dunlin.io]
  resources: [mqttclusters, mqttacls, mqttbackups, {{ include "mqtt-operator.declared" "" }}]
  verbs: [list, watch]
- apiGroups: [mqtt.dunlin.io] # patch: their finalizer
  resources: [mqttusers]
  verbs: [list, watch, patch]
- apiGroups: [mqtt.dunlin.io] # update: the clusterID, issued once
  resources: [mqttclusters/status]
  verbs: [patch, update]
- apiGroups: [mqtt.dunlin.io]
  resources: [mqttusers/status, mqttacls/status, mqttbackups/status, {{ include "mqtt-operator.declared" "/status" }}]
  verbs: [patch]
- apiGroups: [mqtt.dunlin.io] # blockOwnerDeletion, where OwnerReferencesPermissionEnforcement is on
  resources: [mqttclusters/finalizers, mqttusers/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [secrets, services, configmaps]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""] # delete: adopting a restored object, where OwnerReferencesPermissionEnforcement is on
  resources: [serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""] # patch: an annotation that makes the kubelet refresh credentials at once
  resources: [pods]
  verbs: [list, watch, patch, delete]
- apiGroups: [""] # delete: only after an edit of storage.className
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
- apiGroups: [apps] # delete: as for ServiceAccounts
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch] # backups and restores
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [gateway.networking.k8s.io] # only for clusters that name a Gateway
  resources: [tlsroutes, tcproutes, httproutes, backendtlspolicies]
  verbs: [get, list, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors, prometheusrules]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [cert-manager.io] # only for clusters with an issuerRef
  resources: [certificates]
  verbs: [get, list, create, patch, delete]
- apiGroups: [cert-manager.io] # only for users with an issuerRef
  resources: [certificaterequests]
  verbs: [get, create, delete]
- apiGroups: [cert-manager.io] # to report why a certificate is not issued
  resources: [issuers, clusterissuers]
  verbs: [get]
- apiGroups: [rbac.authorization.k8s.io] # broker permissions for spec.discovery: kubernetes
  resources: [roles, rolebindings]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [discovery.k8s.io] # only for brokers: RBAC requires the operator to hold a permission that it grants
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [""] # to report why a StatefulSet cannot create a pod
  resources: [events]
  verbs: [list]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}
