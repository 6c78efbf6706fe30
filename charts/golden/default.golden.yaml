---
# Source: mqtt-operator/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: mqtt-operator
  namespace: dunlin-system
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: mqtt-operator
      app.kubernetes.io/instance: mqtt-operator
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
        - {port: 15008, protocol: TCP} # Istio ambient mode
        - {port: 4143, protocol: TCP} # Linkerd
---
# Source: mqtt-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: mqtt-operator
  namespace: dunlin-system
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
---
# Source: mqtt-operator/templates/admin-api.yaml
# The operator signs requests for its own signer, and checks the requester's role through RBAC.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-signer
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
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
# Source: mqtt-operator/templates/admin-api.yaml
# Bind with a ClusterRoleBinding to let users request a certificate. It grants no admin API role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-api-login
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
    mqtt.dunlin.io/login: "true"
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get]
  - apiGroups: [coordination.k8s.io] # kubectl mqtt status: whether the operator runs
    resources: [leases]
    resourceNames: [mqtt-operator]
    verbs: [get]
---
# Source: mqtt-operator/templates/admin-api.yaml
# Bind with a RoleBinding to grant the role viewer in the admin API of a namespace's clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-api-viewer
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters/viewer]
    verbs: [use]
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, events]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
---
# Source: mqtt-operator/templates/admin-api.yaml
# Bind with a RoleBinding to grant the role operator in the admin API of a namespace's clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-api-operator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters/operator]
    verbs: [use]
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, events]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
  - apiGroups: [""] # the logs hold the audit trail
    resources: [pods/log]
    verbs: [get]
---
# Source: mqtt-operator/templates/admin-api.yaml
# Bind with a RoleBinding to grant the role administrator in the admin API of a namespace's clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-api-administrator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters/administrator]
    verbs: [use]
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, events]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
  - apiGroups: [""] # the logs hold the audit trail
    resources: [pods/log]
    verbs: [get]
---
# Source: mqtt-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [list, watch]
  - apiGroups: [mqtt.dunlin.io] # patch: their finalizer
    resources: [mqttusers]
    verbs: [list, watch, patch]
  - apiGroups: [mqtt.dunlin.io] # update: the clusterID, issued once
    resources: [mqttclusters/status]
    verbs: [patch, update]
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttusers/status, mqttacls/status, mqttbackups/status, mqttsinks/status, mqttrules/status, mqttbridges/status, mqttschemas/status, mqttextensions/status, mqttstreams/status]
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
---
# Source: mqtt-operator/templates/rbac.yaml
# User-facing roles, aggregated into the default view, edit and admin roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-view
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [get, list, watch]
  - apiGroups: [coordination.k8s.io] # kubectl mqtt status: whether the operator runs
    resources: [leases]
    resourceNames: [mqtt-operator]
    verbs: [get]
---
# Source: mqtt-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mqtt-operator-edit
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mqtt.dunlin.io]
    resources: [mqttclusters, mqttusers, mqttacls, mqttbackups, mqttsinks, mqttrules, mqttbridges, mqttschemas, mqttextensions, mqttstreams]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: mqtt-operator/templates/admin-api.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: mqtt-operator-signer
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: mqtt-operator-signer}
subjects:
  - {kind: ServiceAccount, name: mqtt-operator, namespace: dunlin-system}
---
# Source: mqtt-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: mqtt-operator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: mqtt-operator}
subjects:
  - {kind: ServiceAccount, name: mqtt-operator, namespace: dunlin-system}
---
# Source: mqtt-operator/templates/rbac.yaml
# Leader election uses a Lease in the operator's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: mqtt-operator-leader-election
  namespace: dunlin-system
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
# Source: mqtt-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: mqtt-operator-leader-election
  namespace: dunlin-system
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: mqtt-operator-leader-election}
subjects:
  - {kind: ServiceAccount, name: mqtt-operator, namespace: dunlin-system}
---
# Source: mqtt-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mqtt-operator
  namespace: dunlin-system
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: mqtt-operator
      app.kubernetes.io/instance: mqtt-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mqtt-operator
        app.kubernetes.io/instance: mqtt-operator
        app.kubernetes.io/version: "0.5.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: "mqtt-operator-0.5.0"
    spec:
      serviceAccountName: mqtt-operator
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: "ghcr.io/dunlin/mqtt-operator:0.5.0"
          imagePullPolicy: IfNotPresent
          args:
            - run
            - --concurrency=8
            - --concurrent-rollouts=1
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DUNLIN_OPERATOR_IMAGE # backups and restores run it as Jobs
              value: "ghcr.io/dunlin/mqtt-operator:0.5.0"
            - {name: DUNLIN_PERSONAL_CERTIFICATES, value: "true"}
            - {name: DUNLIN_LOG, value: "info"}
            - {name: DUNLIN_LOG_FORMAT, value: "json"}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: mqtt-operator
              app.kubernetes.io/instance: mqtt-operator
---
# Source: mqtt-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: dunlin-system-mqtt-operator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [mqtt.dunlin.io], apiVersions: ["*"], operations: [CREATE], resources: [mqttusers]}
  # If the policy fails, the user is still created and the operator adds the finalizer.
  failurePolicy: Ignore
  reinvocationPolicy: Never
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: 'Object{metadata: Object.metadata{finalizers: ["mqtt.dunlin.io/revoke"]}}'
---
# Source: mqtt-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: dunlin-system-mqtt-operator
  labels:
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "mqtt-operator-0.5.0"
spec:
  policyName: dunlin-system-mqtt-operator
