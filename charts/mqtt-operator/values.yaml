# The chart's README.md describes each value.

# The operator's own image. An empty tag means the chart's appVersion. The brokers' image defaults to mqtt-broker next to it.
image:
  repository: ghcr.io/dunlin/mqtt-operator
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Whether this release installs and upgrades the CRDs. It never downgrades or deletes them.
installCRDs: true

# One replica holds the leader Lease. Another takes over within seconds if its node is lost.
replicas: 2

# Namespaces to watch. If empty, the operator watches all namespaces through a ClusterRole.
# Otherwise it gets a Role only in the listed namespaces, which must exist.
watchNamespaces: []

# Whether Kubernetes users get roles in the brokers' admin API by RBAC: true, false, or Auto (unless watchNamespaces is
# set). The operator then has cluster-wide permissions on CertificateSigningRequests and SubjectAccessReviews.
personalCertificates: Auto

# Omit user and group IDs from operator, broker and Job pods, so that the platform assigns them: true, false, or Auto (on OpenShift).
assignedUsers: Auto

# Let the API server add the MqttUser finalizer on creation, if it supports MutatingAdmissionPolicy (Kubernetes 1.36).
finalizerAtCreation: true

log:
  # error, warn, info, debug or trace
  level: info
  # json or text
  format: json

# How many objects of a kind are reconciled at the same time.
concurrency: 8

# How many clusters may restart brokers at the same time.
concurrentRollouts: 1

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 512Mi}

nodeSelector: {}
tolerations: []
affinity: {}
podAnnotations: {}
# Additional environment variables of the operator, such as HTTPS_PROXY.
env: []

metrics:
  # Monitoring of the operator itself: true, false, or Auto (if the Prometheus operator's CRDs are installed).
  podMonitor: Auto
  alerts: Auto
  dashboards: Auto
  # Labels for the monitoring objects of the operator and all clusters, such as {release: kube-prometheus-stack}.
  labels: {}
  # The only namespace whose Prometheus may reach the brokers' metrics. Empty means any.
  prometheusNamespace: ""
  # The address of your copy of docs/reference/alerts.md, which alerts link to.
  runbookUrl: ""

networkPolicy:
  # Allows ingress only for probes and metrics.
  enabled: true
