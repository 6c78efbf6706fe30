apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: no-wildcards}
spec:
  clusterRef: {name: fleet}
  module: {file: module.wasm}
