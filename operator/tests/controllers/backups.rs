//! An operator whose rights don't cover backups yet.

use serde_json::json;

use crate::world::World;

const NIGHTLY: &str = "/apis/mqtt.dunlin.io/v1alpha1/namespaces/iot/mqttbackups/nightly";

#[tokio::test]
async fn clusters_work_while_backups_or_jobs_cannot_be_listed() {
    for (refused, advice) in [
        ("GET /apis/mqtt.dunlin.io/v1alpha1/mqttbackups", ""),
        ("GET /apis/batch/v1/jobs", "upgrade its chart"),
    ] {
        let world = World::new();
        world.server.refuse(refused);
        world.apply_quickstart();
        world.server.put(NIGHTLY, |backup| {
            backup["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
            backup["kind"] = json!("MqttBackup");
            backup["spec"] = json!({"clusterRef": {"name": "fleet"},
                "destination": {"volumeClaim": {"name": "b"}}});
        });
        let running = world.start();
        world.until("everything else is ready", World::is_all_ready).await;
        let said = |world: &World| World::message(&world.server.object(NIGHTLY).unwrap(), "Ready");
        world.until("the backup says why not", |world| said(world).contains(advice)).await;
        assert!(!world.server.refusals().is_empty());
        running.stop().await;
    }
}
