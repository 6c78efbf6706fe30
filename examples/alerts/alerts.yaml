# Calls a webhook when a pump is offline for five minutes or silent for ten, and when it recovers.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec:
  version: 0.5.0
  replicas: 3
  brokerConfig:
    devices:
      offline_alert_seconds: 300
      silent_alert_seconds: 600
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSink
metadata: {name: on-call}
spec:
  clusterRef: {name: fleet}
  http:
    url: https://alerts.example.com/devices
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: pump-alerts}
spec:
  clusterRef: {name: fleet}
  sql: |
    SELECT clientid, alert, status, sequence
    FROM "$events/device_alert"
    WHERE regex_match(clientid, '^pump-')
  ordered: true
  actions:
    - sink: {name: on-call}
