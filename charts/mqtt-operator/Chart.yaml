apiVersion: v2
name: mqtt-operator
description: Runs self-hosted, replicated, TLS-only MQTT broker clusters from MqttCluster, MqttUser and MqttAcl resources.
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.30.0-0"
keywords: [mqtt, operator, broker]
