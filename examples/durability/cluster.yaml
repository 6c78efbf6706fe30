# This cluster acknowledges telemetry immediately, and other messages once a quorum has them on disk. The first matching rule
# applies. Brokers discover peers through the Kubernetes API instead of DNS; the operator grants the RBAC permission.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata:
  name: fleet
spec:
  version: 0.5.0
  replicas: 3
  durability: quorum
  durabilityRules:
    - {filter: fleet/+/telemetry/alarms, durability: quorum}
    - {filter: fleet/+/telemetry/#, durability: memory}
  discovery: kubernetes
