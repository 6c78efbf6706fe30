# For brokers that you run yourself, in a StatefulSet of your own, with
#
#   [peers.discovery.kubernetes]
#   service = "fleet-peers"
#   port = 7000
#
# in broker.toml. For an MqttCluster with spec.discovery: kubernetes, the operator creates these objects.
#
# The Pods need serviceAccountName: fleet-broker. The token that is mounted into them may read the EndpointSlices of this
# namespace and nothing else.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fleet-broker
automountServiceAccountToken: true
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fleet-broker-peers
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fleet-broker-peers
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fleet-broker-peers
subjects:
  - kind: ServiceAccount
    name: fleet-broker
---
# Its endpoints are the brokers, ready or not: a broker is ready only once it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: fleet-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: fleet-broker}
  ports:
    - {name: peers, port: 7000}
