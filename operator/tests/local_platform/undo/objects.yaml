# The objects that are edited. Generated edits change the first item of a list, and the key `memory` of a map.
- kind: MqttCluster
  metadata: {name: fleet}
  spec:
    version: 0.4.0
    rollout: {minimumStable: 0s}
    listeners: [{name: tls, port: 8883}]
    allowedNamespaces: [{name: paint, topicPrefixes: [plant]}]
- {kind: MqttUser, metadata: {name: sensor}, spec: {}}
- {kind: MqttUser, metadata: {name: generated, labels: {memory: a}}, spec: {}}
- {kind: MqttUser, metadata: {name: certificate}, spec: {authentication: {x509: {}}, groups: [devices]}}
- {kind: MqttUser, metadata: {name: own}, spec: {authentication: {password: {secretRef: {name: own}}}}}
- {kind: MqttUser, metadata: {name: team, namespace: paint}, spec: {}}
- {apiVersion: v1, kind: Secret, metadata: {name: own, labels: {mqtt.dunlin.io/watch: "true"}}, stringData: {password: s3cret}}
- kind: MqttAcl
  metadata: {name: publishers}
  spec:
    subjects: [{user: sensor}]
    rules: [{effect: Allow, actions: [Publish], topics: ["plant/#"]}]
- kind: MqttAcl
  metadata: {name: subscribers}
  spec:
    subjects: [{users: {matchLabels: {memory: a}}}, {group: devices}, {user: own}]
    rules: [{effect: Allow, actions: [Subscribe, Receive], topics: ["plant/#"]}]
- kind: MqttAcl
  metadata: {name: history}
  spec:
    subjects: [{namespace: paint}, {users: {}}]
    rules: [{effect: Allow, actions: [Replay], topics: ["plant/#"]}]
- kind: MqttAcl
  metadata: {name: team, namespace: paint}
  spec:
    subjects: [{user: team}]
    rules: [{effect: Allow, actions: [Subscribe], topics: ["plant/#"]}]
- kind: MqttStream
  metadata: {name: plant}
  spec:
    topics: [plant/data]
    retention: {bytes: 1Mi}
    groups: [{name: own-group-offline}, {name: own-group-connected}]
- kind: MqttSchema
  metadata: {name: plant}
  spec:
    topics: [plant/data]
    versions: [{version: 1, jsonSchema: {type: number, minimum: 1}}]
- kind: MqttRule
  metadata: {name: plant}
  spec:
    sql: SELECT payload FROM "plant/data"
    actions: [{republish: {topic: plant/copy, payload: "${payload}"}}]
