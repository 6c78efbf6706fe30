# Kinds and list fields that the quickstart does not cover. List items omit fields that have defaults.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: lists}
spec:
  version: 0.4.0
  resources: {requests: {cpu: 0.5}}
  listeners:
    - {name: tls, port: 8883}
    - {name: web, port: 8884, protocol: wss, service: {type: NodePort}, limits: {connections: 10}}
  authentication:
    - {name: tokens, jwt: {issuer: "https://login.example", audience: mqtt}}
    - {name: web, http: {url: "https://login.example/mqtt"}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttBackup
metadata: {name: lists}
spec: {clusterRef: {name: lists}, destination: {volumeClaim: {name: archives}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSink
metadata: {name: lists}
spec: {clusterRef: {name: lists}, http: {url: "https://sink.example", headers: [{name: X-Site, value: north}]}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: lists}
spec: {clusterRef: {name: lists}, sql: 'SELECT * FROM "a/#"', actions: [{sink: {name: lists}}, {republish: {topic: b}}]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttBridge
metadata: {name: lists}
spec: {clusterRef: {name: lists}, remote: {address: "mqtts://far.example:8883"}, topics: [{filter: "a/#"}]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: lists}
spec:
  clusterRef: {name: lists}
  topics: ["a/#"]
  versions:
    - {version: 1, avro: {type: record, name: A, fields: [{name: b, type: ["null", int]}]}}
    - {version: 2, protobuf: {configMapRef: {name: protos}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: lists}
spec:
  clusterRef: {name: lists}
  module: {image: "registry.example/iot/modbus:1", pullSecrets: [{name: pull}]}
  topics: ["a/#"]
  allow: {publish: [b]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttStream
metadata: {name: lists}
spec: {clusterRef: {name: lists}, topics: ["a/#"], retention: {bytes: 1Gi}, groups: [{name: billing}]}
