//! How long the old root and client CA stay after a rotation.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::device_keys::apply_valve;
use super::rotation::until_phase;
use super::world::World;

const HOUR: Duration = Duration::from_hours(1);
const YEAR: Duration = Duration::from_hours(8760);

fn time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}

fn end_of_valve(world: &World) -> Option<Timestamp> {
    time(&world.user("valve")["status"]["certificate"]["notAfter"])
}

/// Rotates the root. Returns the removal times of the old root and the old client CA.
async fn rotate(world: &World) -> [Timestamp; 2] {
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1}}}));
    until_phase(world, "Retiring", &[0, 1, 2]).await;
    let all = world.cluster()["status"]["authority"]["certificates"].take();
    ["root-", "client-"].map(|role| {
        let is_it = |ca: &&Value| {
            ca["state"] == "Retiring" && ca["id"].as_str().is_some_and(|id| id.starts_with(role))
        };
        time(&all.as_array().expect("CAs").iter().find(is_it).expect(role)["until"]).expect(role)
    })
}

#[tokio::test]
async fn old_cas_stay_for_the_longest_lifetime_of_a_user_whose_certificates_are_unknown() {
    let ((world, running), began) = (World::ready().await, Timestamp::now());
    apply_valve(&world, &json!({"lifetime": "8760h", "csrSecretRef": {"name": "absent"}}));
    let lacks =
        |world: &World| World::reason(&world.user("valve"), "Ready") == "CredentialsMissing";
    world.until("it has no certificate", lacks).await;
    for until in rotate(&world).await {
        assert!(began + YEAR < until && until <= Timestamp::now() + YEAR + HOUR, "{until}");
    }
    running.stop().await;
}

#[tokio::test]
async fn old_cas_outlast_a_certificate_from_before_its_lifetime_was_lowered() {
    let (world, running) = World::ready().await;
    apply_valve(&world, &json!({"lifetime": "8760h"}));
    world.until("it has a certificate", |world| end_of_valve(world).is_some()).await;
    let end = end_of_valve(&world).expect("an end");
    apply_valve(&world, &json!({"lifetime": "48h"}));
    let is_short = |world: &World| end_of_valve(world).is_some_and(|short| short < end);
    world.until("it has a short one", is_short).await;
    running.stop().await;

    // As after many renewals: the list is full, and the long certificate is its oldest.
    world.server.put("/api/v1/namespaces/iot/secrets/valve-mqtt", |secret| {
        let entry = &mut secret["data"]["earlierCertificates"];
        let listed = STANDARD.decode(entry.as_str().expect("a list")).expect("base64");
        let long = serde_json::from_slice::<Value>(&listed).expect("JSON")[0].take();
        let expires_at = (Timestamp::now() + HOUR).as_second();
        let short = |number: u8| {
            json!({"serial": format!("10{number}"), "issuer": long["issuer"], "expires_at": expires_at})
        };
        let all: Value = (10..41).map(short).chain([long.clone()]).collect();
        *entry = json!(STANDARD.encode(all.to_string()));
    });
    let running = world.start();
    assert_eq!(rotate(&world).await, [end + HOUR; 2]);
    running.stop().await;
}
