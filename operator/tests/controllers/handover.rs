//! The credentials of an archive that need several Secrets.

use operator_api::MqttUser;
use operator_core::backup::{Identities, IdentityImport};
use operator_pki::SecretData;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::json;

use super::corporate_pki::{decoded, encoded};
use super::world::World;

const SECRETS: &str = "/api/v1/namespaces/iot/secrets";

fn data(world: &World, name: &str) -> SecretData {
    let secret = world.secret(name);
    let entries = secret["data"].as_object().into_iter().flatten();
    entries.map(|(key, value)| (key.clone(), decoded(value))).collect()
}

/// The packed handover of a cluster's CA, and of three users with the password of its `pump-1`.
fn large_handover(source: &World) -> Vec<u8> {
    let users = ["pump-1", "valve", "window"].map(|name| {
        let spec = serde_json::from_value(json!({"clusterRef": {"name": "fleet"}}));
        MqttUser::new(name, spec.expect("a spec"))
    });
    let secrets = users.iter().map(|user| {
        let (mut secret, mut padding) = (data(source, "pump-1-mqtt"), vec![0; 400_000]);
        SystemRandom::new().fill(&mut padding).expect("random bytes");
        secret.insert("padding".into(), padding);
        (user, secret)
    });
    let identities =
        Identities::collect("iot/fleet".into(), "01K", data(source, "fleet-ca"), secrets);
    let handover =
        IdentityImport { source: None, archive: "a".into(), identities, restored_at: None };
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut packed, &serde_json::to_vec(&handover).expect("JSON"))
        .expect("gzip");
    packed.finish().expect("gzip")
}

#[tokio::test]
async fn an_operator_that_is_killed_while_it_records_a_large_handover_loses_no_user() {
    let (source, running) = World::ready().await;
    running.stop().await;
    let password = |world: &World, name: &str| data(world, name).remove("password");
    let archived = password(&source, "pump-1-mqtt");

    let world = World::quickstart();
    world.set_spec("foundedFrom", json!("Backup"));
    let running = world.start();
    world.until("it has a CA of its own", |world| !data(world, "fleet-ca").is_empty()).await;
    let (own, packed) = (world.secret("fleet-ca")["metadata"].take(), large_handover(&source));
    let owner = json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster",
        "name": "fleet", "uid": world.cluster()["metadata"]["uid"], "controller": true});
    for (number, part) in packed.chunks(768 << 10).enumerate().rev() {
        world.server.put(&format!("{SECRETS}/fleet.restored-{number}"), |secret| {
            (secret["apiVersion"], secret["kind"]) = (json!("v1"), json!("Secret"));
            secret["metadata"]["labels"] = own["labels"].clone();
            secret["metadata"]["ownerReferences"] = json!([owner]);
            secret["data"] = json!({"part": encoded(part)});
        });
    }
    world
        .until("a user has its password", |world| password(world, "pump-1-mqtt") == archived)
        .await;
    // The operator stops before its last write.
    world.server.refuse(&format!("PATCH {SECRETS}/fleet.restored-0"));
    world.brokers.restore("fleet-0");
    world.until("the write is reached", |world| !world.server.refusals().is_empty()).await;
    running.stop().await;

    world.server.allow_all();
    world.apply_user("valve", json!({"clusterRef": {"name": "fleet"}}));
    let running = world.start();
    world.until("the late user is ready", |world| World::is_ready(&world.user("valve"))).await;
    assert_eq!(password(&world, "valve-mqtt"), archived);
    let is_recorded = |world: &World| world.cluster_events().concat().contains("users (window)");
    world.until("only the third user is missing", is_recorded).await;
    running.stop().await;

    // A user that has claimed its password does not get it twice.
    world.delete(&format!("{SECRETS}/valve-mqtt"));
    let running = world.start();
    let is_new =
        |world: &World| password(world, "valve-mqtt").is_some_and(|new| Some(new) != archived);
    world.until("it has a new password", is_new).await;
    running.stop().await;
}
