# A cluster that acknowledges telemetry at once, and all else when most brokers have it on disk. The first rule whose filter
# matches decides. Its brokers find each other by the Kubernetes API instead of DNS; the operator gives them the right to.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata:
  name: fleet
spec:
  version: 0.3.0
  replicas: 3
  durability: quorum
  durabilityRules:
    - {filter: fleet/+/telemetry/alarms, durability: quorum}
    - {filter: fleet/+/telemetry/#, durability: memory}
  discovery: kubernetes
