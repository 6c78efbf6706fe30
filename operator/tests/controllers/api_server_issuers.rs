//! Issuers on a real API server that has no cert-manager.

use k8s_openapi::api::core::v1::Secret;
use operator_api::{MqttCluster, MqttUser};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until_object};
use super::corporate_pki::{Company, encoded};

#[tokio::test]
async fn on_a_real_api_server_a_missing_cert_manager_is_named() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "issuers").await;
    world.apply(json!({})).await;
    let metadata = json!({"name": "root", "labels": {"mqtt.dunlin.io/watch": "true"}});
    let root = encoded(Company::new().0.root_pem().as_bytes());
    create(world.api::<Secret>(), json!({"metadata": metadata, "data": {"ca.crt": root}})).await;
    let issuer = json!({"name": "company", "kind": "ClusterIssuer"});
    let source = json!({"name": "company", "certificates": {"caSecretRef": {"name": "root"}, "issuerRef": issuer}});
    edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"authentication": [source]}})).await;
    let running = world.start();
    world.until_ready().await;

    let says =
        |object: &Value| object["status"].to_string().contains("cert-manager is not installed");
    let x509 = json!({"spec": {"authentication": {"x509": {"issuerRef": issuer}}}});
    edit(world.api::<MqttUser>(), "pump-2", x509).await;
    until_object("the user says so", world.api::<MqttUser>(), "pump-2", says).await;
    let chains = json!([{"issuerRef": issuer, "serverNames": ["*.fleet.example"]}]);
    edit(
        world.api::<MqttCluster>(),
        "fleet",
        json!({"spec": {"tls": {"serverCertificates": chains}}}),
    )
    .await;
    until_object("the cluster says so", world.api::<MqttCluster>(), "fleet", says).await;
    running.stop().await;
}
