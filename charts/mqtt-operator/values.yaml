# Each value is explained in README.md beside this file.

# The operator's own image. An empty tag means the chart's appVersion. The brokers' image is spec.image of their MqttCluster.
image:
  repository: ghcr.io/dunlin/mqtt-operator
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Whether this release installs and upgrades the CRDs. They stay when it is uninstalled.
installCRDs: true

# One of them leads (by a Lease) at any time; the other takes over within seconds when a node is lost.
replicas: 2

# Namespaces whose resources the operator looks after. Empty means all of them, by a ClusterRole; with
# a list, the operator gets a Role in each of these namespaces, which must exist, and nothing elsewhere.
watchNamespaces: []

# Whether Kubernetes users get roles in the brokers' admin API by RBAC: true, false, or Auto (unless watchNamespaces is
# set). The operator then has cluster-wide rights on CertificateSigningRequests and SubjectAccessReviews.
personalCertificates: Auto

# Whether Kubernetes gives each pod its user and groups, so that operator, brokers and Jobs name none: true, false, or Auto (on OpenShift).
assignedUsers: Auto

# Whether the API server gives an MqttUser its finalizer as it is made, where it knows MutatingAdmissionPolicy (Kubernetes 1.36).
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

metrics:
  # Monitoring of the operator itself: true, false, or Auto (if the Prometheus operator's CRDs are installed).
  podMonitor: Auto
  alerts: Auto
  dashboards: Auto
  # Labels of these objects and of every cluster's, such as {release: kube-prometheus-stack}.
  labels: {}
  # The only namespace whose Prometheus may reach the brokers' metrics. Empty means any.
  prometheusNamespace: ""
  # The address of your copy of docs/reference/alerts.md, which alerts link to.
  runbookUrl: ""

networkPolicy:
  # Lets in only the probes' and the metrics' port.
  enabled: true
