# Three brokers, a sensor that reports, and a dashboard that reads.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec: {version: 0.5.0, replicas: 3}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: sensor-7}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: dashboard}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: sensors}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: sensor-7}]
  rules: [{effect: Allow, actions: [Publish], topics: ["plant/%u/raw"]}]
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: dashboard}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: dashboard}]
  rules: [{effect: Allow, actions: [Subscribe, Receive], topics: ["plant/+/values"]}]
