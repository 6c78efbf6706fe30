//! MqttSchemas: which edits reach the brokers, and what the status says.

use broker_admin_api::{SchemaFailure, SchemaTally, VersionTally};
use serde_json::{Value, json};

use super::integrations::{apply, object, path, push, record, until};
use super::world::{Running, World};

const KEY: &str = "schema/telemetry";
const FIRST: &str = "{version: 1, jsonSchema: {type: object, properties: {t: {type: number}}}}";
/// It can't read what the first version wrote.
const BREAKING: &str = "{version: 2, jsonSchema: {type: object, properties: {t: {type: string}}}}";

fn apply_versions(world: &World, versions: &str) {
    apply(world, KEY, &format!("topics: [a/+], versions: [{versions}]"));
}

fn start() -> (World, Running) {
    let world = World::quickstart();
    apply_versions(&world, FIRST);
    let running = world.start();
    (world, running)
}

async fn ready() -> (World, Running) {
    let (world, running) = start();
    until(&world, KEY, "Ready", "Running").await;
    (world, running)
}

#[tokio::test]
async fn a_refused_edit_says_why_and_leaves_the_schema_in_effect() {
    let (world, running) = ready().await;
    let before = record(&world, KEY);
    assert_eq!(before["topics"], json!(["a/+"]));

    apply_versions(&world, "{version: 1, jsonSchema: {type: numbr}}");
    let message = until(&world, KEY, "Ready", "InvalidSchema").await;
    for part in
        ["spec.versions[0].jsonSchema: line 2, column", r#"`"type": "numbr"`"#, "remains active"]
    {
        assert!(message.contains(part), "{message}");
    }
    apply(&world, KEY, "topics: [a/+], transform: SELECT FROM");
    until(&world, KEY, "Ready", "InvalidSql").await;
    apply_versions(&world, &format!("{FIRST}, {BREAKING}"));
    let message = until(&world, KEY, "Ready", "Incompatible").await;
    assert!(message.contains("version 2 is not backward compatible with version 1"), "{message}");
    until(&world, KEY, "Running", "EarlierVersion").await;
    assert_eq!(record(&world, KEY), before);

    world.delete(&path(KEY));
    world.until("the schema is gone", |world| record(world, KEY).is_null()).await;
    running.stop().await;
}

#[tokio::test]
async fn a_restarted_operator_compares_a_new_version_with_the_one_that_only_brokers_have() {
    let (world, running) = ready().await;
    let before = record(&world, KEY);
    running.stop().await;
    apply_versions(&world, BREAKING);
    let running = world.start();
    push(&world, "after/restart").await;
    assert_eq!(record(&world, KEY), before);
    until(&world, KEY, "Ready", "Incompatible").await;

    apply(&world, KEY, &format!("compatibility: None, versions: [{BREAKING}]"));
    until(&world, KEY, "Ready", "Running").await;
    assert_eq!(record(&world, KEY)["versions"][0]["version"], 2);
    running.stop().await;
}

#[tokio::test]
async fn the_status_adds_up_the_brokers_and_keeps_a_warning_and_the_last_sighting() {
    let (world, running) = ready().await;
    let status = |world: &World| object(world, KEY)["status"].take();
    let report = |passed, last_seen, last_failures| {
        let versions = vec![VersionTally { version: 2, passed, last_seen }];
        let tally = SchemaTally { passed, failed: 1, versions, last_failures };
        world.brokers.report_integrations(|one| one.schema = Some(tally));
    };
    let failure =
        SchemaFailure { at_ms: 2_500, reason: "t is missing".into(), ..Default::default() };
    report(5, Some(1), vec![failure]);
    apply_versions(&world, &FIRST.replace("1,", "2,").replace("{t:", "{u: {type: string}, t:"));
    world.until("it warns", |world| status(world)["warnings"].is_array()).await;
    world.until("it counts", |world| status(world)["passed"] == 15).await;
    let seen = json!({"version": 2, "passed": 15, "lastSeen": "1970-01-01T00:00:01Z"});
    assert_eq!([&status(&world)["versions"][0], &status(&world)["failed"]], [&seen, &json!(3)]);

    // The brokers restart, and another schema is added.
    report(0, None, Vec::new());
    apply(&world, "schema/other", &format!("versions: [{FIRST}]"));
    until(&world, "schema/other", "Ready", "Running").await;
    world.until("it counts anew", |world| status(world)["passed"] == 0).await;
    let status = status(&world);
    assert_eq!(status["versions"][0]["lastSeen"], seen["lastSeen"]);
    assert_eq!(status["lastFailure"]["reason"], "t is missing");
    assert_eq!(status["lastFailure"]["outcome"], "Refused");
    assert!(status["warnings"].to_string().contains("version 2 may not be"), "{status}");
    let types =
        status["conditions"].as_array().into_iter().flatten().map(|one| one["type"].clone());
    assert_eq!(Value::from_iter(types), json!(["Ready", "Compiled", "Running"]));
    running.stop().await;
}

#[tokio::test]
async fn sql_waits_for_the_schema_that_it_names() {
    let (world, running) = ready().await;
    let select = "SELECT schema_check('late', payload) AS fits";
    let actions = "actions: [{republish: {topic: b}}]";
    apply(&world, "rule/hot", &format!(r#"sql: "{select} FROM \"a/#\"", {actions}"#));
    apply(&world, "schema/early", &format!("topics: [b], transform: {select:?}"));
    for (key, field) in [("rule/hot", "spec.sql"), ("schema/early", "spec.transform")] {
        let message = until(&world, key, "Ready", "SchemaMissing").await;
        assert!(message.starts_with(field) && message.contains("MqttSchema \"late\""), "{message}");
        assert!(record(&world, key).is_null());
    }
    apply(&world, "schema/late", &format!("versions: [{FIRST}]"));
    until(&world, "rule/hot", "Ready", "Running").await;
    until(&world, "schema/early", "Ready", "Running").await;
    running.stop().await;
}

#[tokio::test]
async fn schemas_that_wait_for_each_other_do_not_quote_each_other() {
    let (world, running) = ready().await;
    for (own, other) in [("schema/a", "b"), ("schema/b", "a")] {
        let select = format!("SELECT schema_check('{other}', payload) AS fits");
        apply(&world, own, &format!("topics: [b], transform: {select:?}"));
    }
    let said = r#"spec.transform: MqttSchema "b" is itself waiting for a schema: see its status"#;
    let says_it = |world: &World| World::message(&object(world, "schema/a"), "Compiled") == said;
    world.until(said, says_it).await;
    running.stop().await;
}

#[tokio::test]
async fn an_invalid_schema_closes_its_topics_in_a_new_cluster_and_later_only_if_required() {
    const INVALID: &str = "versions: [{version: 1, jsonSchema: {type: numbr}}]";
    let world = World::quickstart();
    let [flagging, later, required] = ["schema/flagging", "schema/later", "schema/required"];
    apply(&world, KEY, &format!("topics: [a], {INVALID}"));
    apply(&world, flagging, &format!("topics: [b], onFailure: {{action: Flag}}, {INVALID}"));
    let running = world.start();
    let closes = |key, topic| move |world: &World| record(world, key)["topics"] == json!([topic]);
    world.until("its topics are closed", closes(KEY, "a")).await;
    push(&world, "after/creation").await;
    apply(&world, later, &format!("topics: [c], {INVALID}"));
    until(&world, later, "Ready", "InvalidSchema").await;
    apply(&world, required, &format!("topics: [d], required: true, {INVALID}"));
    world.until("its topics are closed", closes(required, "d")).await;
    assert!(record(&world, flagging).is_null() && record(&world, later).is_null());
    apply_versions(&world, FIRST);
    world.until("the valid schema replaces the placeholder", closes(KEY, "a/+")).await;
    running.stop().await;
}
