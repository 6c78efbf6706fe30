//! MqttStreams, and rules that read them.

use broker_admin_api::{StreamGroupStatus, StreamStatus};
use serde_json::json;

use super::integrations::{apply, object, path, push, record, until};
use super::world::{Running, World};

pub(super) const STREAM: &str =
    "topics: ['line/#'], retention: {age: 7d, bytes: 1Gi}, whenFull: Refuse,
    groups: [{name: billing, start: '2026-02-01T00:00:00Z', ackTimeout: 2m}]";
const RULE: &str = r#"sql: 'SELECT * FROM "line/+"', actions: [{republish: {topic: b}}]"#;
const PLANT: &str = "stream/plant";
const FILL: &str = "rule/fill";

/// A stream with 100 groups.
pub(super) fn report(refusing: bool) -> StreamStatus {
    let group = |lag| StreamGroupStatus { name: format!("g{lag:02}"), lag, ..Default::default() };
    let groups = (0..100).map(group).collect();
    StreamStatus {
        messages: 7,
        bytes: 900,
        oldest_at: Some(60),
        refusing,
        groups,
        ..Default::default()
    }
}

fn reading(stream: &str) -> String {
    format!("{RULE}, stream: {{name: {stream}}}")
}

async fn started() -> (World, Running) {
    let world = World::quickstart();
    apply(&world, PLANT, STREAM);
    apply(&world, FILL, RULE);
    let running = world.start();
    until(&world, FILL, "Ready", "Running").await;
    (world, running)
}

#[tokio::test]
async fn a_stream_outlives_a_broken_edit_and_a_restart_and_orphans_get_events() {
    let (world, running) = started().await;
    let expected = json!({"name": "plant", "topics": ["line/#"], "when_full": "refuse",
        "retention": {"age_seconds": 604_800, "bytes": 1 << 30},
        "groups": [{"name": "billing", "start": "2026-02-01T00:00:00Z",
            "ack_timeout_seconds": 120, "tries_max": 30}]});
    apply(&world, PLANT, &STREAM.replace("02-01", "02-30"));
    let message = until(&world, PLANT, "Ready", "InvalidSpec").await;
    assert!(message.starts_with("spec.groups[0].start: write a valid date"), "{message}");
    running.stop().await;
    let running = world.start();
    push(&world, "after/restart").await;
    assert_eq!(record(&world, PLANT), expected);
    let orphans = [PLANT, FILL].map(|name| {
        json!({"name": name, "messages": 7, "bytes": 9, "orphaned_at": 0, "expires_at": 86_400})
    });
    world.brokers.report_orphans(serde_json::from_value(json!(orphans)).unwrap());
    world.delete(&path(PLANT));
    world.until("the stream is gone", |world| record(world, PLANT).is_null()).await;
    for name in [PLANT, FILL] {
        let event = format!("Warning DataOrphaned: {name} is orphaned (messages: 7)");
        world.until("an Event has the count", |world| world.has_event(&event)).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn an_operator_that_cannot_list_streams_keeps_them_and_still_serves_rules() {
    let (world, running) = started().await;
    running.stop().await;
    world.server.refuse("GET /apis/mqtt.dunlin.io/v1alpha1/mqttstreams");
    world.delete(&path(FILL));
    apply(&world, "rule/next", RULE);
    let running = world.start();
    until(&world, "rule/next", "Ready", "Running").await;
    assert!(record(&world, PLANT).is_object() && record(&world, FILL).is_null());
    running.stop().await;
}

#[tokio::test]
async fn a_rule_needs_a_stream_that_keeps_its_topics() {
    let (world, running) = started().await;
    apply(&world, FILL, &reading("other"));
    let message = until(&world, FILL, "Ready", "StreamMissing").await;
    assert!(message.contains("has no MqttStream \"other\""), "{message}");
    apply(&world, "stream/other", STREAM);
    until(&world, FILL, "Ready", "Running").await;
    assert_eq!(record(&world, FILL)["stream"], json!({"name": "other", "start": "first"}));
    apply(&world, "stream/other", &STREAM.replace("line/#", "line/1"));
    let message = until(&world, FILL, "Ready", "StreamMissing").await;
    assert!(message.contains("does not cover \"line/+\""), "{message}");
    running.stop().await;
}

#[tokio::test]
async fn a_refusing_queue_and_an_ordered_group_reach_the_brokers() {
    let (world, running) = started().await;
    let edits = [
        (FILL, format!("{RULE}, whenFull: Refuse")),
        (PLANT, STREAM.replace("ackTimeout", "ordered: true, ackTimeout")),
    ];
    for (key, spec) in edits {
        apply(&world, key, &spec);
    }
    push(&world, "upgraded").await;
    until(&world, FILL, "Ready", "Running").await;
    assert_eq!(record(&world, FILL)["queue"]["when_full"], "refuse");
    assert_eq!(record(&world, PLANT)["groups"][0]["ordered"], true);
    running.stop().await;
}

#[tokio::test]
async fn a_stream_reports_its_contents_and_warns_of_refusals_the_volume_and_backups() {
    let (world, running) = started().await;
    until(&world, PLANT, "QueuesFit", "Fit").await;
    world.brokers.report_integrations(|one| one.stream = Some(report(true)));
    apply(&world, PLANT, &STREAM.replace("1Gi", "4Gi"));
    let message = until(&world, PLANT, "QueuesFit", "Overcommitted").await;
    assert!(message.contains("need 11Gi of disk"), "{message}");
    until(&world, PLANT, "QueueHasRoom", "StreamFull").await;
    until(&world, PLANT, "Ready", "Running").await;
    let status = || object(&world, PLANT)["status"].take();
    let shown = ["messages", "bytes", "oldest", "warnings"].map(|field| status()[field].take());
    assert_eq!(json!(shown), json!([7, 900, "1970-01-01T00:01:00Z", null]));
    assert_eq!(status()["groups"][0]["name"], "g36");
    apply(&world, PLANT, &STREAM.replace("age: 7d, bytes: 1Gi", "bytes: 9000Gi"));
    for part in ["it stays full", "backups to S3 can fail above"] {
        world.until(part, |_| status()["warnings"].to_string().contains(part)).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn full_disks_and_repairs_cause_events_and_a_lower_retention_still_applies() {
    let (world, running) = started().await;
    running.stop().await;
    let health = json!({"disk_pressure": true, "repairs": [{"part": "log", "state": "repaired"}]});
    world.brokers.report_health(serde_json::from_value(health).unwrap());
    let running = world.start();
    for event in [
        "Warning DiskPressure: Ready is False: fleet-0 has a nearly full disk",
        "Warning Repaired: fleet-0 repaired its log",
        "Warning Repaired: fleet-2 repaired its log",
    ] {
        world.until(event, |world| world.has_event(event)).await;
    }
    apply(&world, PLANT, &STREAM.replace("1Gi", "1Mi"));
    world.until("it applies", |world| record(world, PLANT)["retention"]["bytes"] == 1 << 20).await;
    running.stop().await;
}
