# Three brokers, and two pumps that publish under their usernames.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec: {version: 0.5.0, replicas: 3}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: pump-1, labels: {kind: pump}}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: pump-2, labels: {kind: pump}}
spec: {clusterRef: {name: fleet}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: pumps}
spec:
  clusterRef: {name: fleet}
  subjects:
    - users: {matchLabels: {kind: pump}}
  rules:
    - {effect: Allow, actions: [Publish], topics: ["devices/%u/telemetry"]}
