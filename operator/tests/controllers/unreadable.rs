//! Objects that can't be decoded, as the CRDs of other versions admit them.

use broker_policy::{Record, RecordKey};
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::{ClusterFacts, for_access_control};
use operator_core::lenient_decode::decode;
use serde_json::{Value, json};

use super::api_server;
use super::generated::{LAST_SECOND, nested};
use super::integrations::{BRIDGE, apply, object, path, record, spec, until};
use super::streams::STREAM;
use super::world::{World, fill};

const TOO_LARGE: u64 = 202_612_282_050;
const LIMITS: &str = "priority: 5, subjects: [{users: {matchLabels: {team: a}}}, {group: guests}],
    rules: [{effect: Deny, actions: [Publish], topics: [valves]},
            {effect: Allow, actions: [Publish], topics: [lights]}]";
/// An object, and the field of its spec that gets too large.
const EDITS: [(&str, &str); 5] = [
    ("cluster/fleet", "tls.authority.rotation.server"),
    ("user/pump-1", "quotas.connections"),
    ("acl/limits", "rules"),
    ("stream/plant", "retention"),
    ("bridge/far", "remote.inflightMax"),
];

fn set(world: &World, key: &str, field: &str, value: Value) {
    world.server.put(&path(key), |object| {
        *field.split('.').fold(object, |parent, name| &mut parent[name]) = value;
    });
}

/// The topics of a user's roles, in evaluation order.
fn topics(world: &World, user: &str) -> String {
    let policy = world.brokers.policy();
    let get = |key| policy.get(&key).map(|record| &**record);
    let Some(Record::Client(client)) = get(RecordKey::client(user)) else { return String::new() };
    let acls = client.roles.iter().flat_map(|role| match get(RecordKey::role(&role.name)) {
        Some(Record::Role(role)) => &role.acls[..],
        _ => &[],
    });
    Vec::from_iter(acls.map(|acl| &*acl.topic)).join(" ")
}

async fn until_reported(world: &World, key: &str, field: &str) {
    let message = until(world, key, "Ready", "Unreadable").await;
    assert!(message.contains(&format!("can't read spec.{field} (")), "{message}");
    let event = format!("warning unreadable mqtt{}", key.replace('/', " "));
    world.until(&event, |it| it.events().iter().any(|it| it.to_lowercase() == event)).await;
}

async fn keep_their_records(is_operator_down: bool) {
    let world = World::quickstart();
    world.edit_rule("first");
    world.apply_acl("limits", spec(LIMITS));
    world.apply_user("pump-1", spec("clientIDs: ['pump-*'], groups: [pumps]"));
    set(&world, "user/pump-1", "metadata.labels.team", json!("a"));
    apply(&world, "stream/plant", STREAM);
    apply(&world, "bridge/far", BRIDGE);
    let mut running = Some(world.start());
    world.until("all is ready", World::is_all_ready).await;
    until(&world, "stream/plant", "Ready", "Running").await;
    let (policy, secret) = (world.brokers.policy().revision(), world.secret("pump-1-mqtt"));
    if let Some(running) = running.take_if(|_| is_operator_down) {
        running.stop().await;
    }
    for (key, field) in EDITS {
        set(&world, key, &format!("spec.{field}"), json!(TOO_LARGE));
    }
    set(&world, "user/pump-1", "spec.clientIDs", json!([]));
    set(&world, "acl/limits", "spec.priority", json!(-5));
    let running = running.unwrap_or_else(|| world.start());
    for (key, field) in EDITS {
        until_reported(&world, key, field).await;
    }
    for topic in ["second", "first"] {
        world.edit_rule(topic);
        world.until("other objects are enforced", |world| world.is_enforced(topic)).await;
    }
    assert_eq!(world.brokers.policy().revision(), policy);
    assert_eq!(topics(&world, "pump-1"), "valves lights first");
    set(&world, "user/pump-1", "spec.authentication.x509.keyAlgorithm", json!("Future"));
    until(&world, "user/pump-1", "CredentialsIssued", "Unreadable").await;
    assert_eq!(world.secret("pump-1-mqtt"), secret);

    set(&world, "user/pump-1", "metadata.labels.team", json!("b"));
    set(&world, "user/pump-2", "metadata.labels.team", json!("a"));
    for user in ["pump-1", "pump-2"] {
        world.until("only the Deny applies", |world| topics(world, user) == "valves first").await;
    }
    let revoked = json!([{"serialNumber": "3fa2b1c4d5e6f7083fa2b1c4d5e6f708"}]);
    let count = world.brokers.policy().len();
    set(&world, "cluster/fleet", "spec.tls.revocation.certificates", revoked);
    world.until("the serial number is revoked", |it| it.brokers.policy().len() > count).await;
    for key in ["user/pump-1", "stream/plant"] {
        world.delete(&path(key));
        world.until(key, |it| object(it, key).is_null() && record(it, key).is_null()).await;
    }
    assert_eq!(topics(&world, "pump-1"), "");
    world.apply_acl("limits", spec(LIMITS));
    world.until("a correction applies", |it| topics(it, "pump-2") == "valves lights first").await;
    assert!(world.deleted_pods().is_empty());
    running.stop().await;
}

#[tokio::test]
async fn unreadable_objects_keep_their_records_while_others_are_enforced() {
    keep_their_records(false).await;
}

#[tokio::test]
async fn unreadable_objects_keep_their_records_across_a_restart() {
    keep_their_records(true).await;
}

#[tokio::test]
async fn an_unreadable_or_invalid_cluster_without_an_accepted_spec_still_gets_revocations() {
    for (field, value) in
        [("spec.replicas", json!(TOO_LARGE)), ("spec.brokerConfig.typo", json!(1))]
    {
        let world = World::quickstart();
        let running = world.start_until_ready().await;
        running.stop().await;
        let config = "/api/v1/namespaces/iot/configmaps/fleet-config";
        world.server.put(config, |it| it["data"]["accepted.json"] = json!("{}"));
        let state = || {
            (world.server.object(config), ["fleet-ca", "pump-2-mqtt"].map(|it| world.secret(it)))
        };
        let (before, count) = (state(), world.brokers.policy().len());
        set(&world, "cluster/fleet", field, value);
        let revoked = json!([{"serialNumber": "3fa2b1c4d5e6f7083fa2b1c4d5e6f708"}]);
        set(&world, "cluster/fleet", "spec.tls.revocation.certificates", revoked);
        world.edit_rule("narrower");

        let running = world.start();
        world.until("the ACL is enforced", |it| topics(it, "pump-1") == "narrower").await;
        world.until("the serial number is revoked", |it| it.brokers.policy().len() > count).await;
        world.delete(&path("user/pump-1"));
        world.until("the user is removed", |it| topics(it, "pump-1").is_empty()).await;
        running.stop().await;
        assert_eq!(state(), before);
        assert!(world.deleted_pods().is_empty() && !World::is_ready(&world.cluster()));
    }
}

#[test]
fn a_default_never_replaces_an_unreadable_access_setting_of_a_cluster() {
    for fields in ["policy: {defaultAccess: {receive: Future}}", "tls: {revocation: 7}", "tls: 7"] {
        let object = json!({"metadata": {}, "spec": spec(&format!("version: 0.5.0, {fields}"))});
        assert_eq!(for_access_control(&decode(&object).unwrap(), &ClusterFacts::default()), None);
    }
}

#[tokio::test]
async fn new_unreadable_objects_grant_nothing_and_an_unreadable_status_does_not_matter() {
    let world = World::quickstart();
    let put = |key, kind, spec| world.server.put(&path(key), |it| fill(it, kind, spec));
    put("cluster/deep", "MqttCluster", json!({"version": "0.4.0", "podTemplate": nested(200)}));
    put("backup/nightly", "MqttBackup", spec("destination: {}, keep: -1"));
    put("acl/limits", "MqttAcl", spec(&LIMITS.replacen("[Publish]", "[Publish, Future]", 1)));
    put("user/new", "MqttUser", spec("groups: [guests], clientIDs: 7"));
    for key in ["cluster/fleet", "user/pump-1", "acl/pumps"] {
        set(&world, key, "status.conditions", json!(vec![7; 1000]));
        set(&world, key, "metadata.managedFields", json!([{"time": LAST_SECOND}]));
    }
    let running = world.start();
    world.until("all others are ready", World::is_all_ready).await;
    until_reported(&world, "cluster/deep", "podTemplate").await;
    until_reported(&world, "backup/nightly", "keep").await;
    until_reported(&world, "acl/limits", "rules[0].actions[1]").await;
    until_reported(&world, "user/new", "clientIDs").await;
    world.until("the Deny applies", |it| topics(it, "new") == "valves fleet/%u/telemetry").await;
    let user = world.brokers.policy().get(&RecordKey::client("new")).cloned();
    assert!(matches!(user.as_deref(), Some(Record::Client(client)) if client.disabled));
    assert!(object(&world, "backup/nightly")["status"]["attempt"].is_null());
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_an_unreadable_cluster_does_not_stop_a_revocation() {
    let Some(clients) = api_server::clients().await else { return };
    let world = api_server::World::new(clients, "unreadable").await;
    let running = world.start_with_defaults().await;
    running.stop().await;

    let (clusters, users): (Api<MqttCluster>, Api<MqttUser>) = (world.api(), world.api());
    let params = PatchParams::default();
    let edit = async |spec| clusters.patch("fleet", &params, &Patch::Merge::<Value>(spec)).await;
    let rotation = json!({"spec": {"tls": {"authority": {"rotation": {"server": TOO_LARGE}}}}});
    let refusal = edit(rotation).await.unwrap_err().to_string();
    assert!(refusal.contains("less than or equal to 2147483647"), "{refusal}");
    // The server accepts both, and a typed client can't read its responses.
    let deep = edit(json!({"spec": {"brokerConfig": nested(200)}})).await;
    assert!(matches!(deep, Err(kube::Error::SerdeError(_))), "{deep:?}");
    let late = Patch::Merge(json!({"status": {"certificate": {"notAfter": LAST_SECOND}}}));
    let late = users.patch_status("pump-1", &params, &late).await;
    assert!(matches!(late, Err(kube::Error::SerdeError(_))), "{late:?}");
    world.api::<MqttAcl>().delete("pumps", &DeleteParams::default()).await.unwrap();

    let running = world.start();
    let role = RecordKey::role(&format!("k8s:{}:pumps", world.namespace));
    let is_done = async || {
        let events = world.list("events.k8s.io", "v1", "Event").await;
        let mut events = events.iter().filter(|it| it.data["reason"] == "Unreadable");
        events.any(|it| it.name_any().starts_with("fleet"))
            && world.brokers.policy().get(&role).is_none()
    };
    api_server::wait().until_async("it is reported and revoked", is_done).await.unwrap();
    edit(json!({"spec": {"brokerConfig": null}})).await.unwrap();
    world.until_ready().await;
    running.stop().await;
}
