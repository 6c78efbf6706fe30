# The gateway may publish and subscribe to live messages. Only the backend may replay the stream.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: gateway}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: gateway}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: gateway}]
  rules: [{effect: Allow, actions: [Publish, Subscribe, Receive], topics: ["line/#"]}]
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: backend}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: backend}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: backend}]
  rules: [{effect: Allow, actions: [Subscribe, Receive, Replay], topics: ["line/#"]}]
