//! `spec.enrolment`: its CA, its copies and its port.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{CertificateStatus, EnrolmentCas};
use jiff::Timestamp;
use operator_pki::{CertificateFacts, EnrolmentCaSpec, ensure_crls, reconcile_enrolment_ca};
use serde_json::{Value, json};

use super::corporate_pki::Company;
use super::integrations::put_secret;
use super::world::World;

const CA: &str = "fleet-enrolment-ca";
const SERVICE: &str = "/api/v1/namespaces/iot/services/fleet-enrolment";

fn enrol(world: &World, version: &str, enrolment: Value) {
    let rollout = json!({"minimumStable": "0s"});
    world.apply_cluster(json!({"version": version, "rollout": rollout, "enrolment": enrolment}));
}

fn text(base64: &Value) -> String {
    let bytes = STANDARD.decode(base64.as_str().expect("an entry")).expect("base 64");
    String::from_utf8(bytes).expect("text")
}

/// The brokers' copy of an entry, by a part of its name.
fn copy(world: &World, part: &str) -> Option<String> {
    let secret = world.secret("fleet-secret-copies");
    let found = secret["data"].as_object()?.iter().find(|(name, _)| name.contains(part));
    found.map(|(_, value)| text(value))
}

fn is_configured(world: &World) -> bool {
    let config = world.server.object("/api/v1/namespaces/iot/configmaps/fleet-config");
    config.expect("a ConfigMap")["data"]["broker.toml"].to_string().contains("[enrolment]")
}

async fn until_said(world: &World, words: &str) {
    let says = |world: &World| world.cluster()["status"]["conditions"].to_string().contains(words);
    world.until(words, says).await;
}

#[tokio::test]
async fn the_operator_makes_a_ca_opens_the_port_and_passes_on_good_tokens() {
    let (world, running) = World::ready().await;
    enrol(&world, "0.4.0", json!({"tokensSecretRef": {"name": "tokens"}, "groups": ["devices"]}));
    until_said(&world, "SecretMissing").await;
    put_secret(&world, "tokens", &[("tokens", "0123456789abcdef name=*\n")]);
    world.until("it is rolled out", |world| world.is_all_ready() && is_configured(world)).await;
    let ca = world.secret(CA);
    assert_eq!(copy(&world, "tls.key"), Some(text(&ca["data"]["tls.key"])));
    let keeper = world.secret("fleet-ca")["metadata"]["uid"].to_string();
    assert!(ca["metadata"]["ownerReferences"].to_string().contains(&keeper), "{ca}");
    assert_eq!(world.server.object(SERVICE).expect("a Service")["spec"]["ports"][0]["port"], 8444);
    let walls =
        world.server.object("/apis/networking.k8s.io/v1/namespaces/iot/networkpolicies/fleet");
    assert_eq!(walls.expect("a policy")["spec"]["ingress"][0]["ports"][1]["port"], 8444);
    let server = text(&world.secret("fleet-server")["data"]["tls.crt"]);
    let names = CertificateFacts::from_pem(server.as_bytes()).unwrap().names;
    assert!(names.contains(&"fleet-enrolment.iot.svc".to_owned()), "{names:?}");

    put_secret(&world, "tokens", &[("tokens", "0123456789abcdef name=*\nshort")]);
    until_said(&world, "line 2: a token must have at least 16").await;
    assert_eq!(copy(&world, "tokens.tokens").unwrap(), "0123456789abcdef name=*\n");
    put_secret(&world, "tokens", &[("tokens", "")]);
    let is_empty = |world: &World| copy(world, "tokens.tokens").is_some_and(|it| it.is_empty());
    world.until("all tokens are withdrawn", is_empty).await;

    let key = world.damage(CA, "tls.key");
    until_said(&world, "fleet-enrolment-ca: the stored certificate authority can't be used").await;
    assert_eq!(copy(&world, "tls.key"), Some(text(&key)));
    world.restore(CA, "tls.key", &key);
    world.until("all is well again", World::is_all_ready).await;
    assert_eq!(world.deleted_pods().len(), 3);

    world.apply_quickstart();
    world.until_deleted(SERVICE).await;
    assert_eq!(world.secret(CA)["data"], ca["data"], "devices still hold its certificates");
    running.stop().await;
}

#[tokio::test]
async fn an_external_ca_is_trusted_without_its_issuers() {
    let (world, running) = World::ready().await;
    let [company, earlier] = [(); 2].map(|()| Company::new().0.secret_data());
    let pem = |entry: &str| std::str::from_utf8(&company[entry]).unwrap();
    let (chain, key) = ([pem("client.crt"), pem("root.crt")].concat(), pem("client.key"));
    let previous = String::from_utf8(earlier["client.crt"].clone()).unwrap();
    put_secret(
        &world,
        "mine",
        &[("tls.crt", &chain), ("tls.key", key), ("previous.crt", &previous)],
    );
    enrol(&world, "0.5.0", json!({"caSecretRef": {"name": "mine"}}));
    world.until("it is rolled out", |world| world.is_all_ready() && is_configured(world)).await;
    assert_eq!(copy(&world, "previous.crt"), Some([pem("client.crt"), &previous].concat()));
    assert_eq!(world.secret(CA), Value::Null);
    running.stop().await;
}

#[tokio::test]
async fn an_invalid_ca_or_crl_secret_replaces_no_copy() {
    let (world, running) = World::ready().await;
    let (company, other) = (Company::new(), Company::new().0.secret_data());
    let own = company.0.secret_data();
    let list =
        ensure_crls("", &company.0, |_| Vec::new(), Duration::from_hours(240), Timestamp::now());
    let (ca, list) = (&own["client.crt"][..], list.unwrap().pem.into_bytes());
    let no_ca = company.server("old.example", 0)["tls.crt"].clone();
    let no_ca = &no_ca[..String::from_utf8_lossy(&no_ca).rfind("-----BEGIN").unwrap()];
    let good: [(&str, &str, &[u8]); 5] = [
        ("mine", "tls.crt", ca),
        ("mine", "tls.key", &own["client.key"]),
        ("works", "ca.crt", ca),
        ("works", "ca.crl", &list),
        ("factory", "ca.crt", ca),
    ];
    let give = |name: &str, change: (&str, &[u8])| {
        let entries = good.iter().filter(|entry| entry.0 == name).map(|entry| (entry.1, entry.2));
        let entries = entries.chain([change]).map(|(key, value)| (key.to_owned(), value.to_vec()));
        world.give(name, &entries.collect());
    };
    let repair = |name: &str| give(name, ("note", b"good"));
    give("mine", ("tls.key", &other["client.key"]));
    ["works", "factory"].into_iter().for_each(repair);
    let source = json!({"caSecretRef": {"name": "works"}, "crlSecretRef": {"name": "works"}});
    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"},
        "enrolment": {"caSecretRef": {"name": "mine"}, "factoryCaSecretRef": {"name": "factory"}},
        "authentication": [{"name": "plant", "certificates": source}]}));
    world.until_cluster_says("Ready", "CertificateUnusable", "Secret mine: tls.key does not").await;
    assert!(!is_configured(&world));
    repair("mine");
    world.until("it is rolled out", |world| world.is_all_ready() && is_configured(world)).await;

    let copies = || world.secret("fleet-secret-copies")["data"].take();
    let (before, cut_behind) = (copies(), [ca, &ca[..300]].concat());
    let cases: [(&str, &str, &[u8], &str); 6] = [
        ("mine", "tls.crt", &other["client.crt"], "tls.key does not belong"),
        ("mine", "previous.crt", &cut_behind, "previous.crt is truncated"),
        ("works", "ca.crt", &ca[..300], "ca.crt is truncated"),
        ("works", "ca.crt", no_ca, "ca.crt no longer contains a CA"),
        ("works", "ca.crl", &list[..100], "ca.crl is truncated"),
        ("factory", "ca.crt", no_ca, "ca.crt no longer contains a CA"),
    ];
    for (name, key, content, says) in cases {
        give(name, (key, content));
        let says = format!("Secret {name}: {says}");
        world.until_cluster_says("CertificatesValid", "CertificateProblem", &says).await;
        assert_eq!(copies(), before, "{says}");
        repair(name);
        world.until("all is well again", World::is_all_ready).await;
    }
    give("works", ("ca.crt", &[ca, &other["client.crt"]].concat()));
    world.until("a good edit is copied", |_| copies() != before).await;
    running.stop().await;
}

#[test]
fn the_ca_is_renewed_with_its_key_and_its_name() {
    let year = |years: u64| Timestamp::UNIX_EPOCH + Duration::from_hours(years * 365 * 24);
    let desired = EnrolmentCaSpec { cluster_name: "fleet", ..EnrolmentCaSpec::default() };
    let made = reconcile_enrolment_ca(None, &desired, year(60)).unwrap().authority.secret_data();
    let at = |years| {
        reconcile_enrolment_ca(Some(&made), &desired, year(years)).unwrap().authority.secret_data()
    };
    assert_eq!(at(72), made);
    let renewed = at(74);
    let [old, new] =
        [&made, &renewed].map(|ca| CertificateFacts::from_pem(&ca["tls.crt"]).unwrap());
    assert_eq!((&renewed["tls.key"], &new.common_name), (&made["tls.key"], &old.common_name));
    assert_eq!(new.not_after, year(94));
}

/// The fingerprints of the certificates in the brokers' copy of an entry.
fn fingerprints(world: &World, part: &str) -> Vec<String> {
    let pem = copy(world, part).unwrap_or_default();
    let all = pem.split_inclusive("-----END CERTIFICATE-----\n");
    all.map(|one| CertificateFacts::from_pem(one.as_bytes()).expect("PEM").fingerprint).collect()
}

/// Reloads these brokers' copies until the rotation reports this phase and message.
async fn until_phase(world: &World, phase: &str, loading: &[u16], says: &str) -> Value {
    let status = |world: &World| world.cluster()["status"]["authority"].take();
    let is_reached = |world: &World| {
        let issuing = fingerprints(world, "tls.crt").remove(0);
        let enrolment =
            Some(EnrolmentCas { issuing, trusted: fingerprints(world, "previous.crt") });
        let loaded = CertificateStatus { enrolment, ..CertificateStatus::default() };
        for ordinal in loading {
            world.brokers.set_certificates(&format!("fleet-{ordinal}"), loaded.clone());
        }
        world.touch();
        let status = status(world);
        status["phase"] == phase && status["message"].as_str().unwrap_or_default().starts_with(says)
    };
    world.until(says, is_reached).await;
    status(world)
}

#[tokio::test]
async fn a_new_ca_enrols_once_all_brokers_trust_it_and_the_old_one_outlasts_its_certificates() {
    let ((world, running), began) = (World::ready().await, Timestamp::now());
    enrol(&world, "0.4.0", json!({"lifetime": "8760h"}));
    world.until("it is rolled out", |world| world.is_all_ready() && is_configured(world)).await;
    let old = fingerprints(&world, "tls.crt");
    enrol(&world, "0.4.0", json!({"lifetime": "24h"}));
    world.set_spec("tls", json!({"authority": {"rotation": {"enrolment": 1}}}));
    until_phase(&world, "Trusting", &[0, 1], "fleet-2 reports no enrolment CA").await;
    assert_eq!(
        (fingerprints(&world, "tls.crt"), fingerprints(&world, "previous.crt").len()),
        (old.clone(), 2)
    );

    running.kill().await;
    let running = world.start();
    let has_switched = |world: &World| fingerprints(world, "tls.crt") != old;
    until_phase(&world, "Issuing", &[2], "fleet-0 does not enrol with the new CA").await;
    assert!(has_switched(&world) && fingerprints(&world, "previous.crt").contains(&old[0]));
    let status = until_phase(&world, "Retiring", &[0, 1, 2], "old CAs remain trusted").await;
    let until: Timestamp = status["certificates"][6]["until"].as_str().unwrap().parse().unwrap();
    assert!(until > began + Duration::from_hours(8760), "it issued for a year: {until}");

    world.ahead.store(8762 * 3600, std::sync::atomic::Ordering::SeqCst);
    until_phase(&world, "Stable", &[0, 1, 2], "").await;
    assert_eq!(fingerprints(&world, "previous.crt"), fingerprints(&world, "tls.crt"));
    assert_eq!(world.secret(CA)["data"].as_object().unwrap().len(), 3);
    running.stop().await;
}
