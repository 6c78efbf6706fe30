apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: timestamp}
spec:
  clusterRef: {name: fleet}
  module: {file: module.wasm}
  topics: ["fleet/#"]
  settings: {property: timestamp}
  # A message without its time is better than none.
  onFailure: Continue
