# Retains a week of messages from all production lines. The consumer group billing exists before its first member connects.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttStream
metadata: {name: plant}
spec:
  clusterRef: {name: fleet}
  topics: ["line/#"]
  retention: {age: 168h, bytes: 256Mi}
  groups: [{name: billing}]
