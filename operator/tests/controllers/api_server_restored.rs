//! Objects without owner references, as Velero restores them, on a real API server.

use broker_policy::RecordKey;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use operator_api::{MqttCluster, MqttUser};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_next_second, until_object};

const OWNED: [(&str, &str); 9] = [
    ("", "Secret"),
    ("", "ConfigMap"),
    ("", "Service"),
    ("", "ServiceAccount"),
    ("apps", "StatefulSet"),
    ("policy", "PodDisruptionBudget"),
    ("networking.k8s.io", "NetworkPolicy"),
    ("rbac.authorization.k8s.io", "Role"),
    ("rbac.authorization.k8s.io", "RoleBinding"),
];

/// The operator's objects, each with its API.
async fn owned(world: &World) -> Vec<(Api<DynamicObject>, DynamicObject)> {
    let mut all = Vec::new();
    for (group, kind) in OWNED {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
        let api = Api::namespaced_with(world.client.clone(), &world.namespace, &resource);
        let listed = world.list(group, "v1", kind).await.into_iter();
        let own = listed.filter(|it| it.labels().contains_key("app.kubernetes.io/managed-by"));
        all.extend(own.map(|object| (api.clone(), object)));
    }
    all
}

async fn disown(world: &World, labels: &Value) {
    for (api, object) in owned(world).await {
        let change = json!({"metadata": {"ownerReferences": null, "labels": labels}});
        edit(api, &object.name_any(), change).await;
    }
}

async fn until_adopted(world: &World) {
    let orphans = async || {
        let all = owned(world).await.into_iter().filter(|(_, it)| it.owner_references().is_empty());
        Vec::from_iter(all.map(|(_, it)| it.name_any()))
    };
    until("everything is adopted", orphans, Vec::is_empty).await;
    world.until_ready().await;
}

async fn password(world: &World) -> Value {
    json!(world.api::<Secret>().get("pump-1-mqtt").await.unwrap().data)["password"].take()
}

#[tokio::test]
async fn on_a_real_api_server_objects_that_lost_their_owner_references_are_adopted() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "disowned").await;
    world.start_with_defaults().await.stop().await;
    let before = (world.identity().await, password(&world).await);
    disown(&world, &json!({})).await;
    let running = world.start();
    until_adopted(&world).await;
    assert_eq!((world.identity().await, password(&world).await), before);
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_restore_by_velero_keeps_the_ca_the_passwords_and_the_users_records()
{
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "velero").await;
    world.start_with_defaults().await.stop().await;
    let before = (world.identity().await, password(&world).await);
    let labels = json!({"velero.io/restore-name": "drill"});
    disown(&world, &labels).await;
    let restored = |object: Value| {
        let metadata = json!({"name": object["metadata"]["name"], "labels": labels});
        json!({"metadata": metadata, "spec": object["spec"]})
    };
    let (clusters, users, now) =
        (world.api::<MqttCluster>(), world.api::<MqttUser>(), DeleteParams::default());
    let (cluster, mut late) = (restored(json!(clusters.get("fleet").await.unwrap())), Vec::new());
    clusters.delete("fleet", &now).await.unwrap();
    for name in ["pump-1", "pump-2"] {
        late.push(restored(json!(users.get(name).await.unwrap())));
        edit(users.clone(), name, json!({"metadata": {"finalizers": null}})).await;
        users.delete(name, &now).await.unwrap();
    }
    until_next_second().await;
    let pushed = world.brokers.changes().len();

    // Velero restores MqttClusters before MqttUsers.
    let running = world.start();
    create(clusters, cluster).await;
    world.until_ready().await;
    assert!(world.brokers.policy().get(&RecordKey::client("pump-1")).is_some());
    for user in late {
        create(users.clone(), user).await;
    }
    until_adopted(&world).await;
    assert_eq!((world.identity().await, password(&world).await), before);
    let changes = world.brokers.changes().split_off(pushed);
    assert!(
        changes.iter().all(|it| it.ends_with(" -0")),
        "a removal deletes sessions: {changes:?}"
    );

    // A Secret that only claims to be restored does not choose a new user's password.
    let mut planted = json!(world.api::<Secret>().get("pump-1-mqtt").await.unwrap());
    planted["metadata"] = json!({"name": "valve-mqtt", "labels": planted["metadata"]["labels"]});
    create(world.api::<Secret>(), planted).await;
    let valve = json!({"metadata": {"name": "valve"}, "spec": {"clusterRef": {"name": "fleet"}}});
    create(users.clone(), valve).await;
    let is_refused = |it: &Value| it["status"].to_string().contains("is not owned by this object");
    until_object("it is refused", users, "valve", is_refused).await;
    running.stop().await;
}
