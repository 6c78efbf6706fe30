//! Volumes that outlive their cluster, and their size.

use super::rotation::{load, until_phase};
use super::world::{CLAIMS, World};
use serde_json::{Value, json};

const CA: &str = "/api/v1/namespaces/iot/secrets/fleet-ca";
const SET: &str = "/apis/apps/v1/namespaces/iot/statefulsets/fleet";

pub(super) fn claim(world: &World, ordinal: u16) -> Value {
    world.server.object(&format!("{CLAIMS}/data-fleet-{ordinal}")).unwrap_or_default()
}

fn cluster_id(world: &World) -> String {
    world.cluster()["status"]["clusterID"].as_str().unwrap_or_default().to_owned()
}

/// Whether every PVC records its cluster, and the CA is retained with all of them.
fn is_kept(world: &World) -> bool {
    let id = cluster_id(world);
    let is_noted = |ordinal| {
        claim(world, ordinal)["metadata"]["annotations"]["mqtt.dunlin.io/cluster-id"] == *id
    };
    let owners = world.secret("fleet-ca")["metadata"]["ownerReferences"].clone();
    (0..3).all(is_noted) && owners.as_array().is_some_and(|owners| owners.len() == 4)
}

#[tokio::test]
async fn a_cluster_that_is_deleted_and_applied_again_has_its_volumes_and_its_authority() {
    for is_old in [false, true] {
        let (world, running) = World::ready().await;
        world.until("volumes and authority are kept", is_kept).await;
        let (id, root) = (cluster_id(&world), world.secret("fleet-ca")["data"].clone());
        let device = world.secret("pump-2-mqtt")["data"].clone();
        if is_old {
            // The previous version's state: no annotations, and only the cluster owns the CA.
            running.stop().await;
            for ordinal in 0..3 {
                world.server.put(&format!("{CLAIMS}/data-fleet-{ordinal}"), |claim| {
                    claim["metadata"]["annotations"] = json!({});
                });
            }
            world.server.put(CA, |ca| {
                let own = ca["metadata"]["ownerReferences"][0].clone();
                ca["metadata"]["ownerReferences"] = json!([own]);
            });
            let upgraded = world.start();
            world.until("an upgraded operator keeps them, too", is_kept).await;
            upgraded.stop().await;
        } else {
            running.stop().await;
        }

        world.delete(&world.cluster_path());
        assert!(world.server.object(SET).is_none());
        assert_eq!(world.secret("fleet-ca")["data"], root, "it stays with the volumes");
        assert!(world.secret("fleet-server").is_null(), "no other key does");

        let changes = world.brokers.changes().len();
        world.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"}}));
        let running = world.start();
        world.until("everything is ready again", World::is_all_ready).await;
        assert_eq!(cluster_id(&world), id);
        assert_eq!(world.secret("fleet-ca")["data"], root);
        assert_eq!(world.secret("pump-2-mqtt")["data"], device, "devices keep their certificates");
        let founded = world.brokers.changes().split_off(changes);
        assert!(!founded.iter().any(|change| change.starts_with("bootstrap")), "{founded:?}");
        let told = format!("Normal VolumesTakenUp: adopts the volumes of the earlier cluster {id}");
        world.until("it is told", |world| world.has_event(&told)).await;
        world.until("it is kept again", is_kept).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn the_ca_is_adopted_although_the_operator_died_right_after_a_root_switch() {
    let (world, running) = World::ready().await;
    world.until("volumes and authority are kept", is_kept).await;
    world.set_spec("tls", json!({"authority": {"rotation": {"root": 1}}}));
    until_phase(&world, "Trusting", &[0, 1]).await;
    let root = |world: &World| world.secret("fleet-ca")["data"]["root.crt"].take();
    let next = world.secret("fleet-ca")["data"]["next.root.crt"].take();
    // This is the first write of the reconcile after the switch.
    world.server.hold("PATCH /api/v1/namespaces/iot/secrets/fleet-server");
    load(&world, &[2]);
    world.until("the next root issues", |world| root(world) == next).await;
    running.kill().await;
    world.server.release_all();

    let spec = world.cluster()["spec"].take();
    world.delete(&world.cluster_path());
    world.apply_cluster(spec);
    let running = world.start();
    let has_loaded = |world: &World| {
        load(world, &[0, 1, 2]);
        world.is_all_ready()
    };
    world.until("everything is ready again", has_loaded).await;
    assert_eq!(root(&world), next);
    running.stop().await;
}

#[tokio::test]
async fn the_ca_is_deleted_with_the_last_volume_and_at_once_under_the_delete_policy() {
    let world = World::quickstart();
    let running = world.start();
    world.until("volumes and authority are kept", is_kept).await;
    // The mock API server would keep a running reconcile's writes for the deleted cluster.
    world.until_at_rest(&running).await;
    world.delete(&world.cluster_path());
    for ordinal in 0..3 {
        assert!(world.server.object(CA).is_some(), "{ordinal}");
        world.delete(&format!("{CLAIMS}/data-fleet-{ordinal}"));
    }
    assert!(world.server.object(CA).is_none());

    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"minimumStable": "0s"},
        "storage": {"whenDeleted": "Delete"}}));
    world.until("everything is ready", World::is_all_ready).await;
    world
        .until("volumes are noted", |world| {
            claim(world, 2)["metadata"]["annotations"]["mqtt.dunlin.io/authority"].is_string()
        })
        .await;
    world.delete(&world.cluster_path());
    assert!(world.server.object(CA).is_none());
    assert!(claim(&world, 0).is_null());
    running.stop().await;
}

#[tokio::test]
async fn a_cluster_recreated_with_fewer_brokers_first_starts_all_that_have_a_volume() {
    let world = World::quickstart();
    let running = world.start();
    world.until_at_rest(&running).await;
    world.until("volumes and authority are kept", is_kept).await;
    world.delete(&world.cluster_path());
    world.apply_cluster(json!({"version": "0.4.0", "replicas": 1,
        "rollout": {"minimumStable": "0s"}}));
    world
        .until("one is left", |world| {
            World::is_ready(&world.cluster())
                && world.server.object(SET).is_some_and(|set| set["spec"]["replicas"] == 1)
        })
        .await;
    let changes = world.brokers.changes();
    assert_eq!(changes.iter().filter(|change| change.starts_with("remove")).count(), 2);
    running.stop().await;
}

#[tokio::test]
async fn a_volume_of_another_cluster_is_reported_with_a_fix_command() {
    let world = World::new();
    world.server.put(&format!("{CLAIMS}/data-fleet-1"), |claim| {
        claim["apiVersion"] = json!("v1");
        claim["kind"] = json!("PersistentVolumeClaim");
        claim["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "mqtt-operator",
            "app.kubernetes.io/instance": "fleet"});
        claim["metadata"]["annotations"] = json!({"mqtt.dunlin.io/cluster-id": "01AAA"});
    });
    world.brokers.set_up("fleet-1", false);
    world.apply_cluster(json!({"version": "0.4.0", "replicas": 1,
        "rollout": {"minimumStable": "0s"}}));
    let running = world.start();
    world.until("one broker serves", |world| World::is_ready(&world.cluster())).await;
    assert_ne!(cluster_id(&world), "01AAA", "that volume is not one of its brokers'");
    world.set_spec("replicas", json!(3));
    world.until_cluster_reason("Ready", "ClusterIDMismatch").await;
    let message = world.cluster_message("Ready");
    assert!(message.contains("kubectl -n iot delete pvc data-fleet-1 --wait=false"), "{message}");
    assert!(!world.cluster().to_string().contains("set spec.version"));
    let noted = &claim(&world, 1)["metadata"]["annotations"]["mqtt.dunlin.io/cluster-id"];
    assert_eq!(noted, "01AAA", "it is left as it is");
    running.stop().await;
}

#[tokio::test]
async fn a_size_that_the_storage_class_refuses_can_be_reverted() {
    let world = World::quickstart();
    let running = world.start();
    world.until("volumes and authority are kept", is_kept).await;
    world.until("everything is ready", World::is_all_ready).await;
    world.server.refuse(&format!("PATCH {CLAIMS}"));
    let set = |size: &str| {
        world.set_spec("storage", json!({"size": size}));
    };
    set("20Gi");
    world.until_cluster_reason("Ready", "VolumeNotGrown").await;
    let message = world.cluster_message("Ready");
    assert!(message.contains("set spec.storage.size back to 10Gi"), "{message}");
    set("10Gi");
    world.until("it is ready again", World::is_all_ready).await;
    world.server.allow_all();
    set("20Gi");
    world
        .until("a class that can lets them grow", |world| {
            claim(world, 2)["spec"]["resources"]["requests"]["storage"] == "20Gi"
        })
        .await;
    set("10Gi");
    world
        .until("what is larger than wanted is told", |world| {
            World::is_ready(&world.cluster())
                && world
                    .cluster_message("Ready")
                    .contains("volumes never shrink: data-fleet-0 has 20Gi")
        })
        .await;
    running.stop().await;
}

#[tokio::test]
async fn a_hold_is_in_effect_from_the_first_start_on_adopted_volumes() {
    let (world, running) = World::ready().await;
    world.until("volumes and authority are kept", is_kept).await;
    running.stop().await;
    world.delete(&world.cluster_path());
    world.server.put(&format!("{CLAIMS}/data-fleet-0"), |claim| {
        claim["metadata"]["creationTimestamp"] = json!("2001-01-01T00:00:00Z");
    });
    // No broker responds, so the status never reports the cluster as bootstrapped.
    (0..3).for_each(|ordinal| world.brokers.set_up(&format!("fleet-{ordinal}"), false));
    world.apply_cluster(json!({"version": "0.4.0", "rollout": {"holdFeatureLevel": true}}));
    let running = world.start();
    let config =
        |world: &World| world.server.object("/api/v1/namespaces/iot/configmaps/fleet-config");
    world.until("there is a configuration", |world| config(world).is_some()).await;
    assert!(config(&world).unwrap_or_default().to_string().contains("feature_level_max"));
    running.stop().await;
}
