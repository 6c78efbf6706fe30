//! Tests identity provider Secrets and access policy editors on a real API server.

use broker_policy::RecordKey;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{DeleteParams, Patch, PatchParams};
use operator_api::{MqttAcl, MqttCluster};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_next_second, until_object};

#[tokio::test]
async fn on_a_real_api_server_a_provider_outlives_its_secret_and_an_edit_names_its_manager() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "identity").await;
    world.apply(json!({})).await;
    let source = json!({"name": "staff", "jwt": {"sharedSecretRef": {"name": "signing"}}});
    edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"authentication": [source]}})).await;
    let running = world.start();
    let is_missing = |cluster: &Value| cluster["status"].to_string().contains("SecretMissing");
    until_object("it waits", world.api::<MqttCluster>(), "fleet", is_missing).await;
    let metadata = json!({"name": "signing", "labels": {"mqtt.dunlin.io/watch": "true"}});
    create(world.api::<Secret>(), json!({"metadata": metadata, "data": {"secret": "b25l"}})).await;
    world.until_ready().await;
    let pod = world.api::<Pod>().get("fleet-0").await.expect("a pod");
    assert!(json!(pod)["spec"]["volumes"].to_string().contains("fleet-secret-copies"));

    world.api::<Secret>().delete("signing", &DeleteParams::default()).await.expect("deleted");
    until_object("it is missed", world.api::<MqttCluster>(), "fleet", is_missing).await;
    let copies = world.api::<Secret>().get("fleet-secret-copies").await.expect("the copies");
    assert!(copies.data.expect("data").values().any(|copy| copy.0 == b"one"));

    until_next_second().await;
    let change = Patch::Merge(json!({"spec": {"subjects": [{"user": "pump-2"}]}}));
    let params = PatchParams::apply("argocd");
    world.api::<MqttAcl>().patch("pumps", &params, &change).await.expect("patched");
    let actor = async || world.brokers.provenance(&RecordKey::client("pump-1")).map(|p| p.actor);
    until("the manager is named", actor, |actor| actor.as_deref() == Some("argocd")).await;
    running.stop().await;
}
