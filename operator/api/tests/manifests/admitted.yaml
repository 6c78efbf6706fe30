# Manifests that are admitted: the shortest ones, and one of each kind with every field.
- kind: MqttCluster
  metadata: {name: fleet}
  spec:
    version: 0.1.0
- kind: MqttUser
  metadata: {name: pump-1}
  spec:
    clusterRef: {name: fleet}
- kind: MqttAcl
  metadata: {name: pumps}
  spec:
    clusterRef: {name: fleet}
    subjects: [{users: {}}]
    rules: [{effect: Allow, actions: [Publish], topics: ["#"]}]
- kind: MqttCluster
  metadata: {name: whole}
  spec:
    version: 0.2.0-rc.1
    replicas: 3
    image: {repository: "registry.local:5000/dunlin/mqtt-broker", digest: null, pullPolicy: IfNotPresent, pullSecrets: [{name: a}]}
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 2Gi}}
    storage: {size: 10Gi, className: null, whenDeleted: Retain}
    listeners:
    - name: tls
      protocol: mqtts
      port: 8883
      authentication: [password, x509]
      clientCertificates: optional
      service: {type: NodePort, nodePort: 30883, annotations: {a/b: c}}
      limits: {connections: 100000, connectionsPerSecond: 1000}
    - {name: plain, protocol: mqtt, port: 1883, acknowledgePlaintext: true}
    tls:
      authority: {secretName: null, issuerRef: null}
      subjectAltNames: [mqtt.example.com, "*.example.com", 192.0.2.1, "2001:db8::1", "::", "::1", "1::", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7::", "::2:3:4:5:6:7:8", "fe80::1:2:3", "64:ff9b::192.0.2.33"]
      leafLifetime: 2160h
    durability: quorum
    durabilityRules: [{filter: "fleet/+/telemetry/#", durability: memory}, {filter: "#", durability: quorum}]
    discovery: kubernetes
    partitionPolicy: fence
    shards: 16
    sessions: {expiryMax: 168h, inflightMax: 100, queuedMessagesMax: 10000, queuedBytesMax: 64Mi}
    retained: {messagesMax: 1000000, bytesMax: 1Gi}
    policy:
      defaultAccess: {publish: Deny, receive: Allow, subscribe: Deny, unsubscribe: Allow}
      anonymous: Deny
      dynamicSecurityApi: true
    rollout: {paused: false, clientsMovedPerSecond: 200, minimumStable: 10s, onFailure: Revert}
    monitoring: {podMonitor: Auto, dashboards: Auto, alerts: Auto}
    podTemplate: {spec: {tolerations: [{key: iot, operator: Exists}]}}
    brokerConfig: {log: {level: debug}}
- kind: MqttUser
  metadata: {name: pump-17, labels: {kind: pump}}
  spec:
    clusterRef: {name: fleet}
    username: pump/17
    authentication: {x509: {lifetime: 2160h}}
    clientIDs: ["pump-17", "pump-17-*"]
    groups: [pumps, "site:berlin"]
    quotas: {connections: 1, publishesPerSecond: 50, bytesPerSecond: 64Ki}
    suspended: false
- kind: MqttAcl
  metadata: {name: pumps-whole}
  spec:
    clusterRef: {name: fleet}
    subjects:
    - {users: {matchLabels: {kind: pump}, matchExpressions: [{key: site, operator: In, values: [a, b]}, {key: old, operator: DoesNotExist}]}}
    - {user: pump-17}
    - {group: pumps}
    - {anonymous: true}
    priority: 0
    rules:
    - {effect: Allow, actions: [Publish], topics: ["fleet/%u/telemetry/#", "%c", "+/%u/#", "/", "a//b"]}
    - {effect: Allow, actions: [Subscribe, Receive], topics: ["fleet/%u/commands/+", "fleet/all/#"]}
    - {effect: Allow, actions: [Subscribe, Unsubscribe], match: Literal, topics: ["fleet/+/x"]}
    - {effect: Deny, actions: [Publish], topics: ["fleet/+/commands/#"], priority: 10}
- {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: New}}
- {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: Backup}}
- {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: {backup: {name: nightly, at: latest}}}}
- {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b, serviceAccountName: backups}}, encryption: {recipients: [age1a], privateKeysSecretRef: {name: k}}}}
- {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {volumeClaim: {name: b}}}}
- {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b, prefix: mqtt/a, credentialsSecretRef: {name: s}}}}}
- {kind: MqttUser, metadata: {name: a}, spec: {clusterRef: {name: a}, authentication: {password: {hashSecretRef: {name: h}}}}}
- kind: MqttCluster
  metadata: {name: sources}
  spec:
    version: 0.1.0
    monitoring: {tokenSecretRef: {name: prometheus}}
    policy:
      dynamicSecurityAdministrators: [{user: admin}, {group: Domain Admins}]
      dynamicSecuritySecretRef: {name: initial}
    authentication:
    - {name: oidc, jwt: {issuer: "https://login.example", audience: mqtt, leeway: 0s, keysRefresh: 1h}, listeners: [tls]}
    - {name: keys, jwt: {issuer: factory, jwksSecretRef: {name: keys, key: public.pem}, groupsClaim: ""}}
    - {name: web, http: {url: "http://auth.iot.svc/login", tls: {mode: Disable}, headers: [{name: X-Key, secretRef: {name: web}}]}}
    - {name: sidecar, http: {url: "http://127.0.0.1:8080", response: Status}, cache: 0s, timeout: 1m, grace: 168h}
    - {name: pg, postgresql: {address: "[fd00::1]:5432", database: d, credentialsSecretRef: {name: db}, query: "SELECT h FROM t WHERE n = $1"}}
    - {name: my, mysql: {address: db, database: d, credentialsSecretRef: {name: db}, query: "SELECT h FROM t WHERE n = ?"}}
    - {name: redis, redis: {address: "redis.iot.svc:6380", tls: {mode: VerifyCa, caSecretRef: {name: ca}}}}
    - {name: ad, ldap: {url: "ldaps://dc.example", flavor: ActiveDirectory, baseDN: "dc=example", groupNames: Dn}}
    - {name: factory, certificates: {caSecretRef: {name: factory-ca}, usernameFrom: CommonName, groups: [pumps]}}
- kind: MqttAcl
  metadata: {name: outside}
  spec:
    clusterRef: {name: fleet}
    subjects: [{group: Domänen-Benutzer}, {group: "/staff/C# + Rust"}, {group: "cn=ops,dc=example"}]
    rules: [{effect: Allow, actions: [Publish], topics: [a]}]
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, postgresql: {address: "db:5432", database: t, credentialsSecretRef: {name: db}, tls: {mode: VerifyFull, caSecretRef: {name: ca}}}, batch: {messagesMax: 500, linger: 20ms}, connectionsMax: 4}}
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, kafka: {address: "a:9092, [::1]:9092", mechanism: ScramSha512}, timeout: 1m}}
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: r}}}
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: "a:7000, b:7000", cluster: true}}}
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: "a,b", sentinel: {primary: main, credentialsSecretRef: {name: s}}}}}
- {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, http: {url: "https://a/b", headers: [{name: X, secretRef: {name: s}}]}}}
- {kind: MqttRule, metadata: {name: a}, spec: {clusterRef: {name: fleet}, sql: x, actions: [{sink: {name: a, method: PUT}}, {republish: {topic: a, qos: 1}}, {bridge: {name: b, topic: a, qosFrom: "${qos}"}}], queue: {bytesMax: 1Gi, whenFull: DropNewest}}}
- {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtts://b:8883", protocol: V311, clientID: p}, will: {topic: a}, topics: [{filter: "a/#"}, {direction: In, filter: "", localPrefix: a, remotePrefix: b}]}}
- {kind: MqttCluster, metadata: {name: half-a-core}, spec: {version: 0.1.0, resources: {requests: {cpu: 0.5}, limits: {cpu: 2}}}}
- {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.2.0, console: {service: {type: ClusterIP}, externalURL: "https://ops.example/mqtt", oidc: {issuer: "https://login.example", clientID: dunlin, clientSecretRef: {name: console}, roles: {administrator: [sre], viewer: [staff]}}}}}
- {kind: MqttSchema, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: ["fleet/+/telemetry"], versions: [{version: 1, jsonSchema: {type: object, required: [temperature], properties: {temperature: {type: number, maximum: 200}}}}], compatibility: Backward, onFailure: {action: Refuse}, transform: "SELECT payload.temperature * 1.8 + 32 AS fahrenheit"}}
- {kind: MqttSchema, metadata: {name: b}, spec: {clusterRef: {name: fleet}, versions: [{version: 1, retired: true, jsonSchema: "type: object"}, {version: 2, avro: [int, string]}, {version: 3, protobuf: {message: A, configMapRef: {name: a, key: a.proto}}}, {version: 4, sparkplugB: {}}], onFailure: {action: Divert, topic: "bad/${topic}"}, behaviour: {forbidRepeats: true, messagesMax: 10}}}
- {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {configMapRef: {name: a, key: module.wasm}}, topics: ["plant/+/raw"], events: [$events/client_connected], timerSeconds: 5, settings: {unit: celsius}, secretRef: {name: a}, allow: {log: true, publish: ["plant/+/values"], http: ["registry.iot.svc:8443"], store: 1Mi}, limits: {memory: 256Mi, fuel: 4000000000, timeout: 500ms, concurrency: 2}, onFailure: Continue, order: -10}}
- {kind: MqttExtension, metadata: {name: b}, spec: {clusterRef: {name: fleet}, module: {url: "https://files.example/a.wasm", sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855, caSecretRef: {name: ca}}}}
- {kind: MqttExtension, metadata: {name: c}, spec: {clusterRef: {name: fleet}, module: {image: "registry.example/a:1", pullSecrets: [{name: pull}]}}}
- {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: ["line/#"], retention: {age: 168h, bytes: 10Gi}, whenFull: DropOldest, groups: [{name: a}, {name: b, start: "2026-12-01T08:00:00Z", ackTimeout: 24h, triesMax: 1}]}}
- {kind: MqttRule, metadata: {name: past}, spec: {clusterRef: {name: fleet}, sql: s, actions: [{republish: {topic: b}}], stream: {name: a, start: -1h30m}}}
- {kind: MqttCluster, metadata: {name: web}, spec: {version: 0.2.0, listeners: [{name: web, port: 8444, protocol: https, authentication: [x509]}, {name: plain, port: 8080, protocol: http, acknowledgePlaintext: true}]}}
- {kind: MqttAcl, metadata: {name: conditional}, spec: {clusterRef: {name: a}, subjects: [{clientID: "pump-*", usernamePattern: "^app-"}], when: {qos: [0, 1], shareName: g}, rules: [{effect: Allow, actions: [Subscribe], topics: [a]}]}}
- {kind: MqttCluster, metadata: {name: days}, spec: {version: 0.4.0, tls: {leafLifetime: 3650d, revocation: {crl: {lifetime: 1d12h}}}, sessions: {expiryMax: 90d}}}
