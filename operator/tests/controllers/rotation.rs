//! Tests CA rotations with an operator that is killed midway through each phase.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{CertificateStatus, ServedCertificate};
use broker_policy::Digest;
use operator_core::backup::{Identities, IdentityImport};
use operator_pki::{AuthorityRequest, CertificateFacts, SecretData, ensure_authority};
use serde_json::{Value, json};

use super::corporate_pki::encoded;
use super::world::{Running, World};

const SECRETS: &str = "/api/v1/namespaces/iot/secrets";

fn count(world: &World, secret: &str, name: &str) -> usize {
    world.secret_text(secret, name).matches("BEGIN CERTIFICATE").count()
}

fn config(world: &World) -> Value {
    world.config_map("fleet-config")
}

/// Makes these brokers load their current files.
pub(super) fn load(world: &World, ordinals: &[u16]) {
    let digest = |pem: &str| Some(Digest::of(pem.as_bytes()).to_string());
    let served = |secret: &str| {
        let facts =
            CertificateFacts::from_pem(world.secret_text(secret, "tls.crt").as_bytes()).ok()?;
        let not_after = facts.not_after.as_second();
        Some(ServedCertificate { fingerprint: facts.fingerprint, not_after })
    };
    let config = config(world);
    for ordinal in ordinals {
        let peer = format!("fleet-peer-{ordinal}");
        let status = CertificateStatus {
            server: served("fleet-server"),
            peer: served(&peer),
            client_trust_digest: config["client-ca.crt"].as_str().and_then(digest),
            admin_trust_digest: config["admin-ca.crt"].as_str().and_then(digest),
            peer_trust_digest: digest(&world.secret_text(&peer, "ca.crt")),
            ..CertificateStatus::default()
        };
        world.brokers.set_certificates(&format!("fleet-{ordinal}"), status);
    }
}

fn status(world: &World) -> Value {
    world.cluster()["status"]["authority"].clone()
}

pub(super) fn ids(world: &World, state: &str) -> Vec<Value> {
    let all = status(world)["certificates"].as_array().cloned().unwrap_or_default();
    all.iter().filter(|ca| ca["state"] == state).map(|ca| ca["id"].clone()).collect()
}

fn set_authority(world: &World, authority: Value) {
    world.set_spec("tls", json!({"authority": authority}));
}

/// Reloads these brokers' files until the rotation is in this phase, waiting for the others.
pub(super) async fn until_phase(world: &World, phase: &str, loading: &[u16]) {
    let others = (0..3).filter(|at| !loading.contains(at)).map(|at| json!(format!("fleet-{at}")));
    let others: Vec<Value> = others.collect();
    let is_reached = |world: &World| {
        load(world, loading);
        let status = status(world);
        status["phase"] == phase
            && status["waitingFor"].as_array().cloned().unwrap_or_default() == others
    };
    world.until(phase, is_reached).await;
}

/// Waits until the metric of a waiting rotation has this value.
async fn until_waiting(world: &World, running: &Running, value: u8) {
    let labels = r#"{mqtt_cluster="fleet",mqtt_namespace="iot"}"#;
    let line = format!("mqtt_operator_rotation_waiting{labels} {value}");
    world.until(&line, |_| running.metrics.encode_text().expect("metrics").contains(&line)).await;
}

/// Kills the operator when `cause` has made it write the first broker's Secret and not the second's.
async fn kill_half_way(world: &World, running: Running, cause: impl Fn(&World)) -> Running {
    let data = |world: &World| world.secret("fleet-peer-0")["data"].clone();
    let before = data(world);
    world.server.hold(&format!("PATCH {SECRETS}/fleet-peer-1"));
    let is_half_way = |world: &World| {
        cause(world);
        data(world) != before
    };
    world.until("the first broker's Secret is written", is_half_way).await;
    running.kill().await;
    world.server.release_all();
    world.start()
}

fn company() -> SecretData {
    let wanted = AuthorityRequest { cluster_name: "plant".into() };
    let company = ensure_authority(None, &wanted, jiff::Timestamp::now()).expect("an authority");
    company.value().secret_data()
}

/// Puts the company's root into the Secret `plant` as the one CA, with this entry as its key.
fn give(world: &World, company: &SecretData, key: &str) {
    let [root, key] = ["root.crt", key].map(|name| encoded(&company[name]));
    world.put_secret("plant", json!({"tls.crt": root, "tls.key": key, "ca.crt": root}));
}

/// The quickstart under the corporate CA.
pub(super) fn below(company: &SecretData) -> World {
    let world = World::new();
    give(&world, company, "root.key");
    world.apply_quickstart();
    set_authority(&world, json!({"secretName": "plant"}));
    world
}

async fn ready() -> (World, Running) {
    let (world, running) = World::ready().await;
    load(&world, &[0, 1, 2]);
    (world, running)
}

#[tokio::test]
async fn a_rotation_of_the_root_outlives_a_kill_in_each_phase() {
    let (world, running) = ready().await;
    assert!(status(&world)["phase"] == "Stable" && config(&world)["authority.json"].is_null());
    let old_root = world.secret_text("fleet-ca-bundle", "ca.crt");
    let [server, user] =
        ["fleet-server", "pump-2-mqtt"].map(|name| world.secret_text(name, "tls.crt"));

    let raise = |world: &World| set_authority(world, json!({"rotation": {"root": 1}}));
    let running = kill_half_way(&world, running, raise).await;
    let next_root = world.secret_text("fleet-ca", "next.root.crt");
    until_phase(&world, "Trusting", &[0, 1]).await;
    assert_eq!(status(&world)["message"], "fleet-2 has not loaded the CA bundles yet");
    until_waiting(&world, &running, 1).await;
    assert_eq!(world.secret_text("fleet-server", "tls.crt"), server, "nothing is issued yet");
    let pod = world.server.object("/api/v1/namespaces/iot/pods/fleet-2").expect("the pod");
    assert!(pod["metadata"]["annotations"]["mqtt.dunlin.io/certificates-refreshed"].is_string());
    let both = format!("{old_root}{next_root}");
    for secret in ["fleet-ca-bundle", "fleet-admin", "pump-1-mqtt", "pump-2-mqtt"] {
        world.until("it has both roots", |world| world.secret_text(secret, "ca.crt") == both).await;
    }

    load(&world, &[2]);
    let running = kill_half_way(&world, running, |_| {}).await;
    until_phase(&world, "Issuing", &[0, 2]).await;
    until_waiting(&world, &running, 1).await;
    assert_eq!(world.secret_text("fleet-ca", "root.crt"), next_root);
    assert_eq!(count(&world, "fleet-peer-0", "ca.crt"), 2, "fleet-1 still shows an old leaf");
    world
        .until("the user has a new one", |w| w.secret_text("pump-2-mqtt", "tls.crt") != user)
        .await;

    let running = kill_half_way(&world, running, |world| load(world, &[1])).await;
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    until_waiting(&world, &running, 0).await;
    assert_eq!(count(&world, "fleet-peer-2", "ca.crt"), 1);
    assert_eq!(world.secret_text("fleet-ca-bundle", "ca.crt"), both);

    running.kill().await;
    let old = ids(&world, "Retiring").remove(0);
    set_authority(&world, json!({"rotation": {"root": 1, "retire": [old]}}));
    let running = world.start();
    until_phase(&world, "Stable", &[0, 1, 2]).await;
    assert_eq!(world.secret_text("fleet-ca-bundle", "ca.crt"), next_root);
    assert_eq!(world.secret("fleet-ca")["data"].as_object().expect("data").len(), 11);
    for reason in ["RotationStarted", "RotationSwitched", "RotationServed", "AuthorityRetired"] {
        assert!(world.has_event(&format!("Normal {reason}")), "{:#?}", world.cluster_events());
    }
    world.until("everything is ready", World::is_all_ready).await;
    assert!(world.deleted_pods().is_empty());
    running.stop().await;
}

#[tokio::test]
async fn an_authority_that_is_damaged_in_mid_rotation_leaves_the_bundles_as_they_are() {
    let (world, running) = ready().await;
    set_authority(&world, json!({"rotation": {"client": 1, "peer": 1}}));
    until_phase(&world, "Trusting", &[0]).await;
    running.kill().await;
    let (before, key) = (config(&world), world.damage("fleet-ca", "next.peer.key"));
    load(&world, &[0, 1, 2]);
    let running = world.start();
    let is_told = |w: &World| w.cluster_message("CertificatesValid").contains("next.peer.key");
    world.until("it is told", is_told).await;
    assert_eq!(config(&world), before);
    assert_eq!(count(&world, "fleet-peer-1", "ca.crt"), 2);
    world.restore("fleet-ca", "next.peer.key", &key);
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_cluster_moves_to_an_external_ca_once_its_secret_is_complete_and_devices_have_the_root() {
    let (world, running) = ready().await;
    let company = company();
    let (own, server) = (world.secret("fleet-ca")["data"].clone(), world.secret("fleet-server"));
    give(&world, &company, "peer.key");
    set_authority(&world, json!({"secretName": "plant"}));
    let is_told = |world: &World| {
        let message = world.cluster_message("CertificatesValid");
        message.contains("Secret plant") && message.contains("tls.key")
    };
    world.until("the key is refused", is_told).await;

    give(&world, &company, "root.key");
    until_phase(&world, "Trusting", &[0, 1, 2]).await;
    assert_eq!(world.secret("fleet-server")["data"]["tls.crt"], server["data"]["tls.crt"]);
    let next = ids(&world, "Next").remove(0);
    set_authority(&world, json!({"secretName": "plant", "rotation": {"trustedRoot": next}}));
    until_phase(&world, "Retiring", &[0, 1, 2]).await;
    assert_eq!(world.secret_text("fleet-ca-in-force", "root.crt").as_bytes(), company["root.crt"]);
    assert!(world.secret("fleet-ca-in-force")["data"]["root.key"].is_null());
    assert_eq!(world.secret("fleet-ca")["data"], own);

    set_authority(&world, json!({}));
    until_phase(&world, "Trusting", &[0, 1, 2]).await;
    world.until("one Secret is left", |world| world.secret("fleet-ca-in-force").is_null()).await;
    assert_eq!(world.secret("fleet-ca")["data"]["next.root.key"], own["root.key"]);
    running.stop().await;
}

#[tokio::test]
async fn the_intermediates_below_an_external_ca_are_retained_with_the_volumes() {
    let world = below(&company());
    let running = world.start_until_ready().await;
    let owners = |world: &World| {
        world.secret("fleet-ca-in-force")["metadata"]["ownerReferences"].as_array().map(Vec::len)
    };
    world.until("the volumes own it too", |world| owners(world) == Some(4)).await;
    running.stop().await;
    let (spec, client) = (world.cluster()["spec"].take(), config(&world)["client-ca.crt"].take());
    world.delete(&world.cluster_path());
    world.apply_cluster(spec);
    let running = world.start();
    world.until("everything is ready again", World::is_all_ready).await;
    assert_eq!(config(&world)["client-ca.crt"], client);
    running.stop().await;
}

#[tokio::test]
async fn a_restore_below_the_same_external_ca_uses_the_archived_intermediates() {
    let company = company();
    let source = below(&company);
    let running = source.start();
    source.until("everything is ready", World::is_all_ready).await;
    running.stop().await;
    let name = "fleet-ca-in-force";
    let names = source.secret(name)["data"].as_object().cloned().expect("data");
    let archived = names.keys().map(|it| (it.clone(), source.secret_text(name, it).into_bytes()));
    let identities =
        Identities::collect("iot/fleet".into(), "01K", archived.collect(), std::iter::empty());
    let handover =
        IdentityImport { source: None, archive: "a".into(), identities, restored_at: None };
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    serde_json::to_writer(&mut packed, &handover).expect("JSON");
    let packed = STANDARD.encode(packed.finish().expect("gzip"));

    let world = below(&company);
    world.set_spec("foundedFrom", json!("Backup"));
    let running = world.start();
    world.until("it has intermediates of its own", |world| !config(world).is_null()).await;
    let own = world.secret(name)["metadata"].take();
    world.server.put(&format!("{SECRETS}/fleet.restored-0"), |secret| {
        (secret["apiVersion"], secret["kind"]) = (json!("v1"), json!("Secret"));
        secret["metadata"]["labels"] = own["labels"].clone();
        secret["metadata"]["ownerReferences"] = own["ownerReferences"].clone();
        secret["data"] = json!({"part": packed});
    });
    let is_taken =
        |world: &World| config(world)["client-ca.crt"] == config(&source)["client-ca.crt"];
    world.until("brokers trust the archived devices", is_taken).await;
    world.brokers.restore("fleet-0");
    world.until("everything is ready", World::is_all_ready).await;
    assert!(is_taken(&world) && status(&world)["phase"] == "Stable");
    running.stop().await;
}

#[tokio::test]
async fn an_edit_is_ready_only_when_every_broker_serves_its_certificate() {
    let (world, _running) = ready().await;
    let before = world.secret_text("fleet-server", "tls.crt");
    world.set_spec("tls", json!({"subjectAltNames": ["mqtt.example.com"]}));
    world
        .until("a new certificate", |it| it.secret_text("fleet-server", "tls.crt") != before)
        .await;
    load(&world, &[0, 1]);
    let says = |world: &World, text: &str| world.cluster_message("Ready") == text;
    let waiting = "the new server certificate is not served yet by fleet-2";
    world.until(waiting, |it| says(it, waiting)).await;
    load(&world, &[2]);
    world.until("Ready", |it| says(it, "all 3 brokers are serving")).await;
}
