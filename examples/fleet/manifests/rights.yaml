# A device's topics are sites/SITE/KIND/NAME/…, and %u is its name.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: devices}
spec:
  clusterRef: {name: fleet}
  subjects:
    - users: {matchLabels: {role: device}}
  rules:
    - {effect: Allow, actions: [Publish], topics: ["sites/+/+/%u/telemetry", "sites/+/+/%u/state"]}
    - {effect: Allow, actions: [Subscribe, Receive], topics: ["sites/+/+/%u/commands"]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: readers}
spec:
  clusterRef: {name: fleet}
  subjects:
    - users: {matchLabels: {role: reader}}
  rules:
    - {effect: Allow, actions: [Subscribe, Receive], topics: ["sites/#", "alerts/#"]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: dispatcher}
spec:
  clusterRef: {name: fleet}
  subjects:
    - user: dispatcher
  rules:
    - {effect: Allow, actions: [Publish], topics: ["sites/+/+/+/commands"]}
