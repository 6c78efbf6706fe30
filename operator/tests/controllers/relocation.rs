//! Hibernation, fencing and a change of the storage class.

use serde_json::json;

use super::volumes::claim;
use super::world::{CLAIMS, World};

const SET: &str = "/apis/apps/v1/namespaces/iot/statefulsets/fleet";

#[tokio::test]
async fn a_hibernated_cluster_changes_no_member_and_wakes_every_broker_that_has_data() {
    let world = World::with_brokers(5);
    world.apply_quickstart();
    world.set_spec("replicas", json!(5));
    let running = world.start_until_ready().await;
    let replicas = |it: &World| it.server.object(SET).unwrap()["spec"]["replicas"].clone();
    let (changes, names) = (world.brokers.changes(), (0..5).map(|it| format!("fleet-{it}")));

    world.set_spec("hibernated", json!(true));
    world.until("no broker is wanted", |it| replicas(it) == 0).await;
    world.set_spec("replicas", json!(3));
    for name in names.clone() {
        world.brokers.set_up(&name, false);
        world.delete(&format!("/api/v1/namespaces/iot/pods/{name}"));
    }
    world.until("no pod is left", |it| it.cluster()["status"]["replicas"] == 0).await;
    assert_eq!(World::reason(&world.cluster(), "Ready"), "Hibernated");
    assert_eq!(world.brokers.changes(), changes);
    assert!(!world.has_event("Warning"), "{:?}", world.cluster_events());

    world.set_spec("hibernated", json!(false));
    world.until("the quorum may need any of the five", |it| replicas(it) == 5).await;
    names.for_each(|name| world.brokers.set_up(&name, true));
    world.until("it is scaled down", |it| replicas(it) == 3).await;
    running.stop().await;
}

#[tokio::test]
async fn a_fenced_cluster_is_ready_only_once_every_broker_has_restarted_with_closed_listeners() {
    let (world, running) = World::ready().await;
    world.set_spec("fenced", json!(true));
    world.until_cluster_reason("Ready", "Fenced").await;
    assert_eq!(world.deleted_pods().len(), 3);
    let map = world.server.object("/api/v1/namespaces/iot/configmaps/fleet-config").unwrap();
    let config = broker_config::Config::parse(map["data"]["broker.toml"].as_str().unwrap());
    assert_eq!(config.unwrap().listeners[0].bind.to_string(), "127.0.0.1:8883");
    running.stop().await;
}

/// Binds a claim, which then stays until the test removes its finalizer.
fn bind(world: &World, ordinal: u16, class: Option<&str>) {
    world.server.put(&format!("{CLAIMS}/data-fleet-{ordinal}"), |claim| {
        claim["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection"]);
        claim["spec"]["volumeName"] = json!("volume");
        if let Some(class) = class {
            claim["spec"]["storageClassName"] = json!(class);
        }
    });
}

fn terminating(world: &World) -> Vec<u16> {
    (0..3).filter(|it| claim(world, *it)["metadata"]["deletionTimestamp"].is_string()).collect()
}

#[tokio::test]
async fn volumes_move_to_another_class_one_at_a_time_and_only_after_an_edit() {
    let world = World::quickstart();
    world.set_spec("storage", json!({"className": "slow"}));
    let running = world.start_until_ready().await;
    (0..3).for_each(|ordinal| bind(&world, ordinal, Some("adopted")));
    // As after a restore that maps classes.
    world.server.put(SET, |set| {
        set["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = json!("adopted")
    });
    world.until_at_rest(&running).await;
    assert!(terminating(&world).is_empty());

    world.set_spec("storage", json!({"className": "fast"}));
    for ordinal in [2, 1, 0] {
        world.until("the next claim is deleted", |it| terminating(it).contains(&ordinal)).await;
        assert_eq!(terminating(&world), [ordinal]);
        world.brokers.lose_disk(&format!("fleet-{ordinal}"));
        let path = format!("{CLAIMS}/data-fleet-{ordinal}");
        world.server.put(&path, |claim| claim["metadata"]["finalizers"] = json!([]));
        world
            .until("it is new", |it| claim(it, ordinal)["spec"]["storageClassName"] == "fast")
            .await;
        if ordinal > 0 {
            let waits = format!("data-fleet-{} is next: waiting", ordinal - 1);
            world.until(&waits, |it| it.cluster_message("Ready").starts_with(&waits)).await;
            assert!(terminating(&world).is_empty(), "the new claim is not bound yet");
        }
        bind(&world, ordinal, None);
    }
    world.until("everything is ready", World::is_all_ready).await;
    assert!(!world.has_event("Warning VolumeDeleted"), "{:?}", world.cluster_events());
    running.stop().await;
}

#[tokio::test]
async fn a_volume_is_not_replaced_without_a_second_copy_or_by_a_smaller_one() {
    for (voters, size, advice) in [(1, "10Gi", "three voters"), (3, "1Gi", "raise storage.size")] {
        let world = World::quickstart();
        world.set_spec("voters", json!(voters));
        let running = world.start_until_ready().await;
        (0..3).for_each(|ordinal| bind(&world, ordinal, Some("slow")));
        world.set_spec("storage", json!({"className": "fast", "size": size}));
        world.until(advice, |it| it.cluster_message("Ready").contains(advice)).await;
        assert!(terminating(&world).is_empty());
        running.stop().await;
    }
}
