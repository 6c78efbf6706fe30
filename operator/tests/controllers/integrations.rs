//! MqttSinks, MqttRules and MqttBridges. A removed record is a lost queue.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_admin_api::{IntegrationState, QueueStatus};
use broker_policy::Record;
use serde_json::{Value, json};

use super::world::{GROUP, Running, World, fill};

pub(super) const SINK: &str =
    "postgresql: {address: db, database: t, credentialsSecretRef: {name: db}}";
pub(super) const RULE: &str = r#"sql: 'SELECT clientid FROM "a/#"',
    actions: [{sink: {name: db, statement: 'INSERT INTO t VALUES (${clientid})'}}]"#;
pub(super) const BRIDGE: &str = "remote: {address: 'mqtt://far'}, topics: [{filter: 'a/#'}]";
pub(super) const COPIES: &str = "fleet-integration-copies";

pub(super) fn spec(fields: &str) -> Value {
    serde_yaml::from_str(&format!("{{clusterRef: {{name: fleet}}, {fields}}}")).expect("YAML")
}

/// The path of the object with a record's key.
pub(super) fn path(key: &str) -> String {
    format!("{GROUP}/mqtt{}", key.replace('/', "s/"))
}

pub(super) fn apply(world: &World, key: &str, fields: &str) {
    let kind = ["Sink", "Rule", "Bridge", "Schema", "Extension", "Stream"]
        .into_iter()
        .find(|k| key.starts_with(&k.to_lowercase()));
    let kind = format!("Mqtt{}", kind.expect("a kind"));
    world.server.put(&path(key), |object| fill(object, &kind, spec(fields)));
}

pub(super) fn object(world: &World, key: &str) -> Value {
    world.server.object(&path(key)).unwrap_or_default()
}

/// The body of a record on the brokers, or `null`.
pub(super) fn record(world: &World, key: &str) -> Value {
    match world.brokers.policy().records().find(|one| one.key().as_str() == key).map(|one| &**one) {
        Some(Record::Other(other)) => serde_json::from_str(&other.body).expect("JSON"),
        _ => Value::Null,
    }
}

pub(super) fn put_secret(world: &World, name: &str, entries: &[(&str, &str)]) {
    world.put_secret(
        name,
        entries.iter().map(|(key, text)| (*key, BASE64_STANDARD.encode(text))).collect(),
    );
}

/// Whether a broker finds `text` in the file that a record names at `pointer`.
fn reads(world: &World, key: &str, pointer: &str, text: &str) -> bool {
    let record = record(world, key);
    let file = record.pointer(pointer).and_then(|path| path.as_str()?.strip_prefix("/etc/dunlin/"));
    file.is_some_and(|file| world.secret(COPIES)["data"][file] == BASE64_STANDARD.encode(text))
}

fn has_password(world: &World) -> bool {
    reads(world, "sink/db", "/postgresql/password/file", "hunter2")
}

/// Waits for a condition's reason, and returns its message.
pub(super) async fn until(world: &World, key: &str, type_: &str, reason: &str) -> String {
    let holds = |world: &World| World::reason(&object(world, key), type_) == reason;
    world.until(&format!("{key} has {type_}: {reason}"), holds).await;
    World::message(&object(world, key), type_)
}

/// Waits until the operator has pushed another policy.
pub(super) async fn push(world: &World, topic: &str) {
    world.edit_rule(topic);
    world.until(topic, |world| world.is_enforced(topic) && world.is_all_ready()).await;
}

fn pipeline() -> (World, Running) {
    let world = World::quickstart();
    put_secret(&world, "db", &[("username", "mqtt"), ("password", "hunter2")]);
    apply(&world, "sink/db", SINK);
    apply(&world, "rule/hot", RULE);
    let running = world.start();
    (world, running)
}

async fn ready() -> (World, Running) {
    let (world, running) = pipeline();
    world.until("the cluster is ready", |world| world.is_all_ready() && has_password(world)).await;
    until(&world, "rule/hot", "Ready", "Running").await;
    (world, running)
}

#[tokio::test]
async fn only_a_deletion_removes_a_record_even_across_a_restart() {
    let (world, running) = ready().await;
    let records = || [record(&world, "sink/db"), record(&world, "rule/hot")];
    let before = records();
    assert!(!before[0].to_string().contains("hunter2"));
    apply(&world, "bridge/far", BRIDGE);
    apply(&world, "rule/hot", &RULE.replace("FROM", "FORM"));
    put_secret(&world, "db", &[]);
    let message = until(&world, "rule/hot", "Ready", "InvalidSql").await;
    assert!(message.contains("line 1") && message.contains("remains active"), "{message}");
    until(&world, "sink/db", "Ready", "SecretIncomplete").await;
    until(&world, "bridge/far", "Ready", "Running").await;
    assert_eq!(records(), before);

    running.stop().await;
    world.delete(&path("bridge/far"));
    let running = world.start();
    push(&world, "after/restart").await;
    until(&world, "rule/hot", "Running", "EarlierVersion").await;
    assert_eq!(records(), before);
    assert!(has_password(&world) && record(&world, "bridge/far").is_null());

    apply(&world, "rule/hot", RULE);
    world.delete(&path("sink/db"));
    until(&world, "rule/hot", "Ready", "TargetMissing").await;
    world.until("the copies are gone", |world| world.secret(COPIES).is_null()).await;
    assert_eq!(records(), [Value::Null, before[1].clone()]);
    world.delete(&path("rule/hot"));
    world.until("the rule is gone", |world| record(world, "rule/hot").is_null()).await;
    running.stop().await;
}

#[tokio::test]
async fn an_operator_that_cannot_list_rules_keeps_them_and_still_serves_users() {
    let (world, running) = ready().await;
    running.stop().await;
    world.server.refuse("GET /apis/mqtt.dunlin.io/v1alpha1/mqttrules");
    let running = world.start();
    push(&world, "without/rules").await;
    assert!(!world.server.refusals().is_empty());
    assert!(record(&world, "rule/hot").is_object() && has_password(&world));
    running.stop().await;
}

#[tokio::test]
async fn a_restored_rule_waits_a_day_for_its_object() {
    let (first, running) = ready().await;
    running.stop().await;
    let world = World::quickstart();
    let created = |time: jiff::Timestamp| {
        world.server.put(&world.cluster_path(), |cluster| {
            cluster["spec"]["foundedFrom"] = json!("Backup");
            cluster["metadata"]["creationTimestamp"] = json!(time.to_string());
        });
    };
    created(jiff::Timestamp::now());
    world.brokers.restore("fleet-0");
    world.brokers.set_policy(&first.brokers.policy());
    let running = world.start();
    push(&world, "restored").await;
    assert!(record(&world, "rule/hot").is_object());
    created(jiff::Timestamp::now() - jiff::SignedDuration::from_hours(25));
    push(&world, "next/day").await;
    world.until("the rule is gone", |world| record(world, "rule/hot").is_null()).await;
    running.stop().await;
}

#[tokio::test]
async fn a_rule_is_ready_only_when_every_broker_runs_its_version() {
    let (world, running) = ready().await;
    world.brokers.set_lag("fleet-2", usize::MAX);
    apply(&world, "rule/hot", &RULE.replace("a/#", "b/#"));
    until(&world, "rule/hot", "Ready", "Propagating").await;
    world.brokers.set_lag("fleet-2", 0);
    until(&world, "rule/hot", "Ready", "Running").await;
    world.brokers.report_integrations(|one| one.state = IntegrationState::Failed);
    push(&world, "failed").await;
    until(&world, "rule/hot", "Ready", "FailedOnBroker").await;
    running.stop().await;
}

#[tokio::test]
async fn a_filling_queue_warns_before_it_drops_and_counters_alone_are_not_urgent() {
    let (world, running) = ready().await;
    let mut statuses = Vec::new();
    for (messages, reason) in
        [(79, "HasRoom"), (80, "QueueFilling"), (100, "QueueFull"), (69, "HasRoom")]
    {
        world.brokers.report_integrations(|one| {
            one.queue = Some(QueueStatus { messages, messages_max: 100, ..Default::default() });
            (one.connected, one.problem) = (Some(false), Some(format!("try {messages}")));
            one.counts.matched = messages;
        });
        push(&world, &format!("look/{messages}")).await;
        until(&world, "rule/hot", "QueueHasRoom", reason).await;
        let message = until(&world, "rule/hot", "Ready", "TargetDown").await;
        assert_eq!(message, format!("fleet-0: try {messages}"));
        let status = object(&world, "rule/hot")["status"].take();
        assert_eq!(
            [&status["waiting"], &status["matched"]],
            [&json!(messages), &json!(3 * messages)]
        );
        statuses.push(serde_json::from_value(status).unwrap());
    }
    for reason in ["TargetDown", "QueueFilling", "QueueFull"] {
        assert!(world.events().contains(&format!("Warning {reason} MqttRule hot")), "{reason}");
    }
    assert!(operator_core::kinds::is_urgent(Some(&statuses[0]), &statuses[1]));
    assert!(!operator_core::kinds::is_urgent(Some(&statuses[0]), &statuses[3]));
    // Bytes count too, and the warning stays below the level that raised it.
    for (bytes, is_up, link) in [(80, true, "Connected"), (70, false, "TargetDown")] {
        world.brokers.report_integrations(|one| {
            one.queue = Some(QueueStatus { bytes, bytes_max: 100, ..Default::default() });
            one.connected = Some(is_up);
        });
        push(&world, &format!("bytes/{bytes}")).await;
        until(&world, "rule/hot", "Connected", link).await;
        let message = until(&world, "rule/hot", "QueueHasRoom", "QueueFilling").await;
        assert!(message.ends_with("bytesMax"), "{message}");
    }
    running.stop().await;
}

#[tokio::test]
async fn the_keys_of_its_secret_decide_how_a_bridge_logs_in() {
    let (world, running) = ready().await;
    let (certificate, key) = ("-----BEGIN CERTIFICATE-----", "-----BEGIN PRIVATE KEY-----");
    for (profile, entries, pointer) in [
        ("Generic", [("password", "p"), ("username", "u")], "/remote/password/file"),
        ("Generic", [("tls.key", key), ("tls.crt", certificate)], "/remote/tls/key_file"),
        ("Generic", [("ca.crt", certificate), ("ca.key", key)], "/remote/tls/ca_file"),
        (
            "AwsIotCore",
            [("AWS_SECRET_ACCESS_KEY", "s"), ("AWS_ACCESS_KEY_ID", "i")],
            "/remote/aws/secret_access_key/file",
        ),
        (
            "AzureIotHub",
            [("sharedAccessKey", "aw=="), ("ca.key", key)],
            "/remote/azure/shared_access_key/file",
        ),
    ] {
        put_secret(&world, "far", &entries);
        let remote =
            "address: 'wss://a.iot.b.test', clientID: c, credentialsSecretRef: {name: far}";
        apply(&world, "bridge/far", &format!("remote: {{{remote}, profile: {profile}}}"));
        world.until(pointer, |world| reads(world, "bridge/far", pointer, entries[0].1)).await;
        assert!(!world.secret(COPIES).to_string().contains("ca.key"));
    }
    running.stop().await;
}

#[tokio::test]
async fn a_broken_object_names_its_field_and_harms_no_other() {
    let (world, running) = ready().await;
    put_secret(&world, "huge", &[("password", &"x".repeat(800 << 10))]);
    put_secret(&world, "odd", &[("PASSWORD", "x")]);
    let redis = |name| format!("redis: {{address: r, credentialsSecretRef: {{name: {name}}}}}");
    for (key, fields, reason, part) in [
        ("sink/lost", redis("lost"), "SecretMissing", "mqtt.dunlin.io/watch"),
        ("sink/odd", redis("odd"), "SecretIncomplete", "\"password\""),
        ("sink/huge", redis("huge"), "LimitReached", "768 KiB"),
        ("sink/big", format!("{SINK}, batch: {{bytesMax: 5Gi}}"), "InvalidSpec", "batch.bytesMax"),
        ("rule/a", RULE.replace("db", "lost"), "TargetMissing", "\"lost\" is not active"),
        ("rule/b", RULE.replace("db", "nope"), "TargetMissing", "has no MqttSink"),
        ("rule/c", RULE.replace("{clientid", "{temp"), "InvalidSpec", "actions[0].sink.statement"),
    ] {
        apply(&world, key, &fields);
        let message = until(&world, key, "Ready", reason).await;
        assert!(message.contains(part) && record(&world, key).is_null(), "{message}");
    }
    assert!(World::is_ready(&object(&world, "rule/hot")));
    world.delete(&world.cluster_path());
    until(&world, "rule/hot", "Ready", "UnknownCluster").await;
    running.stop().await;
}

#[tokio::test]
async fn queues_beyond_the_volume_or_the_memory_warn_and_still_run() {
    let (world, running) = ready().await;
    world.set_spec("resources", json!({"limits": {"memory": "2Gi"}}));
    for (queue, advice) in [("bytesMax: 3Gi", "storage.size"), ("messagesMax: 3000000", "memory")] {
        apply(&world, "bridge/far", BRIDGE);
        until(&world, "rule/hot", "QueuesFit", "Fit").await;
        apply(&world, "bridge/far", &format!("{BRIDGE}, queue: {{{queue}}}"));
        let message = until(&world, "rule/hot", "QueuesFit", "Overcommitted").await;
        assert!(message.ends_with(advice), "{message}");
        until(&world, "bridge/far", "Ready", "Running").await;
    }
    running.stop().await;
}

#[tokio::test]
async fn a_rule_that_is_deleted_soon_after_a_restore_stays_deleted() {
    let world = World::quickstart();
    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["foundedFrom"] = json!("Backup");
        cluster["metadata"]["creationTimestamp"] = json!(jiff::Timestamp::now().to_string());
    });
    world.brokers.restore("fleet-0");
    apply(&world, "rule/hot", r#"sql: 'SELECT * FROM "a"', actions: [{republish: {topic: b}}]"#);
    let running = world.start();
    until(&world, "rule/hot", "Ready", "Running").await;
    let with_rule = world.brokers.policy();
    world.delete(&path("rule/hot"));
    world.until("the rule is gone", |world| record(world, "rule/hot").is_null()).await;
    // As after a failed push, the operator finds the rule when it compares the policies.
    world.brokers.set_policy(&with_rule);
    push(&world, "compared").await;
    assert!(record(&world, "rule/hot").is_null());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_status_is_not_written_again_at_once() {
    let (world, running) = ready().await;
    world.server.refuse(&format!("PATCH {}/status", path("bridge/far")));
    // The clock is simulated.
    let started = tokio::time::Instant::now();
    apply(&world, "bridge/far", BRIDGE);
    world.until("a while has passed", |_| started.elapsed().as_secs() > 20).await;
    let tried = world.server.refusals().len();
    assert!((2..15).contains(&tried), "{tried} times");
    running.stop().await;
}

/// The Kubernetes half of the canary test, whose other half runs real brokers in local mode.
#[tokio::test]
async fn no_status_or_event_quotes_a_secret_of_an_invalid_object() {
    let (world, running) = pipeline();
    put_secret(&world, "wrong", &[("username", "mqtt"), ("password", "c4n4ry")]);
    let closed = format!("127.0.0.1:{}", test_kit::free_port());
    let text = include_str!("../../../e2e/tests/clients/plugin/canary/invalid.yaml");
    let all: Vec<(String, Value)> = serde_yaml::from_str(&text.replace("CLOSED", &closed)).unwrap();
    until(&world, "rule/hot", "Ready", "Running").await;
    let mut keys = Vec::new();
    for (n, (kind, spec)) in all.iter().enumerate() {
        let (key, spec) = (format!("{}/invalid-{n}", kind.to_lowercase()), spec.to_string());
        apply(&world, &key, &spec[1..spec.len() - 1]);
        keys.push(key);
    }
    for key in &keys {
        let is_reported = |world: &World| {
            !["", "ModulePending"].contains(&&*World::reason(&object(world, key), "Ready"))
        };
        world.until(key, is_reported).await;
    }
    world.until("an Event", |world| world.events().iter().any(|it| it.contains("invalid-"))).await;
    running.stop().await;
    for path in world.server.paths() {
        let object = world.server.object(&path).unwrap_or_default();
        let shown = if path.contains("/events/") { &object } else { &object["status"] };
        assert!(!shown.to_string().contains("c4n4ry"), "{path}: {shown}");
    }
}

#[tokio::test]
async fn a_last_error_is_removed_once_no_broker_reports_it() {
    let (world, running) = pipeline();
    let error = broker_admin_api::IntegrationError { message: "a payload".into(), at: 1 };
    world.brokers.report_integrations(|one| one.last_error = Some(error));
    let has_error = |world: &World| object(world, "rule/hot")["status"]["lastError"].is_string();
    world.until("the error is reported", has_error).await;
    running.stop().await;
    world.brokers.report_integrations(|one| one.last_error = None);
    let running = world.start();
    world.until("the error is removed", |world| !has_error(world)).await;
    running.stop().await;
}

#[tokio::test]
async fn a_secret_query_reaches_the_brokers() {
    let (world, running) = pipeline();
    put_secret(&world, "hook", &[("query", "key=4711")]);
    apply(&world, "sink/hook", "http: {url: 'https://hook', querySecretRef: {name: hook}}");
    let has_query = |world: &World| reads(world, "sink/hook", "/http/query/file", "key=4711");
    world.until("the brokers have the query", has_query).await;
    running.stop().await;
}
