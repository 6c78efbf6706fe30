//! Tests imported users, which have only hashes and reach restored brokers before the operator.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_policy::{Client, PasswordHash, Policy, Record, RecordSet};
use serde_json::json;

use super::world::World;

#[tokio::test]
async fn a_restarted_operator_keeps_a_restored_user_whose_secret_is_not_written_yet() {
    let world = World::quickstart();
    world
        .server
        .put(&world.cluster_path(), |cluster| cluster["spec"]["foundedFrom"] = json!("Backup"));
    let running = world.start();
    let awaits =
        |world: &World| World::reason(&world.cluster(), "MembersAligned") == "BackupAwaited";
    world.until("the backup is awaited", awaits).await;
    world.brokers.restore("fleet-0");
    world.until("everything is ready", World::is_all_ready).await;
    running.stop().await;
    world.apply_user("late", json!({"clusterRef": {"name": "fleet"}}));
    world.server.hold("PATCH /api/v1/namespaces/iot/secrets/late-mqtt");
    let pump = Record::Client(Client { username: "late".into(), ..Client::default() });
    world.brokers.set_policy(&RecordSet::from_records([pump.clone()]).unwrap());
    let running = world.start();
    let has_rules = |world: &World| Policy::from(world.brokers.policy()).counts().roles > 0;
    world.until("the rules are pushed", has_rules).await;
    assert!(world.brokers.policy().get(&pump.key()).is_some(), "its sessions would have ended");
    world.server.release_all();
    world.until("everything is ready", World::is_all_ready).await;
    running.stop().await;
}

#[tokio::test]
async fn a_provided_hash_is_enforced_and_stays_when_its_secret_is_corrupted() {
    let world = World::quickstart();
    let hash = PasswordHash::pbkdf2_sha512(b"old", &[1; 12], 101).unwrap();
    let give = |content: &str| {
        world.put_secret("hashes", json!({"old": STANDARD.encode(content)}));
    };
    give(hash.as_str());
    let password = json!({"hashSecretRef": {"name": "hashes", "key": "old"}});
    world.apply_user(
        "old",
        json!({"clusterRef": {"name": "fleet"}, "authentication": {"password": password}}),
    );
    let running = world.start();
    world.until("the user is ready", |world| World::is_ready(&world.user("old"))).await;
    assert!(world.secret("old-mqtt")["data"]["password"].is_null());
    let hash = PasswordHash::parse_any(&format!("$2b$04${}", ".".repeat(53))).unwrap();
    give(hash.as_str());
    let has_bcrypt = |world: &World| {
        Policy::from(world.brokers.policy()).client("old").unwrap().password.as_ref() == Some(&hash)
    };
    world.until("the brokers have the bcrypt hash", has_bcrypt).await;
    give("no hash");
    let says_why =
        |world: &World| World::message(&world.user("old"), "CredentialsIssued").contains("$7$");
    world.until("the user says why", says_why).await;
    assert_eq!(Policy::from(world.brokers.policy()).client("old").unwrap().password, Some(hash));
    running.stop().await;
}
