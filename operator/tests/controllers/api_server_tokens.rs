//! The keys that sign ServiceAccount tokens, on a real API server.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt as _;
use operator_api::MqttCluster;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{edit, until, until_object};

#[tokio::test]
async fn on_a_real_api_server_brokers_get_the_signing_keys_follow_a_rotation_and_keep_the_last_keys()
 {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "tokens").await;
    world.apply(json!({})).await;
    edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"serviceAccounts": {}}})).await;
    let rotated = Arc::new(Mutex::new(None));
    let shown = Arc::clone(&rotated);
    let running = world.start_with_edited("/openid/v1/jwks", move |set| {
        shown.lock().iter().for_each(|keys: &Value| set["keys"] = keys.clone());
    });
    world.until_ready().await;
    let keys = async || {
        let copies = world.api::<Secret>().get("fleet-secret-copies").await.unwrap();
        let set = copies.data.as_ref().unwrap().values().next().unwrap();
        (serde_json::from_slice::<Value>(&set.0).unwrap()["keys"].take(), copies.resource_version())
    };
    let first = keys().await.0;
    assert_eq!(first[0]["kty"], "RSA");

    let mut next = first.clone();
    next[0]["kid"] = json!("next");
    *rotated.lock() = Some(next.clone());
    let (_, version) = until("the new key is copied", keys, |it| it.0 == next).await;
    let is_refreshed = |pod: &Value| {
        pod["metadata"]["annotations"]["mqtt.dunlin.io/secret-copies"] == json!(version)
    };
    until_object("the kubelet is told", world.api::<Pod>(), "fleet-2", is_refreshed).await;

    *rotated.lock() = Some(json!([]));
    world.until_condition("Ready", "SigningKeysUnavailable").await;
    assert_eq!(keys().await.0, next);

    // This operator watches one namespace.
    let teams = json!({"spec": {"allowedNamespaces": [{"name": "paint"}]}});
    edit(world.api::<MqttCluster>(), "fleet", teams).await;
    assert!(world.until_condition("Ready", "InvalidValue").await.contains("watchNamespaces"));
    running.stop().await;
}
