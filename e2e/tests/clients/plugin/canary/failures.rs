//! Real servers, and resources that are set up to fail while handling canary data.

use anyhow::Result;
use serde_json::{Value, json};
use test_kit::guest::{Module, hook};
use test_servers::{DATABASE, Kafka, MariaDb, PASSWORD, Postgres, Redis, Slapd, USER, Web, hs256};

use super::MARK;

/// Rule actions, each with the error that a viewer sees.
const ACTIONS: &[(&str, &str)] = &[
    (
        "sink: {name: pg, statement: 'INSERT INTO t (n) VALUES (${v})'}",
        "invalid input syntax for the type, parameter $1 (SQLSTATE 22P02)",
    ),
    ("sink: {name: pg, statement: 'INSERT INTO t (v) VALUES (${v})'}", r#"column \"n\""#),
    (
        "sink: {name: pg, statement: 'INSERT INTO absent VALUES (${v})'}",
        "does not exist (SQLSTATE 42P01)",
    ),
    ("sink: {name: pg, statement: 'SELECT fail(${v}, 42501)'}", "SQLSTATE 42501"),
    ("sink: {name: pg, statement: 'SELECT fail(${v}, 53100)'}", "disk full"),
    (
        "sink: {name: my, statement: 'INSERT INTO t (n) VALUES (${v})'}",
        "Incorrect integer value (error 1366)",
    ),
    ("sink: {name: my, statement: 'INSERT IGNORE INTO t (n) VALUES (${v})'}", "error 1366"),
    ("sink: {name: my, statement: 'SELECT fail(${v})'}", "error 1644"),
    ("sink: {name: redis, command: [XGROUP, '${v}']}", "ERR unknown subcommand"),
    (
        "sink: {name: redis, command: [EVAL, 'return redis.error_reply(ARGV[1]..ARGV[2])', '0', '${v}', ' x']}",
        "ERR",
    ),
    (
        "sink: {name: redis, command: [EVAL, 'return redis.error_reply(ARGV[1])', '0', 'OOM ${v}']}",
        "OOM",
    ),
    ("sink: {name: kafka, topic: '${v}'}", "create it"),
    ("sink: {name: web, path: '/400/${v}'}", "returned 400"),
    ("sink: {name: web, path: '/500/${v}'}", "returned 500"),
    ("sink: {name: web, path: '/503/${v}'}", "returned 503"),
    ("republish: {topic: '${wild}'}", "the topic would contain"),
    ("republish: {topic: schema/0, payload: '${payload}'}", "* is not allowed"),
    ("republish: {topic: extension/0, payload: '${v}'}", "extension extension-0"),
];
/// SQL expressions, each with the error that a viewer sees.
const EXPRESSIONS: &[(&str, &str)] = &[
    ("int(payload.v)", "int()"),
    ("jq('error(.v)', payload)", "raised an error"),
    ("regex_match('a', payload.wild)", "not valid"),
    ("schema_decode('schema-0', payload)", "* is not allowed"),
    ("schema_encode('schema-3', json_decode(payload))", "* is not a field"),
];
const SCHEMAS: &[(&str, &str)] = &[
    (
        "versions: [{version: 1, jsonSchema: {properties: {v: {}}, additionalProperties: false}}]",
        "* is not allowed",
    ),
    (
        "versions: [{version: 1, jsonSchema: {additionalProperties: {type: string}}}], onFailure: {action: Flag}",
        "* is a number",
    ),
    ("transform: \"SELECT schema_decode('schema-0', payload) AS p\"", "the transformation failed"),
    (
        "versions: [{version: 1, protobuf: {source: 'syntax = \"proto3\"; message M {}'}}]",
        "must be Protobuf",
    ),
    ("versions: [{version: 1, avro: {type: record, name: R, fields: []}}]", "must be Avro"),
    (
        "versions: [{version: 1, jsonSchema: {propertyNames: {maxLength: 4}}}], onFailure: {action: Disconnect}",
        "* has a name",
    ),
];
/// The bodies of hooks `publish`.
const HOOKS: &[(&str, &str)] = &[
    ("(call $log 3 '{PAYLOAD}') (call $write REASON '{PAYLOAD}') REFUSE", "\"refusals\":2"),
    ("(call $write REASON '{PAYLOAD}') FAIL", "publish failed"),
    (
        "(call $write REASON (call $result (call $secret 'password'))) unreachable",
        "the module trapped",
    ),
    ("(call $write TOPIC '{PAYLOAD}') PASS", "is invalid"),
    ("(call $retained '{PAYLOAD}') (call $publish '{PAYLOAD}' '' '' '' '' 0 0) FAIL", "no reason"),
];
/// The `stringData` of Secrets with typos.
const SECRETS: &[&str] = &[
    "{a: !c4n4ry }",
    "{a: *c4n4ry}",
    "{a:c4n4ry}",
    "{a: b,c4n4ry}",
    "{a: \"c4n4ry}",
    "{a: [c4n4ry]}",
    "{a: !!int c4n4ry}",
    "{a: @c4n4ry}",
    "c4n4ry",
];

pub(super) struct Servers {
    postgres: Postgres,
    maria: MariaDb,
    redis: Redis,
    kafka: Kafka,
    ldap: Slapd,
    web: Web,
}

/// An object, and text that its status must contain.
pub(super) struct Failure {
    pub(super) manifest: Value,
    pub(super) expected: &'static str,
}

fn object(kind: &str, name: &str, mut spec: Value) -> Value {
    if kind != "Cluster" {
        spec["clusterRef"] = json!({"name": "fleet"});
    }
    test_servers::manifest(&format!("Mqtt{kind}"), name, spec)
}

fn fields(yaml: &str) -> Result<Value> {
    Ok(serde_yaml::from_str(&format!("{{{yaml}}}"))?)
}

fn secret(name: &str, entries: &str) -> String {
    format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {entries}\n")
}

fn login(address: &str, secret: &str) -> Value {
    json!({"address": address, "credentialsSecretRef": {"name": secret}, "tls": {"mode": "Disable"}})
}

fn database(address: &str, secret: &str) -> Value {
    let mut target = login(address, secret);
    target["database"] = DATABASE.into();
    target
}

/// Secrets and modules, by the names of their files.
pub(super) fn files() -> Vec<(String, Vec<u8>)> {
    let logins = [
        secret("right", &format!("{{username: {USER}, password: {PASSWORD}}}")),
        secret(
            "ldap",
            &format!("{{username: 'cn=broker,dc=example,dc=org', password: {PASSWORD}}}"),
        ),
        secret("redis", &format!("{{password: {PASSWORD}}}")),
        secret("wrong", &format!("{{username: {USER}, password: {MARK}-password}}")),
    ];
    let door = "(call $write REASON '{PASSWORD}') (select REFUSE PASS (call $is USERNAME 'door'))";
    let start = Module::new().hook("start", HOOKS[2].0).hook("publish", "PASS");
    let mut files = vec![
        ("logins.yaml".into(), logins.join("---\n").into()),
        ("door.wasm".into(), hook("authenticate", door)),
        ("start.wasm".into(), start.bytes()),
    ];
    for (n, entries) in SECRETS.iter().enumerate() {
        files.push((format!("typo-{n}.yaml"), secret(&format!("typo-{n}"), entries).into()));
    }
    for (n, (body, _)) in HOOKS.iter().enumerate() {
        files.push((format!("extension-{n}.wasm"), hook("publish", body)));
    }
    files
}

/// The topics that lead to the failures. The last one ends the connection.
pub(super) fn topics() -> impl Iterator<Item = String> {
    let hooks = (0..HOOKS.len()).map(|n| format!("extension/{n}"));
    let schemas = (0..SCHEMAS.len()).map(|n| format!("schema/{n}"));
    ["in".into(), "far/0".into()].into_iter().chain(hooks).chain(schemas)
}

impl Servers {
    pub(super) fn start() -> Option<Self> {
        let kafka = Kafka::start_with(
            "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx256m",
            "auto.create.topics.enable=false",
        )?;
        let (postgres, maria, redis) = (Postgres::start()?, MariaDb::start()?, Redis::start()?);
        let tables = format!(
            "CREATE TABLE t (n int NOT NULL, v text); CREATE TABLE users (name text, hash text);
             INSERT INTO users VALUES ('name', '{MARK}');"
        );
        postgres.sql(&format!(
            "{tables} UPDATE users SET name = 'pg';
             CREATE FUNCTION fail(v text, code int) RETURNS text LANGUAGE plpgsql AS
             $$ BEGIN RAISE '%', v USING ERRCODE = code, DETAIL = v, COLUMN = v; END $$"
        ));
        maria.sql(&format!(
            "{tables} UPDATE users SET name = 'my'; GRANT EXECUTE ON {DATABASE}.* TO {USER};\nDELIMITER //
             CREATE FUNCTION fail(v text) RETURNS text
             BEGIN SIGNAL SQLSTATE '40001' SET MESSAGE_TEXT = v; RETURN v; END//"
        ));
        redis.commands(&format!(
            "SET mqtt_user:redis-type {MARK}\nHSET mqtt_user:redis-hash password_hash {MARK}\n"
        ));
        let ldap = Slapd::start()?;
        ldap.modify(&Slapd::user("ldap", MARK));
        let web = Web::start(|request| {
            let status = request.path.split('/').find_map(|level| level.parse().ok());
            // An extension gets only the logins that no identity provider knows.
            (
                status.unwrap_or(if request.body.contains("door") { 404 } else { 500 }),
                format!("{request:?}"),
            )
        });
        Some(Self { postgres, maria, redis, kafka, ldap, web })
    }

    fn webhook(&self) -> Value {
        json!({"url": self.web.url(&format!("/{MARK}?key={MARK}")),
            "headers": [{"name": "key", "value": format!("{MARK}-header")}],
            "bearerTokenSecretRef": {"name": "wrong", "key": "password"}})
    }

    /// The identity providers fail for the [`Self::logins`].
    pub(super) fn cluster(&self) -> Value {
        let [mut pg, mut my] =
            [&self.postgres.server, &self.maria.server].map(|it| database(&it.address(), "right"));
        pg["query"] = "SELECT fail(hash, 28000) AS password_hash FROM users WHERE name = $1".into();
        my["query"] = "SELECT fail(hash) AS password_hash FROM users WHERE name = ?".into();
        let ldap = json!({"url": format!("ldap://{}", self.ldap.server.address()),
            "tls": {"mode": "Disable"}, "credentialsSecretRef": {"name": "ldap"},
            "baseDN": "dc=example,dc=org", "usernameAttribute": "mail"});
        let jwks = json!({"issuer": self.web.url("/"), "audience": "mqtt",
            "jwksURL": self.web.url(&format!("/502/?key={MARK}"))});
        let jwt = json!({"sharedSecretRef": {"name": "wrong", "key": "password"}});
        let spec = json!({"version": env!("CARGO_PKG_VERSION"), "replicas": 1,
            "listeners": [{"name": "plain", "port": 1883, "protocol": "mqtt", "acknowledgePlaintext": true}],
            "brokerConfig": {"log": {"level": "debug"}},
            "policy": {"anonymous": "all", "defaultAccess": {"publish": "Allow", "subscribe": "Allow"}},
            "authentication": [{"name": "pg", "postgresql": pg}, {"name": "my", "mysql": my},
                {"name": "redis", "redis": login(&self.redis.server.address(), "redis")},
                {"name": "ldap", "ldap": ldap}, {"name": "jwks", "jwt": jwks}, {"name": "jwt", "jwt": jwt},
                {"name": "web", "http": self.webhook()}]});
        object("Cluster", "fleet", spec)
    }

    /// A username, a password, and the cause that the broker must log. The last provider comes first,
    /// because a provider that is down hides those after it.
    pub(super) fn logins(&self) -> Vec<(&'static str, String, &'static str)> {
        let token = |claim: &str, value: Value| {
            let claims =
                json!({"sub": "jwt", "exp": 4_000_000_000_u64, "note": MARK, claim: value});
            hs256(&format!("{MARK}-password"), &claims)
        };
        vec![
            ("door", MARK.into(), "extension door"),
            ("web", MARK.into(), "status 500"),
            ("jwt", token("acl", json!([{"permission": MARK}])), "permission must be"),
            ("jwks", token("iss", self.web.url("/").into()), "status 502"),
            ("ldap", MARK.into(), "the entry has no mail"),
            ("redis-type", MARK.into(), "WRONGTYPE"),
            ("redis-hash", MARK.into(), "redis-hash"),
            ("my", MARK.into(), "1644"),
            ("pg", MARK.into(), "SQLSTATE 28000"),
        ]
    }

    /// `port` is the cluster's own, which a bridge connects to.
    pub(super) fn failures(&self, port: u16) -> Result<Vec<Failure>> {
        let mut all = Vec::new();
        let mut add = |kind: &str, name: &str, spec, expected| {
            all.push(Failure { manifest: object(kind, name, spec), expected });
        };
        let [pg, my, redis, kafka] =
            [&self.postgres.server, &self.maria.server, &self.redis.server, &self.kafka.server]
                .map(test_servers::Server::address);
        for (name, spec, expected) in [
            ("pg", json!({"postgresql": database(&pg, "right")}), ""),
            ("my", json!({"mysql": database(&my, "right")}), ""),
            ("redis", json!({"redis": login(&redis, "redis")}), ""),
            ("kafka", json!({"kafka": {"address": kafka, "tls": {"mode": "Disable"}}}), ""),
            ("web", json!({"http": self.webhook()}), ""),
            ("pg-login", json!({"postgresql": database(&pg, "wrong")}), "authentication failed"),
            ("my-login", json!({"mysql": database(&my, "wrong")}), "Access denied"),
            ("redis-login", json!({"redis": login(&redis, "wrong")}), "TargetDown"),
        ] {
            add("Sink", name, spec, expected);
        }
        let columns = "payload, payload.v AS v, payload.wild AS wild";
        let actions = ACTIONS.iter().map(|&(action, expected)| (columns.into(), action, expected));
        let nowhere = "republish: {topic: out}";
        let queries = EXPRESSIONS.iter().map(|it| (format!("{} AS v", it.0), nowhere, it.1));
        for (n, (columns, action, expected)) in actions.chain(queries).enumerate() {
            let sql = format!("SELECT {columns} FROM \"in\"");
            let spec =
                json!({"sql": sql, "actions": [fields(action)?], "queue": {"bytesMax": "1Mi"}});
            add("Rule", &format!("rule-{n}"), spec, expected);
        }
        for (n, (spec, expected)) in SCHEMAS.iter().enumerate() {
            let spec = fields(&format!("topics: [schema/{n}], {spec}"))?;
            add("Schema", &format!("schema-{n}"), spec, expected);
        }
        let hooks = HOOKS.iter().enumerate().map(|(n, it)| (format!("extension-{n}"), it.1));
        for (name, expected) in hooks.chain([("door".into(), ""), ("start".into(), "StartFailed")])
        {
            let spec = json!({"module": {"file": format!("{name}.wasm")}, "secretRef": {"name": "wrong"},
                "topics": [name.replace('-', "/")], "allow": {"log": true, "logins": true},
                "limits": {"timeout": "1m"}});
            add("Extension", &name, spec, expected);
        }
        let socket = self.web.url(&format!("/401/?key={MARK}")).replace("http", "ws");
        for (name, address, expected) in [
            ("own", format!("mqtt://127.0.0.1:{port}"), "* is not allowed"),
            ("socket", socket, "401"),
        ] {
            let topic =
                fields("direction: In, filter: '0', localPrefix: schema/, remotePrefix: far/")?;
            add(
                "Bridge",
                name,
                json!({"remote": {"address": address}, "topics": [topic]}),
                expected,
            );
        }
        add("User", "pump", json!({"authentication": {"password": {}}}), "");
        add("Stream", "kept", json!({"topics": ["in"], "retention": {"bytes": "16Mi"}}), "");
        Ok(all)
    }
}

/// Objects that admission or the operator rejects.
pub(super) fn invalid() -> Result<Vec<Value>> {
    let closed = format!("127.0.0.1:{}", test_kit::free_port());
    let all: Vec<(String, Value)> =
        serde_yaml::from_str(&include_str!("invalid.yaml").replace("CLOSED", &closed))?;
    let named = |((kind, spec), n): ((String, _), u8)| object(&kind, &format!("invalid-{n}"), spec);
    Ok(all.into_iter().zip(0..).map(named).collect())
}
