//! `tls.serverCertificates` and `tls.authority.issuerRef`: from Secrets and from cert-manager to the brokers.

use operator_pki::SecretData;
use serde_json::{Value, json};

use super::corporate_pki::{CERT_MANAGER, Company, condition, decoded, encoded};
use super::world::World;

fn has_copy(world: &World, data: &SecretData) -> bool {
    let copies = world.secret("fleet-secret-copies");
    let copies = copies["data"].as_object().cloned().unwrap_or_default();
    ["tls.crt", "tls.key"]
        .iter()
        .all(|key| copies.values().any(|copy| *copy == encoded(&data[*key])))
}

fn name_secret(world: &World) {
    world.set_spec("tls", json!({"serverCertificates": [{"secretRef": {"name": "old"}}]}));
}

fn put_issuer(world: &World, kind: &str, ready: &str) {
    world.server.put(&format!("{CERT_MANAGER}/issuers/company"), |issuer| {
        issuer["apiVersion"] = json!("cert-manager.io/v1");
        issuer["kind"] = json!("Issuer");
        issuer["spec"] = json!({kind: {}});
        issuer["status"] =
            json!({"conditions": [condition("Ready", ready, "Vault", "it is sealed")]});
    });
}

fn certificates(world: &World) -> Vec<String> {
    let paths = world.server.paths().into_iter();
    paths.filter(|path| path.starts_with(&format!("{CERT_MANAGER}/certificates/"))).collect()
}

/// The path and the content of the only Certificate.
async fn the_order(world: &World) -> (String, Value) {
    world.until("a Certificate is ordered", |world| certificates(world).len() == 1).await;
    let path = certificates(world).remove(0);
    let order = world.server.object(&path).expect("a Certificate");
    (path, order)
}

fn set_conditions(world: &World, path: &str, conditions: &[Value]) {
    world.server.put(path, |order| order["status"] = json!({"conditions": conditions}));
}

#[tokio::test]
async fn a_chain_waits_for_a_good_secret_and_a_bad_renewal_never_reaches_the_brokers() {
    let (world, running) = World::ready().await;
    let company = Company::new();
    name_secret(&world);
    world
        .until_cluster_says("Ready", "SecretMissing", "tls.serverCertificates[0]: Secret old")
        .await;
    world.give("old", &company.server("old.example", 100));
    world.until_cluster_says("Ready", "CertificateUnusable", "tls.crt expired at").await;
    assert!(!world.broker_toml().contains("named_certificates") && world.deleted_pods().is_empty());

    let [first, renewed] = [30, 0].map(|age| company.server("old.example", age));
    world.give("old", &first);
    world.until("it is rolled out", World::is_all_ready).await;
    assert!(world.broker_toml().contains("[[tls.named_certificates]]") && has_copy(&world, &first));

    let mut half_written = first.clone();
    half_written.insert("tls.crt".into(), renewed["tls.crt"].clone());
    world.give("old", &half_written);
    let says = "tls.key does not belong to tls.crt: write both together. The brokers keep";
    world.until_cluster_says("CertificatesValid", "CertificateProblem", says).await;
    world.set_spec("monitoring", json!({"dashboards": "Never"}));
    world.until("other edits go on", |w| w.cluster()["status"]["observedGeneration"] == 3).await;
    assert_eq!(World::reason(&world.cluster(), "Ready"), "CertificateProblem");
    assert!(has_copy(&world, &first));

    let (mut alone, chain) = (renewed.clone(), String::from_utf8_lossy(&renewed["tls.crt"]));
    alone.insert("tls.crt".into(), chain[..chain.rfind("-----BEGIN").unwrap()].into());
    world.give("old", &alone);
    let says = "Secret old: the certificate in tls.crt is not followed by the intermediate";
    world.until_cluster_says("CertificatesValid", "CertificateProblem", says).await;
    assert!(has_copy(&world, &first));

    world.give("old", &renewed);
    world
        .until("the copy follows", |world| has_copy(world, &renewed) && world.is_all_ready())
        .await;
    assert_eq!(world.deleted_pods().len(), 3, "a renewal restarts nobody");
    running.stop().await;
}

#[tokio::test]
async fn a_chain_is_ordered_from_cert_manager_and_the_order_is_deleted_with_its_entry() {
    let (world, running) = World::ready().await;
    let mut entry = json!({"issuerRef": {"name": "company"}, "serverNames": ["MQTT.example"]});
    world.set_spec("tls", json!({"serverCertificates": [entry]}));
    world
        .until_cluster_says("Ready", "CertificateNotIssued", "there is no Issuer \"company\"")
        .await;
    put_issuer(&world, "acme", "False");
    world.until_cluster_says("Ready", "CertificateNotIssued", "is not ready: it is sealed").await;
    put_issuer(&world, "acme", "True");
    world.until_cluster_says("Ready", "CertificatePending", "kubectl describe certificate").await;

    let (path, order) = the_order(&world).await;
    assert_eq!(order["spec"]["dnsNames"], json!(["mqtt.example"]));
    assert_eq!(order["spec"]["secretTemplate"]["labels"]["mqtt.dunlin.io/watch"], "true");
    let (secret, company) = (order["spec"]["secretName"].as_str().expect("a name"), Company::new());
    let issued = company.server("mqtt.example", 0);
    let ready = condition("Ready", "True", "Ready", "");
    set_conditions(&world, &path, std::slice::from_ref(&ready));
    world.give(secret, &issued);
    world.until("it is rolled out", |world| has_copy(world, &issued) && world.is_all_ready()).await;

    // This edit keeps the Secret's name, so it restarts no broker.
    set_conditions(&world, &path, &[condition("Issuing", "True", "SecretMismatch", "")]);
    entry["keyAlgorithm"] = json!("EcdsaP384");
    world.set_spec("tls", json!({"serverCertificates": [entry]}));
    world.until_cluster_says("Ready", "CertificatePending", "has not issued").await;
    set_conditions(&world, &path, std::slice::from_ref(&ready));
    let issued = company.server("mqtt.example", 0);
    world.give(secret, &issued);
    world.until("it is reissued", |world| has_copy(world, &issued) && world.is_all_ready()).await;

    set_conditions(
        &world,
        &path,
        &[ready, condition("Issuing", "False", "Policy", "It was denied.")],
    );
    world.give(secret, &issued);
    world
        .until_cluster_says("CertificatesValid", "CertificateProblem", "It was denied. Remove")
        .await;
    assert!(has_copy(&world, &issued));

    world.set_spec("tls", json!({}));
    let is_gone = |world: &World| {
        world.touch();
        certificates(world).is_empty()
    };
    world.until("the order is gone", is_gone).await;
    running.stop().await;
}

#[tokio::test]
async fn a_new_cluster_gets_its_ca_from_cert_manager_but_not_by_acme() {
    let world = World::quickstart();
    world.set_spec("tls", json!({"authority": {"issuerRef": {"name": "company"}}}));
    put_issuer(&world, "acme", "True");
    let running = world.start();
    let says = |reason: &'static str, part: &'static str| {
        move |world: &World| {
            World::reason(&world.cluster(), "Ready") == reason
                && world.cluster_message("Ready").contains(part)
        }
    };
    world.until("ACME is refused", says("CertificateNotIssued", "tls.serverCertificates")).await;
    assert!(certificates(&world).is_empty());

    put_issuer(&world, "ca", "True");
    let (path, order) = the_order(&world).await;
    world.until("it waits", says("CertificatePending", "fleet-issued-ca")).await;
    assert_eq!(order["spec"]["isCA"], true);
    assert_eq!(order["spec"]["privateKey"]["rotationPolicy"], "Always", "a renewal has a new key");
    assert_eq!(order["spec"]["privateKey"]["algorithm"], "ECDSA");
    let authority = json!({"issuerRef": {"name": "company"}, "keyAlgorithm": "Rsa3072"});
    world.set_spec("tls", json!({"authority": authority}));
    let is_rsa = |world: &World| {
        let key = world.server.object(&path).unwrap_or_default()["spec"]["privateKey"].take();
        key["algorithm"] == "RSA" && key["size"] == 3072
    };
    world.until("the chosen key is ordered", is_rsa).await;
    assert_eq!(world.secret("fleet-ca"), Value::Null, "no CA of its own is made meanwhile");
    let company = Company::new().0.secret_data();
    let entries = [("tls.crt", "root.crt"), ("tls.key", "root.key"), ("ca.crt", "root.crt")];
    set_conditions(&world, &path, &[condition("Ready", "True", "Ready", "")]);
    world.give(
        "fleet-issued-ca",
        &entries.map(|(to, from)| (to.into(), company[from].clone())).into(),
    );
    world.until("everything is ready", World::is_all_ready).await;
    assert_eq!(decoded(&world.secret("pump-2-mqtt")["data"]["ca.crt"]), company["root.crt"]);
    running.stop().await;
}

#[tokio::test]
async fn cert_manager_is_never_asked_to_overwrite_a_foreign_secret() {
    let (world, running) = World::ready().await;
    put_issuer(&world, "ca", "True");
    world.server.put("/api/v1/namespaces/iot/secrets/fleet-issued-ca", |secret| {
        secret["data"] = json!({"mine": "bWluZQ=="});
    });
    world.set_spec("tls", json!({"authority": {"issuerRef": {"name": "company"}}}));
    world.until_cluster_says("Ready", "CertificateNotIssued", "rename or delete it").await;
    assert!(certificates(&world).is_empty());
    running.stop().await;
}

#[tokio::test]
async fn only_a_cluster_that_names_an_issuer_calls_cert_manager() {
    let world = World::new();
    for method in ["GET", "POST", "PATCH", "DELETE"] {
        world.server.refuse(&format!("{method} /apis/cert-manager.io"));
    }
    world.apply_quickstart();
    let running = world.start_until_ready().await;
    world.until_at_rest(&running).await;
    assert_eq!(world.server.refusals(), [""; 0]);
    world.set_spec("tls", json!({"authority": {"issuerRef": {"name": "company"}}}));
    world.until_cluster_says("Ready", "CertificateNotIssued", "chart is up to date").await;
    world.apply_user(
        "valve",
        json!({"clusterRef": {"name": "fleet"}, "authentication": {"x509": {}}}),
    );
    world.until("the old CA still issues", |world| World::is_ready(&world.user("valve"))).await;
    running.stop().await;
}
