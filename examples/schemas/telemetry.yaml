# A JSON Schema. Invalid messages are rejected.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: telemetry}
spec:
  clusterRef: {name: fleet}
  topics: ["devices/+/telemetry"]
  versions:
    - version: 1
      jsonSchema:
        type: object
        required: [temperature]
        properties:
          temperature: {type: number, maximum: 200}
