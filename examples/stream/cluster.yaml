# Three brokers that accept MQTT and HTTP, both over TLS.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec:
  version: 0.5.0
  replicas: 3
  listeners:
    - {name: tls, port: 8883}
    - {name: web, port: 8444, protocol: https}
