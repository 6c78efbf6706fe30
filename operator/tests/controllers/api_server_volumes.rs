//! Volumes that are foreign, deleted or too small, and pods that are refused, on a real API server.

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Api, DeleteParams, Patch, PatchParams};
use operator_api::MqttCluster;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until_next_second, until_object};
use super::world::World as Conditions;

const CLUSTER_ID: &str = "mqtt.dunlin.io/cluster-id";
const EARLIER: &str = "01AAAAAAAAAAAAAAAAAAAAAAAA";

impl World {
    fn claims(&self) -> Api<PersistentVolumeClaim> {
        self.api()
    }

    fn clusters(&self) -> Api<MqttCluster> {
        self.api()
    }

    async fn create_cluster_of_one(&self, storage: Value) {
        let spec = json!({"version": "0.4.0", "replicas": 1, "storage": storage,
            "rollout": {"minimumStable": "0s"}});
        create(self.clusters(), json!({"metadata": {"name": "fleet"}, "spec": spec})).await;
    }

    /// Creates the claim of an earlier cluster. Its broker doesn't start.
    async fn leave_claim(&self, broker: &str, annotations: Value) {
        let claim = json!({
            "metadata": {"name": format!("data-{broker}"), "annotations": annotations, "labels": {
                "app.kubernetes.io/managed-by": "mqtt-operator",
                "app.kubernetes.io/instance": "fleet"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}},
        });
        create(self.claims(), claim).await;
        self.brokers.set_up(broker, false);
    }

    /// Waits until the cluster's `Ready` has this reason, and returns the cluster.
    async fn until_reason(&self, reason: &str) -> Value {
        let has_it = |cluster: &Value| Conditions::reason(cluster, "Ready") == reason;
        until_object(reason, self.clusters(), "fleet", has_it).await
    }
}

#[tokio::test]
async fn on_a_real_api_server_a_foreign_volume_is_named_when_scaling_up_and_left_alone() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "foreign").await;
    world.leave_claim("fleet-1", json!({CLUSTER_ID: EARLIER})).await;
    world.create_cluster_of_one(json!({})).await;
    let running = world.start();
    assert_ne!(world.until_reason("Serving").await["status"]["clusterID"], EARLIER);
    edit(world.clusters(), "fleet", json!({"spec": {"replicas": 3}})).await;
    let cluster = world.until_reason("ClusterIDMismatch").await;
    running.stop().await;
    let claim = json!(world.claims().get("data-fleet-1").await.expect("the claim"));
    assert_eq!(claim["metadata"]["annotations"][CLUSTER_ID], EARLIER);
    let command = format!("kubectl -n {} delete pvc data-fleet-1 --wait=false", world.namespace);
    let conditions = test_servers::summary(&cluster);
    assert!(Conditions::message(&cluster, "Ready").contains(&command), "{conditions}");
    assert!(!cluster.to_string().contains("set spec.version"), "{conditions}");
}

#[tokio::test]
async fn on_a_real_api_server_a_volume_without_an_annotation_is_adopted_as_the_status_advises() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "unnoted").await;
    world.leave_claim("fleet-0", json!({})).await;
    until_next_second().await;
    world.create_cluster_of_one(json!({})).await;
    let running = world.start();
    world.until_reason("NoBrokerServes").await;
    // The pod counts as outdated until the StatefulSet's status names its revision.
    let settled = "no broker has to be replaced for 0.4.0; 0 of 1 are reachable";
    let is_settled = |cluster: &Value| Conditions::message(cluster, "Upgrading") == settled;
    until_object(settled, world.clusters(), "fleet", is_settled).await;

    let runs = |pod: &Value| pod["status"]["podIP"].is_string();
    until_object("the pod runs", world.api::<Pod>(), "fleet-0", runs).await;
    let crash = Patch::Merge(json!({"status": {"containerStatuses": [{"name": "broker",
        "image": "broker", "imageID": "", "ready": false, "restartCount": 3,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}}));
    let params = PatchParams::default();
    world.api::<Pod>().patch_status("fleet-0", &params, &crash).await.expect("patched");
    let message = Conditions::message(&world.until_reason("ClusterIDMismatch").await, "Ready");
    assert!(message.contains(&format!("annotate pvc data-fleet-0 {CLUSTER_ID}=ID")), "{message}");

    world.clusters().delete("fleet", &DeleteParams::default()).await.expect("deleted");
    let annotation = json!({"metadata": {"annotations": {CLUSTER_ID: EARLIER}}});
    edit(world.claims(), "data-fleet-0", annotation).await;
    world.until_only_volumes_are_left(true).await;
    world.brokers.set_up("fleet-0", true);
    world.brokers.restore("fleet-0");
    world.create_cluster_of_one(json!({})).await;
    assert_eq!(world.until_reason("Serving").await["status"]["clusterID"], EARLIER);
    let changes = world.brokers.changes();
    assert!(!changes.iter().any(|change| change.starts_with("bootstrap")), "{changes:?}");
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_size_that_the_storage_class_refuses_can_be_reverted() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "size").await;
    let name = &world.namespace;
    let classes: Api<StorageClass> = Api::all(world.client.clone());
    let class = json!({"metadata": {"name": name}, "provisioner": "kubernetes.io/no-provisioner"});
    create(classes.clone(), class).await;
    let volumes: Api<PersistentVolume> = Api::all(world.client.clone());
    let volume = json!({"metadata": {"name": name}, "spec": {"storageClassName": name,
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"},
        "csi": {"driver": "disks.example", "volumeHandle": name}}});
    create(volumes.clone(), volume).await;
    world.create_cluster_of_one(json!({"className": name})).await;
    let running = world.start();
    world.until_reason("Serving").await;
    let is_bound = |claim: &Value| claim["status"]["phase"] == "Bound";
    until_object("the claim is bound", world.claims(), "data-fleet-0", is_bound).await;

    edit(world.clusters(), "fleet", json!({"spec": {"storage": {"size": "20Gi"}}})).await;
    let message = Conditions::message(&world.until_reason("VolumeNotGrown").await, "Ready");
    assert!(message.contains("set spec.storage.size back to 10Gi"), "{message}");
    assert_eq!(message.matches("must support resize").count(), 1, "{message}");
    assert!(!message.contains('{') && !message.contains("Some("), "debug text: {message}");
    edit(world.clusters(), "fleet", json!({"spec": {"storage": {"size": "10Gi"}}})).await;
    world.until_reason("Serving").await;
    running.stop().await;
    volumes.delete(name, &DeleteParams::default()).await.expect("deleted");
    classes.delete(name, &DeleteParams::default()).await.expect("deleted");
}

#[tokio::test]
async fn on_a_real_api_server_ready_names_a_refused_pod_a_wrong_class_and_a_deleted_claim() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "hindered").await;
    let says = async |reason: &str, part: &str| {
        let cluster = world.until_reason(reason).await;
        let message = Conditions::message(&cluster, "Ready");
        assert!(message.contains(part), "{message}");
        assert_eq!(Conditions::reason(&cluster, "Stalled") == reason, reason != "PodNotCreated");
    };
    let spec = json!({"version": "0.4.0", "replicas": 1, "storage": {"className": "fast-ssd"},
        "podTemplate": {"spec": {"priorityClassName": "production"}}});
    create(world.clusters(), json!({"metadata": {"name": "fleet"}, "spec": spec})).await;
    let running = world.start();
    says("PodNotCreated", "no PriorityClass with name production").await;

    let now = DeleteParams::default();
    world.clusters().delete("fleet", &now).await.expect("deleted");
    world.until_only_volumes_are_left(true).await;
    world.create_cluster_of_one(json!({"className": "standard"})).await;
    says("StorageClassDiffers", "delete pvc data-fleet-0 --wait=false && kubectl").await;
    until_object("the pod is there", world.api::<Pod>(), "fleet-0", Value::is_object).await;
    world.claims().delete("data-fleet-0", &now).await.expect("deleted");
    world.api::<Pod>().delete("fleet-0", &now).await.expect("deleted");
    let is_new = |claim: &Value| claim["spec"]["storageClassName"] == "standard";
    until_object("there is a new claim", world.claims(), "data-fleet-0", is_new).await;
    world.until_reason("Serving").await;

    // No pod has a node here, so Kubernetes' own finalizer would not wait.
    let finalizer = json!({"metadata": {"finalizers": ["example.org/in-use"]}});
    edit(world.claims(), "data-fleet-0", finalizer).await;
    world.claims().delete("data-fleet-0", &now).await.expect("deleted");
    says("VolumeDeleted", "backup fleet -f fleet.backup").await;
    running.stop().await;
    edit(world.claims(), "data-fleet-0", json!({"metadata": {"finalizers": null}})).await;
}
