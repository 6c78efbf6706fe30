# Stores the fridge readings. The consumer group has no members, so its lag grows.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttStream
metadata: {name: cold-chain}
spec:
  clusterRef: {name: fleet}
  topics: ["sites/+/fridge/+/telemetry"]
  retention: {age: 24h, bytes: 256Mi}
  groups: [{name: inspection, start: first}]
