# Two meters send invalid payloads. Those messages are flagged, delivered and kept for review.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: meters}
spec:
  clusterRef: {name: fleet}
  topics: ["sites/+/meter/+/telemetry"]
  versions:
    - version: 1
      jsonSchema:
        type: object
        required: [power_kw, voltage_v, frequency_hz, time]
        properties:
          power_kw: {type: number, minimum: 0}
          voltage_v: {type: number, minimum: 180, maximum: 280}
          frequency_hz: {type: number, minimum: 45, maximum: 55}
          time: {type: integer}
  onFailure: {action: Flag}
