apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: login}
spec:
  clusterRef: {name: fleet}
  module: {file: module.wasm}
  settings: {url: "http://127.0.0.1:8000/login"}
  secretRef: {name: login}
  # Passwords cross this connection. Beyond loopback, use HTTPS.
  allow: {logins: true, http: ["http://127.0.0.1:8000"]}
  # The default limits are enough: an instance settles at 7 MiB, and a login that collects garbage takes 10 million fuel.
---
apiVersion: v1
kind: Secret
metadata:
  name: login
  labels: {mqtt.dunlin.io/watch: "true"}
stringData: {key: change-me}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: pumps-from-outside}
spec:
  clusterRef: {name: fleet}
  subjects: [{group: pumps}]
  rules: [{effect: Allow, actions: [Publish], topics: ["fleet/%u/telemetry/#"]}]
