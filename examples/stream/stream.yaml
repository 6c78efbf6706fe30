# Keeps a week of all lines. The group billing has a position before its first member comes.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttStream
metadata: {name: plant}
spec:
  clusterRef: {name: fleet}
  topics: ["line/#"]
  retention: {age: 168h, bytes: 256Mi}
  groups: [{name: billing}]
