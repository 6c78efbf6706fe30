{{- /*
Upgrades the CRDs if they differ from this chart's, unless one is from a newer version. Only this Job may change
CRDs, and Helm deletes its role afterwards.
*/}}
{{- $names := list }}
{{- $differs := false }}
{{- $isNewer := false }}
{{- if include "mqtt-operator.installsCRDs" . }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- $names = append $names $crd.metadata.name }}
{{- with lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name }}
{{- /* The merge keeps the API server's defaults, and replaces the list of versions as a whole. */}}
{{- $differs = or $differs (ne (toJson .spec | fromJson | toJson) (mergeOverwrite (deepCopy .spec) $crd.spec | toJson)) }}
{{- $installed := dig "annotations" "mqtt.dunlin.io/version" "0.0.0" .metadata | semver }}
{{- $wanted := get $crd.metadata.annotations "mqtt.dunlin.io/version" | semver }}
{{- $isNewer = or $isNewer (gt ($installed.Compare $wanted) 0) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $differs (not $isNewer) }}
{{- $name := printf "%s-crds" (include "mqtt-operator.fullname" . | trunc 58 | trimSuffix "-") }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "mqtt-operator.labels" . | fromYaml) "annotations" $hook }}
{{- $namespaced := merge (dict "namespace" .Release.Namespace) $metadata }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $namespaced | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- toYaml $metadata | nindent 2 }}
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: {{ toJson $names }}
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
{{- $_ := set $hook "helm.sh/hook-weight" "1" }}
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml (set $namespaced "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 3
  template:
    metadata:
      # A sidecar would keep the Job running.
      annotations: {sidecar.istio.io/inject: "false", linkerd.io/inject: disabled}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not (include "mqtt-operator.assignedUsers" .) }}
        runAsUser: 10001
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: crds
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [upgrade-crds]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
      {{- range $key, $value := pick .Values "nodeSelector" "tolerations" }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
{{- end }}
