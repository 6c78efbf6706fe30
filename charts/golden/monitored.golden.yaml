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
# Source: mqtt-operator/templates/dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: mqtt-operator-dashboard
  namespace: dunlin-system
  labels:
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/version: 0.5.0
    grafana_dashboard: "1"
    helm.sh/chart: mqtt-operator-0.5.0
    release: kube-prometheus-stack
data:
  dunlin.operator.json: |
    {"graphTooltip":1,"links":[{"asDropdown":true,"includeVars":true,"keepTime":true,"tags":["dunlin"],"title":"Dunlin","type":"dashboards"}],"panels":[
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Operator pods that Prometheus can scrape.","fieldConfig":{"defaults":{"noValue":"none","thresholds":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":1}]},"unit":"none"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":0,"y":0},"id":1,"options":{"colorMode":"value","graphMode":"none","textMode":"value"},"targets":[{"expr":"count(mqtt_operator_leader{namespace=\"$operator_namespace\"}) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Replicas","type":"stat"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Replicas that hold the Lease. Without one, nothing is reconciled.","fieldConfig":{"defaults":{"noValue":"none","thresholds":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":1}]},"unit":"none"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":6,"y":0},"id":2,"options":{"colorMode":"value","graphMode":"none","textMode":"value"},"targets":[{"expr":"sum(mqtt_operator_leader{namespace=\"$operator_namespace\"}) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Leading","type":"stat"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"MqttClusters that the operator watches.","fieldConfig":{"defaults":{"noValue":"none","unit":"none"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":12,"y":0},"id":3,"options":{"colorMode":"none","graphMode":"none","textMode":"value"},"targets":[{"expr":"sum(mqtt_operator_objects{namespace=\"$operator_namespace\",kind=\"MqttCluster\"})","instant":true,"legendFormat":"","refId":"A"}],"title":"Clusters","type":"stat"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"MqttClusters whose Ready condition is True.","fieldConfig":{"defaults":{"noValue":"none","unit":"none"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":18,"y":0},"id":4,"options":{"colorMode":"none","graphMode":"none","textMode":"value"},"targets":[{"expr":"sum(mqtt_operator_cluster_condition{namespace=\"$operator_namespace\",condition=\"Ready\",status=\"True\"})","instant":true,"legendFormat":"","refId":"A"}],"title":"Ready clusters","type":"stat"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters by the reason of their Ready condition.","fieldConfig":{"defaults":{"unit":"none"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":4},"id":5,"targets":[{"expr":"sum by (reason) (mqtt_operator_cluster_condition{namespace=\"$operator_namespace\",condition=\"Ready\"})","legendFormat":"{{reason}}","refId":"A"}],"title":"Clusters by state","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters by the reason of their Upgrading condition.","fieldConfig":{"defaults":{"unit":"none"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":4},"id":6,"targets":[{"expr":"sum by (reason) (mqtt_operator_cluster_condition{namespace=\"$operator_namespace\",condition=\"Upgrading\"})","legendFormat":"{{reason}}","refId":"A"}],"title":"Rollouts","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Disruptions that the operator caused, by reason.","fieldConfig":{"defaults":{"unit":"none"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":4},"id":7,"targets":[{"expr":"sum by (reason) (increase(mqtt_operator_disruptions_total{namespace=\"$operator_namespace\"}[1h]))","legendFormat":"{{reason}}","refId":"A"}],"title":"Brokers restarted or removed in an hour","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Duration of a reconcile, by controller.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":12},"id":8,"targets":[{"expr":"histogram_quantile(0.99, sum by (controller, le) (rate(mqtt_operator_reconcile_seconds_bucket{namespace=\"$operator_namespace\"}[$__rate_interval])))","legendFormat":"{{controller}}","refId":"A"}],"title":"Reconcile time, 99th percentile","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Failed reconciles. They are retried with backoff.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":12},"id":9,"targets":[{"expr":"sum by (controller, reason) (rate(mqtt_operator_reconcile_errors_total{namespace=\"$operator_namespace\"}[$__rate_interval]))","legendFormat":"{{controller}}: {{reason}}","refId":"A"}],"title":"Reconcile errors","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Writes to the Kubernetes API server, by kind.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":12},"id":10,"targets":[{"expr":"sum by (kind) (rate(mqtt_operator_writes_total{namespace=\"$operator_namespace\"}[$__rate_interval]))","legendFormat":"{{kind}}","refId":"A"}],"title":"Writes","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Watched objects, by kind.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":20},"id":11,"targets":[{"expr":"sum by (kind) (mqtt_operator_objects{namespace=\"$operator_namespace\"})","legendFormat":"{{kind}}","refId":"A"}],"title":"Objects","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time from an edit until all brokers enforce it.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":20},"id":12,"targets":[{"expr":"histogram_quantile(0.99, sum by (le) (rate(mqtt_operator_policy_push_seconds_bucket{namespace=\"$operator_namespace\"}[$__rate_interval])))","legendFormat":"push","refId":"A"}],"title":"Time to enforce ACLs, 99th percentile","type":"timeseries"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Users, roles and other records sent to brokers.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":20},"id":13,"targets":[{"expr":"sum by (change) (rate(mqtt_operator_policy_records_sent_total{namespace=\"$operator_namespace\"}[$__rate_interval]))","legendFormat":"{{change}}","refId":"A"}],"title":"Policy records sent","type":"timeseries"}],"refresh":"30s","schemaVersion":39,"tags":["dunlin"],"templating":{"list":[{"name":"datasource","query":"prometheus","type":"datasource"},
    {"datasource":{"type":"prometheus","uid":"${datasource}"},"name":"operator_namespace","query":"label_values(mqtt_operator_leader, namespace)","refresh":2,"regex":"","sort":1,"type":"query"}]},"time":{"from":"now-3h","to":"now"},"title":"Dunlin / Operator","uid":"dunlin-operator"}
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
            - "--monitoring-label=release=kube-prometheus-stack"
            - --prometheus-namespace=monitoring
            - "--runbook-url=https://wiki.example/mqtt"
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
---
# Source: mqtt-operator/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: mqtt-operator
  namespace: dunlin-system
  labels:
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: mqtt-operator-0.5.0
    release: kube-prometheus-stack
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: mqtt-operator
      app.kubernetes.io/instance: mqtt-operator
  podMetricsEndpoints:
    - {port: http, path: /metrics}
---
# Source: mqtt-operator/templates/alerts.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: mqtt-operator
  namespace: dunlin-system
  labels:
    app.kubernetes.io/instance: mqtt-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: mqtt-operator
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: mqtt-operator-0.5.0
    release: kube-prometheus-stack
spec:
  groups:
  - name: dunlin.operator
    rules:
    - alert: MqttOperatorDown
      annotations:
        description: 'Namespace dunlin-system: No operator is the leader, so ACLs are
          not updated and certificates are not renewed.'
        runbook_url: https://wiki.example/mqtt#mqttoperatordown
        summary: No operator is the leader, so ACLs are not updated and certificates
          are not renewed.
      expr: absent(mqtt_operator_leader{namespace="dunlin-system"} == 1)
      for: 300s
      labels:
        namespace: dunlin-system
        severity: critical
