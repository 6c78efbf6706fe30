# Three brokers that form one cluster, reached over TLS on port 8883. The defaults are safe for a small fleet; docs/guides/production.md sizes a larger one.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata:
  name: fleet
spec:
  version: 0.5.0
  replicas: 3
