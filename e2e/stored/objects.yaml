# One resource of each kind, with few fields, so that the stored objects show each release's defaults. Its servers do not exist.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec:
  version: VERSION
  listeners: [{name: tls, port: 8883}, {name: web, port: 8084, protocol: wss}]
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: pump-17}
spec: {clusterRef: {name: fleet}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: pumps}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: pump-17}]
  rules: [{effect: Allow, actions: [Publish], topics: ["fleet/%u/#"]}]
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttBackup
metadata: {name: nightly}
spec: {clusterRef: {name: fleet}, schedule: "0 3 * * *", destination: {volumeClaim: {name: archives}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSink
metadata: {name: archive}
spec: {clusterRef: {name: fleet}, http: {url: "https://absent.default.svc.cluster.local"}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: archive}
spec: {clusterRef: {name: fleet}, sql: 'SELECT * FROM "fleet/#"', actions: [{sink: {name: archive}}]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttBridge
metadata: {name: central}
spec: {clusterRef: {name: fleet}, remote: {address: "mqtts://absent.default.svc.cluster.local:8883"}, topics: [{filter: "fleet/#"}]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: telemetry}
spec: {clusterRef: {name: fleet}, topics: ["fleet/+/telemetry"], versions: [{version: 1, jsonSchema: {type: object}}]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: frames}
spec: {clusterRef: {name: fleet}, module: {configMapRef: {name: absent, key: frames.wasm}}, topics: ["fleet/+/raw"]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttStream
metadata: {name: history}
spec: {clusterRef: {name: fleet}, topics: ["fleet/#"], retention: {bytes: 1Gi}, groups: [{name: billing}]}
