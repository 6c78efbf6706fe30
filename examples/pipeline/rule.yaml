# run.sh creates the Secret and substitutes the port of its PostgreSQL server.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSink
metadata: {name: telemetry-db}
spec:
  clusterRef: {name: fleet}
  postgresql:
    address: 127.0.0.1:5432
    database: postgres
    credentialsSecretRef: {name: telemetry-db}
    tls: {mode: Disable}    # only for a server on this machine
---
# ${row_key} is stable across redeliveries, so each row is inserted once.
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: hot}
spec:
  clusterRef: {name: fleet}
  sql: |
    SELECT username, payload.temperature AS temperature, timestamp
    FROM "devices/+/telemetry"
    WHERE payload.temperature > 50
  actions:
    - sink:
        name: telemetry-db
        statement: |
          INSERT INTO hot (key, device, temperature, at)
          VALUES (${row_key}, ${username}, ${temperature}, ${timestamp})
          ON CONFLICT DO NOTHING
