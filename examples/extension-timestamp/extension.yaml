apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: timestamp}
spec:
  clusterRef: {name: fleet}
  module: {file: module.wasm}
  topics: ["fleet/#"]
  settings: {property: timestamp}
  # If the extension fails, deliver the message without a timestamp.
  onFailure: Continue
