# Invalid manifests, each with part of the expected error message.
# `replaces`, where present, is the object that the manifest is applied over.
- says: "replicas must be 1, or 3 to 15"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 2}}
- says: "replicas must be 1, or 3 to 15"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 16}}
- says: "version must have three numbers"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: latest}}
- says: "metadata.name must have at most 40 lower-case letters"
  manifest: {kind: MqttCluster, metadata: {name: a-cluster-whose-name-is-much-longer-than-forty}, spec: {version: 0.1.0}}
- says: "metadata.name must have at most 40 lower-case letters"
  manifest: {kind: MqttCluster, metadata: {name: 1a}, spec: {version: 0.1.0}}
- says: "voters must be 1, 3, 5 or 7"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 4, voters: 2}}
- says: "voters must not be more than replicas"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 3, voters: 5}}
- says: "durability quorum needs at least 3 voters"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, voters: 1, durability: quorum}}
- says: "durability quorum needs at least 3 replicas"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 1, durability: quorum}}
- says: "a durabilityRule with quorum needs at least 3 replicas and 3 voters"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, replicas: 1, durabilityRules: [{filter: a, durability: quorum}]}}
- says: "a durabilityRule with quorum needs at least 3 replicas and 3 voters"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, voters: 1, durabilityRules: [{filter: a, durability: quorum}]}}
- says: "+ and # must be a whole level"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, durabilityRules: [{filter: "a/#/b", durability: memory}]}}
- says: "write the filter without $share/<group>/"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, durabilityRules: [{filter: "$share/g/a", durability: memory}]}}
- says: "spec.discovery"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, discovery: etcd}}
- says: "must be a whole number of bytes"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, storage: {size: ten}}}
- says: "storage size must be at least 64Mi"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, storage: {size: 1Mi}}}
- says: "loadBalancerSourceRanges needs service.type LoadBalancer"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, service: {loadBalancerSourceRanges: [10.0.0.0/8]}}]}}
- says: "shards is fixed at creation"
  replaces: {kind: MqttCluster, metadata: {name: shards}, spec: {version: 0.1.0}}
  manifest: {kind: MqttCluster, metadata: {name: shards}, spec: {version: 0.1.0, shards: 32}}
- says: "each listener needs a unique port"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883}, {name: b, port: 8883}]}}
- says: "set acknowledgePlaintext: true"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: plain, protocol: mqtt, port: 1883}]}}
- says: "x509 needs an encrypted listener"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: plain, protocol: mqtt, port: 1883, acknowledgePlaintext: true, authentication: [x509]}]}}
- says: "clientCertificates needs an encrypted listener"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: plain, protocol: ws, port: 1883, acknowledgePlaintext: true, clientCertificates: required}]}}
- says: "specify the responder in url"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {ocspStapling: {}}}}
- says: "whenStale requires a CRL"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, certificates: {caSecretRef: {name: a}, whenStale: Keep}}]}}
- says: "must be a URL without credentials"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, certificates: {caSecretRef: {name: a}, crlURLs: ["ldap://ca/crl"]}}]}}
- says: "x509 needs client certificates"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: tls, port: 8883, authentication: [x509], clientCertificates: none}]}}
- says: "a listener's name consists of lower-case letters"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: TLS, port: 8883}]}}
- says: "must not end with brokers"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: brokers, port: 8883}]}}
- says: "neither 7883 (between brokers) nor 8443"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8443}]}}
- says: "nodePort needs service.type NodePort"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, service: {nodePort: 30883}}]}}
- says: "exactly one of secretRef and issuerRef"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {serverCertificates: [{serverNames: [a.example]}]}}}
- says: "issuerRef needs serverNames"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {serverCertificates: [{issuerRef: {name: b}}]}}}
- says: "or empty for clients that connect to an IP address"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {serverCertificates: [{secretRef: {name: b}, serverNames: [10.0.0.1]}]}}}
- says: "secretName or issuerRef, not both"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {authority: {secretName: a, issuerRef: {name: b}}}}}
- says: "must be a duration from 1h to 3650d"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {leafLifetime: 3650d1s}}}
- says: "must be a duration from 1h to 3650d"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {leafLifetime: 99999999999999999999d}}}
- says: "must be a duration from 1h to 3650d"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {leafLifetime: 10m}}}
- says: "must be a DNS name"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {subjectAltNames: ["a b"]}}}
- says: "or an IP address"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {subjectAltNames: ["1:2"]}}}
- says: "or an IP address"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {subjectAltNames: ["1::2::3"]}}}
- says: "or an IP address"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {subjectAltNames: ["12345::1"]}}}
- says: "or an IP address"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {subjectAltNames: ["1:2:3:4:5:6:7:8:9"]}}}
- says: "the tag is spec.version"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, image: {repository: "broker:latest@x"}}}
- says: "digest must be sha256:"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, image: {digest: abc}}}
- says: "must be a duration, in whole units of d, h, m, s"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, rollout: {minimumStable: soon}}}
- says: "exactly one of password and x509"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, authentication: {password: {}, x509: {}}}}
- says: "exactly one of password and x509"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, authentication: {}}}
- says: "username must not contain + or #"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, username: "a/+"}}
- says: "username must not contain control characters"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, username: "a\u0007b"}}
- says: "username must not contain control characters"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, username: "a\u0085b"}}
- says: "or $ are reserved"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, username: "dunlin:root"}}
- says: "at most 64 characters with x509"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, username: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa, authentication: {x509: {}}}}
- says: "metadata.name must have at most 63 characters"
  manifest: {kind: MqttUser, metadata: {name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}, spec: {clusterRef: {name: a}}}
- says: "clusterRef can't change"
  replaces: {kind: MqttUser, metadata: {name: moved}, spec: {clusterRef: {name: a}}}
  manifest: {kind: MqttUser, metadata: {name: moved}, spec: {clusterRef: {name: b}}}
- says: "wildcard * only at the end"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, clientIDs: ["a*b"]}}
- says: "a group's name consists of letters"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, groups: ["a b"]}}
- says: "a topic must not contain control characters"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: ["a\u0000b"]}]}}
- says: "+ and # must be a whole level"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: ["a/b+/c"]}]}}
- says: "# the last one"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: ["a/#/c"]}]}}
- says: "%u and %c must be a whole level"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: ["a/x%u/c"]}]}}
- says: "$CONTROL can't be granted"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: ["$CONTROL/dynamic-security/v1"]}]}}
- says: "without $share/<group>/"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Subscribe], topics: ["$share/g/a"]}]}}
- says: "exactly one of users, user, group, serviceAccount and anonymous"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u, group: g}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: "a namespace with an optional serviceAccount"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{users: {}, namespace: b}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: "exactly one of users, user, group, serviceAccount and anonymous"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: "anonymous must be true"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{anonymous: false}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: "operators In and NotIn need values"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{users: {matchExpressions: [{key: a, operator: In}]}}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: "match Literal is for the actions Subscribe and Unsubscribe"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, match: Literal, actions: [Publish], topics: [a]}]}}
- says: "clusterRef can't change"
  replaces: {kind: MqttAcl, metadata: {name: moved}, spec: {clusterRef: {name: a}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
  manifest: {kind: MqttAcl, metadata: {name: moved}, spec: {clusterRef: {name: b}, subjects: [{user: u}], rules: [{effect: Allow, actions: [Publish], topics: [a]}]}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: backup}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: 3}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: true}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: [New]}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: {name: nightly}}}
- says: spec.foundedFrom
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, foundedFrom: {backup: {at: latest}}}}
- says: exactly one of volumeClaim and s3
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {}}}
- says: the name of a PersistentVolumeClaim
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {volumeClaim: {name: ../b}}}}
- says: set credentialsSecretRef or serviceAccountName
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b}}}}
- says: the name of a ServiceAccount
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b, serviceAccountName: other/account}}}}
- says: store private keys in a Secret
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {volumeClaim: {name: b}}, encryption: {recipients: [AGE-SECRET-KEY-1A]}}}
- says: spec.encryption.recipients
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {volumeClaim: {name: b}}, encryption: {recipients: []}}}
- says: timeZone needs a schedule
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {volumeClaim: {name: b}}, timeZone: UTC}}
- says: endpoint must be a URL
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "s3.example", bucket: b, prefix: a, credentialsSecretRef: {name: s}}}}}
- says: put the path in prefix
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b/a, prefix: a, credentialsSecretRef: {name: s}}}}}
- says: prefix must be a plain path
  manifest: {kind: MqttBackup, metadata: {name: a}, spec: {clusterRef: {name: a}, destination: {s3: {endpoint: "https://s3.example", bucket: b, prefix: ../a, credentialsSecretRef: {name: s}}}}}
- says: secretRef or hashSecretRef, not both
  manifest: {kind: MqttUser, metadata: {name: a}, spec: {clusterRef: {name: a}, authentication: {password: {hashSecretRef: {name: h}, secretRef: {name: s}}}}}
- says: scram needs the password itself
  manifest: {kind: MqttUser, metadata: {name: a}, spec: {clusterRef: {name: a}, authentication: {password: {hashSecretRef: {name: h}, scram: true}}}}
- says: "exactly one of jwt, http"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, cache: 1s}]}}
- says: "exactly one of jwt, http"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}, http: {url: "https://a"}}]}}
- says: "needs a unique name"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}}, {name: a, redis: {address: r}}]}}
- says: "an identity provider's name consists"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}}, {name: B, redis: {address: r}}]}}
- says: "refers to a listener that doesn't exist"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}, listeners: [plain]}]}}
- says: "from 1s to 1m"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}, timeout: 500ms}]}}
- says: "from 0s to 1d"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}, cache: 25h}]}}
- says: "several addresses need cluster or sentinel"
  manifest: {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: "a,b"}}}
- says: "only database 0"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r, cluster: true, database: 1}}]}}
- says: "must be host:port, or several"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: "redis://r"}}]}}
- says: "must contain the {username} placeholder"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r, key: users}}]}}
- says: "this mode verifies nothing"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r, tls: {mode: Require, caSecretRef: {name: ca}}}}]}}
- says: "must contain $1"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, postgresql: {address: d, database: d, credentialsSecretRef: {name: s}, query: "SELECT ?"}}]}}
- says: "must contain ?"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, mysql: {address: d, database: d, credentialsSecretRef: {name: s}, query: "SELECT $1"}}]}}
- says: "set issuer and audience"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, jwt: {issuer: "https://a"}}]}}
- says: "issuer must be encrypted"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, jwt: {issuer: "http://a", audience: b}}]}}
- says: "at most one of jwksURL"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, jwt: {jwksSecretRef: {name: a}, sharedSecretRef: {name: b}}}]}}
- says: "url must be encrypted"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, http: {url: "http://localhost.example"}}]}}
- says: "a URL without credentials"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, http: {url: "https://me:pw@a"}}]}}
- says: "exactly one of value and secretRef"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, http: {url: "https://a", headers: [{name: X}]}}]}}
- says: "url must be ldaps://host"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, ldap: {url: dc.example, baseDN: dc=a}}]}}
- says: "must not contain control characters"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, authentication: [{name: a, redis: {address: r}, groups: ["a\nb"]}]}}
- says: "anonymous clients can't be administrators"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, policy: {dynamicSecurityAdministrators: [{anonymous: true}]}}}
- says: "exactly one of postgresql"
  manifest: {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, connectionsMax: 1}}
- says: "exactly one of postgresql"
  manifest: {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: r}, kafka: {address: k}}}
- says: "from 0s to 1m"
  manifest: {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, redis: {address: r}, batch: {linger: 61s}}}
- says: "several with commas"
  manifest: {kind: MqttSink, metadata: {name: a}, spec: {clusterRef: {name: fleet}, kafka: {address: "PLAINTEXT://k:9092"}}}
- says: "exactly one of sink, republish and bridge"
  manifest: {kind: MqttRule, metadata: {name: a}, spec: {clusterRef: {name: fleet}, sql: x, actions: [{sink: {name: a}, republish: {topic: a}}]}}
- says: "either qos or qosFrom"
  manifest: {kind: MqttRule, metadata: {name: a}, spec: {clusterRef: {name: fleet}, sql: x, actions: [{bridge: {name: b, topic: a, qos: 1, qosFrom: q}}]}}
- says: "must not contain + or #"
  manifest: {kind: MqttRule, metadata: {name: a}, spec: {clusterRef: {name: fleet}, sql: x, actions: [{sink: {name: a}}], deadLetterTopic: "a/#"}}
- says: "URL without credentials"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtt://u:p@b"}}}
- says: "set clientID"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtts://b", profile: AzureIotHub}}}
- says: "uses the connection's will"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtt://b"}, notifications: Both, will: {topic: a}}}
- says: "must be a whole level"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtt://b"}, topics: [{filter: "a/#/b"}]}}
- says: "supports only V311"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtts://b", profile: AzureIotHub, clientID: d, protocol: V5}}}
- says: "the address requires TLS"
  manifest: {kind: MqttBridge, metadata: {name: a}, spec: {clusterRef: {name: fleet}, remote: {address: "mqtts://b", tls: {mode: Disable}}}}
- says: "spec.resources.requests.cpu"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, resources: {requests: {cpu: true}}}}
- says: "spec.resources.requests.cpu"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, resources: {requests: {cpu: {}}}}}
- says: "spec.resources.requests.cpu"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, resources: {requests: {cpu: {a: 1}}}}}
- says: "spec.resources.requests.cpu"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, resources: {requests: {cpu: []}}}}
- says: "spec.resources.requests.cpu"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, resources: {requests: {cpu: [1]}}}}
- says: "keyAlgorithm needs issuerRef"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {authority: {keyAlgorithm: Rsa2048}}}}
- says: "keyAlgorithm needs issuerRef"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {serverCertificates: [{secretRef: {name: a}, keyAlgorithm: Ed25519}]}}}
- says: "keyAlgorithm needs issuerRef and no csrSecretRef"
  manifest: {kind: MqttUser, metadata: {name: a}, spec: {clusterRef: {name: fleet}, authentication: {x509: {keyAlgorithm: Ed25519}}}}
- says: "the operator does not generate RSA keys"
  manifest: {kind: MqttUser, metadata: {name: a}, spec: {clusterRef: {name: fleet}, authentication: {x509: {issuerRef: {name: a}, keyAlgorithm: Rsa2048}}}}
- says: "the value that CertificatesValid reports"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, tls: {authority: {rotation: {replaceLost: "yes"}}}}}
- says: "logins would cross the network as plain text"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.2.0, console: {protocol: http}}}
- says: "neither 7883 (between brokers) nor 8443"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.2.0, console: {port: 8443}}}
- says: "oidc needs externalURL"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.2.0, console: {oidc: {issuer: "https://a", clientID: b, roles: {viewer: [c]}}}}}
- says: "Divert needs a topic"
  manifest: {kind: MqttSchema, metadata: {name: a}, spec: {clusterRef: {name: fleet}, onFailure: {action: Divert}}}
- says: "the other actions take none"
  manifest: {kind: MqttSchema, metadata: {name: a}, spec: {clusterRef: {name: fleet}, onFailure: {topic: bad}}}
- says: "must be a whole level"
  manifest: {kind: MqttSchema, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: ["a/#/b"]}}
- says: "exactly one of configMapRef, url, image and file"
  manifest: {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {file: a, image: b}}}
- says: "url needs sha256"
  manifest: {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {url: "https://files.example/a.wasm"}}}
- says: "64 hexadecimal digits"
  manifest: {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {file: a, sha256: abc}}}
- says: "from 64Ki to 256Mi"
  manifest: {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {file: a}, limits: {memory: 257Mi}}}
- says: "from 10ms to 5m"
  manifest: {kind: MqttExtension, metadata: {name: a}, spec: {clusterRef: {name: fleet}, module: {file: a}, limits: {timeout: 1ms}}}
- says: "retention.bytes"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: [a], retention: {age: 1h}}}
- says: "bytes from 64Ki"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: [a], retention: {bytes: 63Ki}}}
- says: "bytes from 64Ki"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: [a], retention: {bytes: 10GB}}}
- says: "at least 1s"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: [a], retention: {age: 0h, bytes: 1Gi}}}
- says: "use ordinary topics"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: ["$SYS/#"], retention: {bytes: 1Gi}}}
- says: "one level of a topic"
  manifest: {kind: MqttStream, metadata: {name: a}, spec: {clusterRef: {name: fleet}, topics: [a], retention: {bytes: 1Gi}, groups: [{name: a/b}]}}
- says: "must be first, new, an age"
  manifest: {kind: MqttRule, metadata: {name: past}, spec: {clusterRef: {name: fleet}, sql: s, actions: [{republish: {topic: b}}], stream: {name: a, start: yesterday}}}
- says: "or set acknowledgePlaintext"
  manifest: {kind: MqttCluster, metadata: {name: web}, spec: {version: 0.2.0, listeners: [{name: web, port: 8080, protocol: http}]}}
- says: "every namespace could use every topic"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, allowedNamespaces: [{name: b}], policy: {defaultAccess: {subscribe: Allow}}}}
- says: "must be the name of one namespace"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, allowedNamespaces: [{name: "team-*"}]}}
- says: "the levels below it are included"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, allowedNamespaces: [{name: b, topicPrefixes: ["b/#"]}]}}
- says: "the levels below it are included"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, allowedNamespaces: [{name: b, topicPrefixes: [$SYS]}]}}
- says: "proxy has no effect"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, proxy: {trusted: [10.0.0.0/8]}}]}}
- says: "trusted"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, proxy: {protocol: true, trusted: []}}]}}
- says: "forwardedHeader needs WebSocket or HTTP"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, proxy: {forwardedHeader: Forwarded, trusted: [10.0.0.1]}}]}}
- says: "enrolment needs TLS passthrough"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, enrolment: {proxy: {forwardedHeader: Forwarded, trusted: [10.0.0.1]}}}}
- says: "set gateway.hostnames"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, gateway: {name: g}}]}}
- says: "set gateway.hostnames"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, enrolment: {gateway: {name: g}}}}
- says: "must be a DNS name in lower case"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, console: {gateway: {name: g, hostnames: [10.0.0.1]}}}}
- says: "externalTrafficPolicy needs service.type"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, listeners: [{name: a, port: 8883, service: {externalTrafficPolicy: Local}}]}}
- says: "loadBalancerClass needs service.type"
  manifest: {kind: MqttCluster, metadata: {name: a}, spec: {version: 0.1.0, console: {service: {type: NodePort, loadBalancerClass: a/b}}}}
- says: "or any of clientID, clientIDPattern and usernamePattern"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u, clientID: c}], rules: [{effect: Allow, actions: [Subscribe], topics: [a]}]}}
- says: "shareName matches only shared subscriptions"
  manifest: {kind: MqttAcl, metadata: {name: l}, spec: {clusterRef: {name: a}, subjects: [{user: u}], when: {shared: false, shareName: g}, rules: [{effect: Allow, actions: [Subscribe], topics: [a]}]}}
- says: "passwordRotation is for users with a password"
  manifest: {kind: MqttUser, metadata: {name: u}, spec: {clusterRef: {name: a}, authentication: {x509: {}}, passwordRotation: {revision: 1, overlapUntil: "2030-01-01T00:00:00Z"}}}
