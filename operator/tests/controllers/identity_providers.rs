//! Tests identity providers, and records that other writers own.

use broker_policy::RecordKey;
use serde_json::{Value, json};

use super::world::World;

const COPIES: &str = "fleet-secret-copies";

fn add_source(world: &World, version: &str) {
    world.apply_cluster(json!({"version": version, "rollout": {"minimumStable": "0s"},
        "authentication": [{"name": "staff", "jwt": {"sharedSecretRef": {"name": "signing"}}}]}));
}

fn put_secret(world: &World, base64: &str) {
    world.put_secret("signing", json!({"secret": base64}));
}

fn has_copy(world: &World, base64: &str) -> bool {
    world.secret(COPIES)["data"].to_string().contains(base64)
}

fn is_configured(world: &World) -> bool {
    let config = world.server.object("/api/v1/namespaces/iot/configmaps/fleet-config");
    config.expect("a ConfigMap")["data"]["broker.toml"].to_string().contains("[[authentication]]")
}

#[tokio::test]
async fn a_provider_waits_for_its_secret_which_then_rotates_without_a_restart() {
    let (world, running) = World::ready().await;
    add_source(&world, "0.4.0");
    world.until_cluster_reason("Ready", "SecretMissing").await;
    assert!(world.cluster_message("Ready").contains(r#"the Secret "signing""#));
    assert!(!is_configured(&world) && world.deleted_pods().is_empty());

    put_secret(&world, "b25l");
    world.until("it is rolled out", World::is_all_ready).await;
    assert!(is_configured(&world) && has_copy(&world, "b25l"));
    put_secret(&world, "dHdv");
    world.until("the copy follows", |world| has_copy(world, "dHdv")).await;
    put_secret(&world, "");
    world.until_cluster_reason("Ready", "SecretIncomplete").await;
    assert!(is_configured(&world) && has_copy(&world, "dHdv"));
    assert_eq!(world.deleted_pods().len(), 3);

    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"paused": true}}));
    world.until_cluster_reason("Ready", "Paused").await;
    assert!(has_copy(&world, "dHdv"), "the old brokers still read it");
    world.apply_quickstart();
    let is_gone = |world: &World| {
        world.touch();
        world.secret(COPIES) == Value::Null
    };
    world.until("the copies are gone", is_gone).await;
    assert_eq!(world.deleted_pods().len(), 6);
    running.stop().await;
}

#[tokio::test]
async fn a_name_of_dynamic_security_blocks_only_its_own_object_until_it_is_free() {
    let (world, running) = World::ready().await;
    world.brokers.set_foreign(&[RecordKey::client("valve")]);
    world.apply_user("valve", json!({"clusterRef": {"name": "fleet"}}));
    let is_told = |world: &World| World::reason(&world.user("valve"), "Ready") == "OwnedByAnother";
    world.until("the user says so", is_told).await;
    world.edit_rule("elsewhere/#");
    world.until("the others go on", World::is_all_ready).await;
    assert!(world.is_enforced("elsewhere/#") && is_told(&world));

    world.brokers.set_foreign(&[]);
    world.until("the user has its name", |world| World::is_ready(&world.user("valve"))).await;
    running.stop().await;
}
