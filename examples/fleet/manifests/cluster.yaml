# Three brokers. run.sh adds an MqttUser for each device and service.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: fleet}
spec: {version: 0.5.0, replicas: 3}
