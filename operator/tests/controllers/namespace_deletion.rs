//! Tests the deletion of a namespace in which a Role grants the operator's permissions.

use operator::test_support::{Running, settings};
use serde_json::json;

use super::world::World;

const NAMESPACE: &str = "/api/v1/namespaces/iot";

#[tokio::test]
async fn a_deleted_namespace_keeps_no_user_and_is_reconciled_again_when_recreated() {
    let world = World::new();
    world.server.put(NAMESPACE, |namespace| namespace["metadata"]["finalizers"] = json!(["k"]));
    world.apply_quickstart();
    let running = Running::start(world.server.client(), Some("iot"), &world.brokers, settings());
    world.until("everything is ready", World::is_all_ready).await;
    let is_held = |world: &World| !world.user("pump-1")["metadata"]["finalizers"][0].is_null();
    assert!(is_held(&world));

    // Kubernetes deletes no content yet, and the operator does not re-add finalizers.
    world.delete(NAMESPACE);
    world.until("users are let go", |world| !is_held(world)).await;
    world.edit_rule("fleet/%u/other");
    world.apply_user("pump-3", json!({"clusterRef": {"name": "fleet"}}));
    world.server.put(NAMESPACE, |namespace| {
        namespace["metadata"]["deletionTimestamp"] = json!(null);
    });
    world.until("users are held again", is_held).await;
    world.until("everything is ready", World::is_all_ready).await;
    running.kill().await;
}
