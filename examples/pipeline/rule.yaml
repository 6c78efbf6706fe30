# run.sh makes the Secret, and puts in the port of its own PostgreSQL.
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
# A message keeps its ${id} when it is delivered again, so each makes exactly one row.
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
          INSERT INTO hot (id, device, temperature, at)
          VALUES (${id}, ${username}, ${temperature}, ${timestamp})
          ON CONFLICT DO NOTHING
