//! Users with `csrSecretRef` or `issuerRef`.

use broker_policy::{Digest, Record, RecordKey};
use operator_pki::{DeviceRequest, SecretData, public_key_of};
use serde_json::{Value, json};

use super::corporate_pki::{CERT_MANAGER, Company, condition, decoded, encoded, signing_request};
use super::world::{Running, World};

pub(super) fn apply_valve(world: &World, x509: &Value) {
    let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": {"x509": x509}});
    world.apply_user("valve", spec);
}

fn give_request(world: &World, request: &[u8]) {
    world.give("request", &SecretData::from([("tls.csr".into(), request.to_vec())]));
}

fn entry(world: &World, name: &str) -> Vec<u8> {
    decoded(&world.secret("valve-mqtt")["data"][name])
}

fn key_of(request: &[u8]) -> Vec<u8> {
    DeviceRequest::read(request).expect("a request").public_key().to_vec()
}

fn pinned(world: &World) -> Option<Digest> {
    let record = world.brokers.policy().get(&RecordKey::client("valve")).cloned()?;
    let Record::Client(client) = &*record else { return None };
    client.pinned_key.as_deref().copied()
}

async fn until_certified(world: &World, request: &[u8]) {
    let is_certified = |world: &World| {
        public_key_of(&entry(world, "tls.crt")) == Some(key_of(request))
            && World::is_ready(&world.user("valve"))
    };
    world.until("the key is certified", is_certified).await;
}

#[tokio::test]
async fn a_device_keeps_its_key_and_a_bad_request_keeps_its_certificate() {
    let (world, running) = World::ready().await;
    apply_valve(&world, &json!({"csrSecretRef": {"name": "request"}}));
    world.until_user_says("valve", "CredentialsMissing", "the Secret request does not exist").await;
    let request = signing_request("whoever");
    give_request(&world, &request);
    until_certified(&world, &request).await;
    assert!(entry(&world, "tls.key").is_empty() && !entry(&world, "ca.crt").is_empty());

    let (first, status) = (entry(&world, "tls.crt"), world.user("valve")["status"].clone());
    give_request(&world, &request[..100]);
    world
        .until_user_says("valve", "CredentialsMissing", "tls.csr of the Secret request: it is")
        .await;
    assert_eq!(entry(&world, "tls.crt"), first);
    assert_eq!(world.user("valve")["status"]["certificate"], status["certificate"]);

    let next = signing_request("whoever");
    give_request(&world, &next);
    until_certified(&world, &next).await;
    running.stop().await;
}

/// Revokes the valve's present certificate in the cluster's spec.
fn revoke(world: &World) {
    let facts = operator_pki::CertificateFacts::from_pem(&entry(world, "tls.crt")).expect("PEM");
    let certificates = json!([{"serialNumber": facts.serial_number}]);
    world.set_spec("tls", json!({"revocation": {"certificates": certificates}}));
}

#[tokio::test]
async fn the_key_of_a_revoked_certificate_is_not_signed_again() {
    let (world, running) = World::ready().await;
    let request = signing_request("valve");
    give_request(&world, &request);
    apply_valve(&world, &json!({"csrSecretRef": {"name": "request"}}));
    until_certified(&world, &request).await;
    revoke(&world);
    world.until_user_says("valve", "CredentialsMissing", "a request for a new key").await;
    let next = signing_request("valve");
    give_request(&world, &next);
    until_certified(&world, &next).await;
    running.stop().await;
}

fn request_path() -> String {
    format!("{CERT_MANAGER}/certificaterequests/valve-mqtt")
}

fn offer(world: &World, company: &Company) {
    world.give("root", &SecretData::from([("ca.crt".into(), company.0.root_pem().into())]));
    let issuer = json!({"name": "company", "kind": "Issuer", "group": "cert-manager.io"});
    let source = json!({"caSecretRef": {"name": "root"}, "issuerRef": issuer});
    world.set_spec("authentication", json!([{"name": "company", "certificates": source}]));
}

async fn offering() -> (World, Running, Company) {
    let ((world, running), company) = (World::ready().await, Company::new());
    offer(&world, &company);
    world.until("the issuer is offered", World::is_all_ready).await;
    (world, running, company)
}

/// Waits for a request without a status, and returns its PKCS#10.
async fn asked(world: &World) -> Vec<u8> {
    let open =
        |world: &World| world.server.object(&request_path()).filter(|it| it["status"].is_null());
    world.until("a certificate is asked for", |world| open(world).is_some()).await;
    decoded(&open(world).expect("a request")["spec"]["request"])
}

fn answer(world: &World, status: Value) {
    world.server.put(&request_path(), |request| {
        request["metadata"]["creationTimestamp"] = json!(jiff::Timestamp::now().to_string());
        request["status"] = status;
    });
    // The mock API server uses old timestamps, and old requests are rarely polled.
    world.server.put("/api/v1/namespaces/iot/secrets/valve-mqtt", |_| {});
}

#[tokio::test]
async fn an_issuer_is_used_once_the_cluster_offers_it_and_brokers_pin_the_key() {
    let ((world, running), company) = (World::ready().await, Company::new());
    apply_valve(&world, &json!({"issuerRef": {"name": "company"}}));
    world
        .until_user_says("valve", "IssuerNotOffered", "does not offer the Issuer \"company\"")
        .await;
    assert_eq!(world.server.object(&request_path()), None);

    offer(&world, &company);
    let request = asked(&world).await;
    world.until_user_says("valve", "CertificatePending", "is waiting for approval").await;
    assert!(pinned(&world).is_none() && entry(&world, "tls.key").is_empty());
    answer(&world, json!({"certificate": encoded(&company.client("valve", &request, 0))}));
    until_certified(&world, &request).await;
    assert_eq!(pinned(&world), Some(Digest::of(&key_of(&request))));
    let own = DeviceRequest::from_key(&entry(&world, "tls.key"), "valve").expect("a key");
    assert_eq!(own.public_key(), key_of(&request));
    assert!(entry(&world, "pending.key").is_empty());
    assert_eq!(
        entry(&world, "ca.crt"),
        decoded(&world.secret("fleet-ca-bundle")["data"]["ca.crt"])
    );
    world.until("it is rolled out", World::is_all_ready).await;
    assert!(world.broker_toml().contains("pinned_only = true"));
    running.stop().await;

    world.server.refuse("GET /apis/cert-manager.io");
    let restarted = world.start();
    world.until_at_rest(&restarted).await;
    assert_eq!((restarted.records_sent("upsert"), world.server.refusals().len()), (0, 0));
    restarted.stop().await;
}

#[tokio::test]
async fn an_issuer_replaces_a_revoked_certificate_with_a_new_key() {
    let (world, running, company) = offering().await;
    apply_valve(&world, &json!({"issuerRef": {"name": "company"}}));
    let first = asked(&world).await;
    answer(&world, json!({"certificate": encoded(&company.client("valve", &first, 0))}));
    until_certified(&world, &first).await;
    revoke(&world);
    let next = asked(&world).await;
    assert_ne!(key_of(&next), key_of(&first));
    answer(&world, json!({"certificate": encoded(&company.client("valve", &next, 0))}));
    until_certified(&world, &next).await;
    assert_eq!(pinned(&world), Some(Digest::of(&key_of(&next))));
    running.stop().await;
}

#[tokio::test]
async fn a_renewal_keeps_the_key_and_a_failed_one_keeps_the_certificate() {
    let (world, running, company) = offering().await;
    apply_valve(&world, &json!({"issuerRef": {"name": "company"}}));
    let request = asked(&world).await;
    answer(&world, json!({"certificate": encoded(&company.client("valve", &request, 0))}));
    until_certified(&world, &request).await;

    let aged = company.client("valve", &request, 70);
    world.restore("valve-mqtt", "tls.crt", &encoded(&aged));
    assert_eq!(key_of(&asked(&world).await), key_of(&request));
    let approved = condition("Approved", "True", "", "");
    let sealed = condition("Ready", "False", "Failed", "It is sealed.");
    let stranger = Company::new().client("valve", &request, 0);
    for (status, says) in [
        (
            json!({"conditions": [condition("Denied", "True", "Policy", "")]}),
            "it was denied: Policy",
        ),
        (json!({"conditions": [approved, sealed]}), "refused it: It is sealed. Fix the cause"),
        (json!({"certificate": encoded(&stranger)}), "does not chain to a CA in caSecretRef"),
        (json!({"certificate": encoded(&aged)}), "due for renewal already"),
    ] {
        answer(&world, status);
        world.until_user_says("valve", "CertificateNotIssued", says).await;
        assert_eq!(entry(&world, "tls.crt"), aged);
        assert_eq!(pinned(&world), Some(Digest::of(&key_of(&request))));
    }
    let renewed = company.client("valve", &request, 0);
    answer(&world, json!({"certificate": encoded(&renewed)}));
    world.until("it is renewed", |world| entry(world, "tls.crt") == renewed).await;

    world.delete("/api/v1/namespaces/iot/secrets/valve-mqtt");
    assert_ne!(key_of(&asked(&world).await), key_of(&request), "a deleted Secret gives a new key");
    running.stop().await;
}

#[tokio::test]
async fn an_issuer_signs_a_devices_request_only_for_the_users_own_name() {
    let (world, running, company) = offering().await;
    give_request(&world, &signing_request("director"));
    apply_valve(
        &world,
        &json!({"issuerRef": {"name": "company"}, "csrSecretRef": {"name": "request"}}),
    );
    world
        .until_user_says("valve", "CredentialsMissing", "must have the common name \"valve\"")
        .await;
    assert_eq!(world.server.object(&request_path()), None);

    let request = signing_request("valve");
    give_request(&world, &request);
    assert_eq!(DeviceRequest::read(&asked(&world).await).expect("PEM").der(), request);
    answer(&world, json!({"certificate": encoded(&company.client("valve", &request, 0))}));
    until_certified(&world, &request).await;
    assert!(entry(&world, "tls.key").is_empty() && entry(&world, "pending.key").is_empty());
    running.stop().await;
}

#[tokio::test]
async fn a_key_follows_the_chosen_algorithm_until_it_has_a_certificate() {
    let (world, running, company) = offering().await;
    let choose = |algorithm: &str| {
        apply_valve(&world, &json!({"issuerRef": {"name": "company"}, "keyAlgorithm": algorithm}));
    };
    choose("EcdsaP384");
    asked(&world).await;
    assert!(operator_pki::Curve::P384.matches_key(&entry(&world, "pending.key")));
    let order = |world: &World| Some(world.server.object(&request_path())?["spec"].take());
    let first = order(&world);
    choose("Ed25519");
    world.until("it asks again", |world| order(world).is_some() && order(world) != first).await;
    let request = asked(&world).await;
    answer(&world, json!({"certificate": encoded(&company.client("valve", &request, 0))}));
    until_certified(&world, &request).await;
    choose("EcdsaP256");
    until_certified(&world, &request).await;
    assert!(operator_pki::Curve::Ed25519.matches_key(&entry(&world, "tls.key")));
    running.stop().await;
}
