//! Tests third-party changes to the operator's objects and namespaces on a real API server.

use k8s_openapi::api::core::v1::{Namespace, Service};
use k8s_openapi::api::rbac::v1::{Role, RoleBinding, Subject};
use kube::Client;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use operator::test_support::{give_finalizers, read_kubeconfig};
use operator_api::MqttUser;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::api_server::{Accounts, DEADLINE, World, clients};
use super::api_server_waits::{until, until_object};

/// An operator that has only what the chart gives it with `watchNamespaces`.
const OPERATOR_OF_ONE: &str = "operator-of-one";

#[tokio::test]
async fn on_a_real_api_server_foreign_list_items_do_not_cause_endless_writes() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "added").await;
    let running = world.start_with_defaults().await;
    let services: Api<Service> = world.api();
    let patch = json!({"spec": {"ports": [{"name": "added", "port": 1}]}});
    let params = PatchParams::default();
    services.patch("fleet-tls", &params, &Patch::Strategic(&patch)).await.expect("patched");
    let started = tokio::time::Instant::now();
    let mut quiet = 0;
    // A write triggers another reconcile, so ten without a write mean a steady state.
    while quiet < 10 {
        assert!(started.elapsed() < DEADLINE, "{}", running.metrics.encode_text().unwrap());
        let (passes, writes) = (running.passes("cluster"), running.writes());
        world.touch(&format!("{started:?} {passes}")).await;
        test_kit::soon("another pass", || running.passes("cluster") != passes).await;
        quiet = if running.writes() == writes { quiet + 1 } else { 0 };
    }
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_that_gives_users_their_finalizer_the_operator_writes_none() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "given").await;
    if !give_finalizers(&world.client, &world.namespace).await.expect("accepted") {
        test_kit::left_out("a kube-apiserver of 1.34 or newer, with MutatingAdmissionPolicy");
        return;
    }
    let users: Api<MqttUser> = world.api();
    let probe = json!({"metadata": {"name": "probe"}, "spec": {"clusterRef": {"name": "fleet"}}});
    let probe: MqttUser = serde_json::from_value(probe).expect("a user");
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    // An admission policy takes a moment to become active.
    let given = async || users.create(&dry_run, &probe).await.expect("taken").metadata.finalizers;
    until("a finalizer is given", given, Option::is_some).await;
    let running = world.start_with_defaults().await;
    let writes = running.metrics.writes.with_label_values(&["MqttUser"]);
    assert_eq!(writes.get(), 0);
    users.delete("pump-1", &DeleteParams::default()).await.expect("deleted");
    // The operator counts a write on its response, which arrives after the user is deleted.
    until_object("it is let go", users, "pump-1", |user| user.is_null() && writes.get() > 0).await;
    running.stop().await;
    assert_eq!(writes.get(), 1);
}

/// Grants the operator the rendered chart's permissions in one namespace.
async fn grant(client: &Client, namespace: &str) {
    let rendered = include_str!("../../../charts/golden/namespaced.golden.yaml");
    let params = PostParams::default();
    for document in serde_yaml::Deserializer::from_str(rendered) {
        let mut object = Value::deserialize(document).expect("YAML");
        if object["metadata"]["namespace"] != "iot" {
            continue;
        }
        object["metadata"]["namespace"] = json!(namespace);
        if object["kind"] == "Role" {
            let role: Role = serde_json::from_value(object).expect("a Role");
            let roles = Api::namespaced(client.clone(), namespace);
            roles.create(&params, &role).await.expect("created");
        } else if object["kind"] == "RoleBinding" {
            let mut binding: RoleBinding = serde_json::from_value(object).expect("a binding");
            binding.subjects = Some(vec![Subject {
                kind: "User".into(),
                name: OPERATOR_OF_ONE.into(),
                api_group: Some("rbac.authorization.k8s.io".into()),
                namespace: None,
            }]);
            let bindings = Api::namespaced(client.clone(), namespace);
            bindings.create(&params, &binding).await.expect("created");
        }
    }
}

#[tokio::test]
async fn on_a_real_api_server_a_watched_namespace_can_be_deleted_with_users_in_it() {
    let Some(Accounts { admin, .. }) = clients().await else { return };
    let mut config = read_kubeconfig(test_kit::kubeconfig().expect("as before")).await;
    config.auth_info.impersonate = Some(OPERATOR_OF_ONE.into());
    let operator = Client::try_from(config).expect("client");
    let world = World::new(Accounts { admin, operator }, "ending").await;
    grant(&world.client, &world.namespace).await;
    let running = world.start_with_defaults().await;
    let namespaces: Api<Namespace> = Api::all(world.client.clone());
    namespaces.delete(&world.namespace, &DeleteParams::default()).await.expect("deleted");
    // Kubernetes takes two passes, with half of the pods' grace period between them.
    let is_emptied = |left: &Value| left.is_null() || left["status"]["conditions"].is_array();
    until_object("its content is deleted", namespaces.clone(), &world.namespace, is_emptied).await;
    until_object("it is gone", namespaces, &world.namespace, |left| left.is_null()).await;
    running.stop().await;
}
