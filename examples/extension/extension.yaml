# Binary frames, which subscribers receive as JSON on another topic.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: frames}
spec:
  clusterRef: {name: fleet}
  module: {file: target/wasm32-unknown-unknown/release/frames.wasm}
  topics: ["plant/+/raw"]
  settings: {unit: celsius}
  allow: {publish: ["plant/+/values"], metrics: true}
  limits: {memory: 4Mi, fuel: 1000000, timeout: 2m}
