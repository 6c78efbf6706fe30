# One probe sometimes reports "E4" as its temperature. Those messages become dead letters.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: too-warm}
spec:
  clusterRef: {name: fleet}
  sql: |
    SELECT clientid AS device, payload.temperature_c AS temperature_c
    FROM "sites/+/fridge/+/telemetry"
    WHERE payload.temperature_c > 6
  actions:
    - republish:
        topic: alerts/too-warm/${device}
        payload: '{"device": "${device}", "temperature_c": ${temperature_c}}'
