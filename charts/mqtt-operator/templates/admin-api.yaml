{{- if include "mqtt-operator.signs" . }}
{{- $name := include "mqtt-operator.fullname" . -}}
{{- $labels := include "mqtt-operator.labels" . -}}
# The operator signs requests for its own signer, and checks the requester's role through RBAC.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-signer
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [mqtt.dunlin.io/admin-api]
    verbs: [approve, sign]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-signer
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-signer}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
---
# Bind with a ClusterRoleBinding to let users request a certificate. It grants no admin API role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-api-login
  labels:
    {{- $labels | nindent 4 }}
    mqtt.dunlin.io/login: "true"
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get]
  - apiGroups: [coordination.k8s.io] # kubectl mqtt status: whether the operator runs
    resources: [leases]
    resourceNames: [mqtt-operator]
    verbs: [get]
{{- range list "viewer" "operator" "administrator" }}
---
# Bind with a RoleBinding to grant the role {{ . }} in the admin API of a namespace's clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-api-{{ . }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters/{{ . }}]
    verbs: [use]
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, {{ include "mqtt-operator.declared" "" }}]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, events]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
  {{- if ne . "viewer" }}
  - apiGroups: [""] # the logs hold the audit trail
    resources: [pods/log]
    verbs: [get]
  {{- end }}
{{- end }}
{{- end }}
