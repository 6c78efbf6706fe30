{{- /* If supported, the API server adds the MqttUser finalizer on creation, which saves one write per user. Otherwise the operator adds it. */ -}}
{{- $group := "admissionregistration.k8s.io" -}}
{{- $version := "" -}}
{{- range list "v1beta1" "v1" -}}
{{- if $.Capabilities.APIVersions.Has (printf "%s/%s/MutatingAdmissionPolicy" $group .) }}{{ $version = . }}{{ end -}}
{{- end -}}
{{- if and $version .Values.finalizerAtCreation }}
{{- $name := printf "%s-%s" .Release.Namespace (include "mqtt-operator.fullname" .) }}
apiVersion: {{ $group }}/{{ $version }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "mqtt-operator.labels" . | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [mqtt.dunlin.io], apiVersions: ["*"], operations: [CREATE], resources: [mqttusers]}
    {{- with .Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
    {{- end }}
  # If the policy fails, the user is still created and the operator adds the finalizer.
  failurePolicy: Ignore
  reinvocationPolicy: Never
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: 'Object{metadata: Object.metadata{finalizers: ["mqtt.dunlin.io/revoke"]}}'
---
apiVersion: {{ $group }}/{{ $version }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "mqtt-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
{{- end }}
