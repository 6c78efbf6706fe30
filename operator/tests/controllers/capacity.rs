//! Tests the warning for a spec whose resources are too small for its queues.

use serde_json::json;

use super::world::World;

#[tokio::test]
async fn a_spec_that_cannot_hold_its_queues_gets_a_warning_and_becomes_ready() {
    let world = World::new();
    let spec = |retained| json!({"version": "0.4.0", "retained": {"bytesMax": retained}});
    world.apply_cluster(spec("5Gi"));
    let running = world.start();
    world.until("it is ready", |world| World::is_ready(&world.cluster())).await;
    assert_eq!(World::reason(&world.cluster(), "QueuesFit"), "DiskTooSmall");
    let warning = "Warning DiskTooSmall: QueuesFit is False: full queues need 16Gi of disk";
    world.until(warning, |world| world.has_event(warning)).await;
    world.apply_cluster(spec("1Gi"));
    world.until("the warning ends", |world| world.has_event("Normal WithinResources")).await;
    running.stop().await;
}
