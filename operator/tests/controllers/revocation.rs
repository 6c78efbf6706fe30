//! Revoked certificates: of the spec, of deleted users, their replacements, and the published CRL.

use broker_revocation::{Reason, Revocation, Serial};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use serde_json::{Value, json};
use test_servers::secret_value;

use super::rotation::{load, until_phase};
use super::world::{Running, World};

const SERIAL: &str = "4F:0A:1C:77:D2:03:9E:B5";

async fn ready(revocation: Value) -> (World, Running) {
    let world = World::quickstart();
    declare(&world, revocation);
    let running = world.start_until_ready().await;
    (world, running)
}

/// A cluster that revokes a deleted user's certificates at once.
async fn ready_without_orphans() -> (World, Running) {
    let world = World::quickstart();
    world.set_spec("brokerConfig", json!({"limits": {"orphan_retention_seconds": 0}}));
    let running = world.start_until_ready().await;
    (world, running)
}

fn declare(world: &World, revocation: Value) {
    world.set_spec("tls", json!({"revocation": revocation}));
}

/// The certificate in the Secret of `pump-2`.
fn certificate(world: &World) -> Revocation {
    let der = CertificateDer::from_pem_slice(
        &secret_value(&world.secret("pump-2-mqtt"), "tls.crt").expect("tls.crt"),
    )
    .expect("PEM");
    Revocation::of_certificate(&der, Reason::KeyCompromise).expect("a certificate")
}

fn crl(world: &World) -> String {
    world.config_map("fleet-crl")["crl.pem"].as_str().unwrap_or_default().to_owned()
}

fn lists(pem: &str, serial: &Serial) -> bool {
    let der = CertificateRevocationListDer::from_pem_slice(pem.as_bytes());
    let serial = serial.as_bytes();
    der.is_ok_and(|der| der.windows(serial.len()).any(|bytes| bytes == serial))
}

#[tokio::test]
async fn a_revoked_serial_in_the_spec_replaces_the_users_key_and_is_lifted_when_removed() {
    let (world, running) = ready(json!({})).await;
    let (old, key) = (
        certificate(&world),
        secret_value(&world.secret("pump-2-mqtt"), "tls.key").expect("tls.key"),
    );
    let serial = old.serial.to_string().to_uppercase();
    declare(&world, json!({"certificates": [{"serialNumber": serial, "reason": "KeyCompromise"}]}));
    world.until("the user has another certificate", |world| certificate(world) != old).await;
    assert!(world.brokers.revoked().covers(&old));
    assert_ne!(secret_value(&world.secret("pump-2-mqtt"), "tls.key").expect("tls.key"), key);
    assert!(!world.brokers.revoked().covers(&certificate(&world)));
    declare(&world, json!({}));
    world.until("the list is empty", |world| world.brokers.revoked().entries().count() == 0).await;
    running.stop().await;
}

#[tokio::test]
async fn a_restarted_operator_lifts_no_revocation_and_replaces_keys_revoked_meanwhile() {
    let spec = json!({"certificates": [{"serialNumber": SERIAL}], "crl": {}});
    let (world, running) = ready(spec).await;
    let declared: Serial = SERIAL.parse().unwrap();
    world.until("the CRL has it", |world| lists(&crl(world), &declared)).await;
    running.stop().await;
    let (old, changes) = (certificate(&world), world.brokers.changes().len());
    assert!(world.brokers.revoke_by_hand(std::slice::from_ref(&old)));
    let running = world.start();
    world.until("the user has another certificate", |world| certificate(world) != old).await;
    world.until("the CRL has that too", |world| lists(&crl(world), &old.serial)).await;
    assert!(lists(&crl(&world), &declared));
    let later = world.brokers.changes().split_off(changes);
    assert!(later.iter().all(|change| change.ends_with(" -0")), "{later:?}");
    running.stop().await;
}

#[tokio::test]
async fn without_orphans_a_deleted_user_stays_until_all_its_certificates_are_listed() {
    let (world, running) = ready_without_orphans().await;
    let first = certificate(&world);
    world.server.put(&world.user_path("pump-2"), |user| {
        user["spec"]["authentication"]["x509"]["lifetime"] = json!("48h");
    });
    world.until("it is renewed", |world| certificate(world) != first).await;
    world.until("everything is ready", World::is_all_ready).await;
    let second = certificate(&world);
    let is_held = |world: &World, name: &str| {
        world.user(name)["metadata"]["finalizers"].as_array().is_some_and(|all| !all.is_empty())
    };
    world.brokers.fail_revocations(true);
    world.delete(&world.user_path("pump-2"));
    world.delete(&world.user_path("pump-1"));
    world.until("the user with a password goes", |world| !is_held(world, "pump-1")).await;
    assert!(is_held(&world, "pump-2"));
    world.brokers.fail_revocations(false);
    world.until("the other one goes", |world| !is_held(world, "pump-2")).await;
    let list = world.brokers.revoked();
    assert!(list.covers(&first) && list.covers(&second));
    assert!(list.entries().all(|entry| entry.reason == Reason::CessationOfOperation));
    running.stop().await;
}

#[tokio::test]
async fn a_suspended_user_is_on_the_crl_until_it_is_resumed_and_keeps_its_certificate() {
    let (world, running) = ready(json!({"crl": {}})).await;
    let held = certificate(&world);
    for is_suspended in [false, true, false] {
        world.server.put(&world.user_path("pump-2"), |user| {
            user["spec"]["suspended"] = json!(is_suspended);
        });
        let follows = |world: &World| {
            let pem = crl(world);
            !pem.is_empty() && lists(&pem, &held.serial) == is_suspended
        };
        world.until("the CRL follows", follows).await;
    }
    assert_eq!(certificate(&world), held);
    world.delete(&world.user_path("pump-2"));
    world.until("an orphan is on hold too", |world| lists(&crl(world), &held.serial)).await;
    assert!(world.brokers.revoked().is_empty());
    declare(&world, json!({}));
    world.until("the CRL is gone", |world| world.config_map("fleet-crl").is_null()).await;
    running.stop().await;
}

#[tokio::test]
async fn a_retiring_intermediate_has_its_own_crl() {
    let (world, running) = ready(json!({"crl": {}})).await;
    let old = certificate(&world);
    assert!(world.brokers.revoke_by_hand(std::slice::from_ref(&old)));
    load(&world, &[0, 1, 2]);
    world.server.put(&world.cluster_path(), |cluster| {
        cluster["spec"]["tls"]["authority"] = json!({"rotation": {"client": 1}});
    });
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    let is_on_the_second_only = |world: &World| {
        let pem = crl(world);
        let blocks = pem.trim().split_inclusive("-----END X509 CRL-----");
        blocks.map(|block| lists(block, &old.serial)).eq([false, true])
    };
    world.until("the old intermediate lists it", is_on_the_second_only).await;
    running.stop().await;
}

#[tokio::test]
async fn a_crl_above_the_size_of_a_config_map_comes_in_parts() {
    let world = World::new();
    let serial =
        |n: u32| Serial::from_bytes(&[&[0x41; 60][..], &n.to_be_bytes()].concat()).unwrap();
    let all: Vec<_> =
        (0..9_000).map(|n| Revocation::of_serial(serial(n), Reason::KeyCompromise)).collect();
    assert!(world.brokers.revoke_by_hand(&all));
    world.apply_quickstart();
    declare(&world, json!({"crl": {}}));
    let running = world.start();
    world.until("the last part is there", |world| !world.config_map("fleet-crl-1").is_null()).await;
    let parts = [("fleet-crl", "crl.pem.000"), ("fleet-crl-1", "crl.pem.001")];
    let whole = parts.map(|(name, key)| world.config_map(name)[key].as_str().unwrap().to_owned());
    assert!(crl(&world).is_empty() && whole.iter().all(|part| part.len() < 1 << 20));
    assert!(lists(&whole.concat(), &serial(0)) && lists(&whole.concat(), &serial(8_999)));
    running.stop().await;
}

#[tokio::test]
async fn the_entry_of_a_certificate_that_has_long_expired_is_removed() {
    let world = World::new();
    let undated = Revocation::of_serial(SERIAL.parse().unwrap(), Reason::Unspecified);
    let serial = "1122334455667788".parse().unwrap();
    let expired = Revocation { serial, expires_at: Some(1), ..undated.clone() };
    assert!(world.brokers.revoke_by_hand(&[undated.clone(), expired.clone()]));
    assert!(world.brokers.revoked().covers(&expired));
    world.apply_quickstart();
    let running = world.start();
    world.until("it is gone", |world| !world.brokers.revoked().covers(&expired)).await;
    assert!(world.brokers.revoked().covers(&undated));
    running.stop().await;
}

#[tokio::test]
async fn a_short_serial_number_is_not_reported_as_enforced() {
    let (world, running) = ready(json!({})).await;
    let says = |part: &'static str| {
        move |world: &World| world.cluster_message("PolicyInSync").contains(part)
    };

    let short = json!({"serialNumber": "0000000000000001"});
    declare(&world, json!({"certificates": [{"serialNumber": SERIAL}, short]}));
    world.until("the entry is named", says("certificates[1].serialNumber")).await;
    world.until("the other holds", |world| world.brokers.revoked().entries().count() == 1).await;
    running.stop().await;
}

#[tokio::test]
async fn brokers_that_lost_the_revocation_list_get_it_back_except_for_deleted_users() {
    let (world, running) = ready_without_orphans().await;
    let deleted = certificate(&world);
    world.delete(&world.user_path("pump-2"));
    world
        .until("the user goes", |world| world.user("pump-2")["metadata"]["finalizers"][0].is_null())
        .await;
    assert!(world.brokers.revoked().covers(&deleted));
    running.stop().await;
    let serial = |n: u32| Serial::from_bytes(&[[0x41; 4], n.to_be_bytes()].concat()).unwrap();
    let reason = Reason::CessationOfOperation;
    let by_hand: Vec<_> = (0..8_001).map(|n| Revocation::of_serial(serial(n), reason)).collect();
    assert!(world.brokers.revoke_by_hand(&by_hand));
    let running = world.start();
    let second = "/api/v1/namespaces/iot/secrets/fleet.revoked-1";
    world.until("the copy has two parts", |world| world.server.object(second).is_some()).await;
    running.stop().await;

    world.brokers.forget_revocations();
    let running = world.start();
    let is_back = |world: &World| world.brokers.revoked().entries().count() >= by_hand.len();
    world.until("the list is back", is_back).await;
    let list = world.brokers.revoked();
    assert!(by_hand.iter().all(|entry| list.covers(entry)) && !list.covers(&deleted));
    running.stop().await;
}
