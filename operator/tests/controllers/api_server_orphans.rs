//! The credentials of deleted users and the plugin's `orphans` commands, on a real API server.

use broker_policy::RecordKey;
use broker_revocation::Reason;
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams};
use kube::client::Body;
use operator::test_support::{Running, create_namespace, settings};
use operator_api::{MqttCluster, MqttUser};
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_next_second, until_object};
use super::corporate_pki::encoded;

const USERS: [&str; 2] = ["pump-1", "pump-2"];

async fn ready(test: &str) -> Option<(World, Running)> {
    let world = World::new(clients().await?, test).await;
    let running = world.start_with_defaults().await;
    Some((world, running))
}

/// Runs `kubectl mqtt orphans`, and returns its output.
async fn orphans(world: &World, line: &str) -> String {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_mqtt-operator"));
    command.arg0("kubectl-mqtt").arg("--kubeconfig").arg(test_kit::kubeconfig().unwrap());
    command.args(["-n", &world.namespace, "orphans"]).args(line.split(' '));
    let output = command.output().await.unwrap();
    test_kit::printed(&output)
}

async fn orphan_count(world: &World) -> usize {
    let params = ListParams::default().labels("app.kubernetes.io/name=mqtt-orphaned-credentials");
    world.api::<Secret>().list(&params).await.unwrap().items.len()
}

/// What a device has of a user's Secret.
async fn held(secrets: Api<Secret>, user: &str) -> [Value; 3] {
    let secret = json!(secrets.get(&format!("{user}-mqtt")).await.unwrap());
    ["password", "tls.crt", "tls.key"].map(|key| secret["data"][key].clone())
}

async fn delete(world: &World, name: &str, params: DeleteParams) {
    // A certificate's date can't order two users within one second.
    until_next_second().await;
    world.api::<MqttUser>().delete(name, &params).await.unwrap();
    until_object("the user is gone", world.api::<MqttUser>(), name, Value::is_null).await;
}

async fn recreate(world: &World, name: &str) {
    let method = if name == "pump-2" { "x509" } else { "password" };
    let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": {method: {}}});
    let metadata = json!({"name": name, "labels": {"site": "north"}});
    create(world.api::<MqttUser>(), json!({"metadata": metadata, "spec": spec})).await;
}

#[tokio::test]
async fn on_a_real_api_server_pruned_users_get_their_credentials_back_only_by_a_restore() {
    let Some((world, running)) = ready("pruned").await else { return };
    let records = || USERS.map(|name| world.record(name));
    let secrets = async || [held(world.api(), USERS[0]).await, held(world.api(), USERS[1]).await];
    let before = (records(), secrets().await);
    for name in USERS {
        delete(&world, name, DeleteParams::foreground()).await;
    }
    assert_eq!(records(), [None, None]);
    assert!(orphans(&world, "restore pump-1").await.contains("apply the manifests first"));
    for name in USERS {
        recreate(&world, name).await;
    }
    world.until_ready().await;
    assert!(records().iter().zip(&before.0).all(|(now, before)| now != before));

    assert!(orphans(&world, "restore -l site=south").await.contains("no MqttUser matches"));
    let output = orphans(&world, "restore -l site=north").await;
    assert_eq!(output.matches(" restored\n").count(), 2, "{output}");
    until("the brokers have the earlier records", async || records(), |it| *it == before.0).await;
    assert_eq!((secrets().await, orphan_count(&world).await), (before.1, 0));
    assert!(world.brokers.revoked().is_empty());
    let actors = USERS.map(|it| world.brokers.provenance(&RecordKey::client(it)).unwrap().actor);
    assert_eq!(actors, ["orphans restore (admin)"; 2]);
    let events = async || json!(world.list("events.k8s.io", "v1", "Event").await).to_string();
    let events = until("it is reported", events, |it| it.contains("CredentialsRestored")).await;
    assert!(events.contains("DataOrphaned") && !events.contains("CredentialsReplaced"));
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_purge_revokes_and_orphaned_credentials_expire() {
    let Some((world, running)) = ready("purged").await else { return };
    for name in USERS {
        delete(&world, name, DeleteParams::foreground()).await;
        recreate(&world, name).await;
    }
    assert_eq!(orphans(&world, "purge credentials/pump-2").await, "purged credentials/pump-2\n");
    assert!(orphans(&world, "restore pump-2").await.contains("no credentials are orphaned"));
    until("one orphan is left", async || orphan_count(&world).await, |it| *it == 1).await;
    let reasons = Vec::from_iter(world.brokers.revoked().entries().map(|it| it.reason));
    assert_eq!(reasons, [Reason::CessationOfOperation]);

    let config = json!({"limits": {"orphan_retention_seconds": 1}});
    edit(world.api::<MqttCluster>(), "fleet", json!({"spec": {"brokerConfig": config}})).await;
    until("it has expired", async || orphan_count(&world).await, |it| *it == 0).await;
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_secret_left_by_cascade_orphan_is_adopted_by_a_restore() {
    let Some((world, running)) = ready("cascade").await else { return };
    let before = world.record("pump-1");
    delete(&world, "pump-1", DeleteParams::orphan()).await;
    // The Secret alone is enough.
    assert!(orphans(&world, "purge credentials/pump-1").await.starts_with("purged"));
    recreate(&world, "pump-1").await;
    let advises = |user: &Value| user["status"].to_string().contains("orphans restore pump-1");
    until_object("it is refused", world.api::<MqttUser>(), "pump-1", advises).await;
    let output = orphans(&world, "restore pump-1").await;
    assert!(output.contains(" restored\n"), "{output}");
    world.until_ready().await;
    assert_eq!(world.record("pump-1"), before);
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_recreated_user_with_the_same_provided_password_keeps_its_hash() {
    let Some((world, running)) = ready("rehash").await else { return };
    let (before, [password, ..]) = (world.record("pump-1"), held(world.api(), "pump-1").await);
    for (secret, password) in [("same", password), ("other", json!(encoded(b"another")))] {
        delete(&world, "pump-1", DeleteParams::foreground()).await;
        let metadata = json!({"name": secret, "labels": {"mqtt.dunlin.io/watch": "true"}});
        let given = json!({"metadata": metadata, "data": {"password": password}});
        create(world.api::<Secret>(), given).await;
        let authentication = json!({"password": {"secretRef": {"name": secret}}});
        let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": authentication});
        create(world.api::<MqttUser>(), json!({"metadata": {"name": "pump-1"}, "spec": spec}))
            .await;
        world.until_ready().await;
        assert_eq!(world.record("pump-1") == before, secret == "same");
    }
    running.stop().await;
}

/// A client whose cluster-wide lists and watches omit the objects of other tests.
fn only(client: Client, namespaces: [&str; 2]) -> Client {
    let [home, team] = namespaces.map(str::to_owned);
    let service = tower::service_fn(move |mut request: http::Request<Body>| {
        let uri = request.uri().to_string();
        let kind = request.uri().path().strip_prefix("/apis/mqtt.dunlin.io/v1alpha1/");
        if let Some(kind) = kind.filter(|it| !it.contains('/')) {
            let namespace = if kind == "mqttusers" { &team } else { &home };
            let scoped = uri.replacen(kind, &format!("namespaces/{namespace}/{kind}"), 1);
            *request.uri_mut() = scoped.parse().unwrap();
        }
        let client = client.clone();
        async move { client.send(request).await }
    });
    Client::new(service, "default")
}

#[tokio::test]
async fn on_a_real_api_server_a_teams_credentials_outlive_its_namespace() {
    let Some(accounts) = clients().await else { return };
    let operator = accounts.operator.clone();
    let world = World::new(accounts, "team-home").await;
    let (client, team) = (&world.client, format!("paint-{}", std::process::id()));
    world.apply(json!({})).await;
    let allowed = json!({"spec": {"allowedNamespaces": [{"name": team}]}});
    edit(world.api::<MqttCluster>(), "fleet", allowed).await;
    let running =
        Running::start(only(operator, [&world.namespace, &team]), None, &world.brokers, settings());
    let apply = async || {
        create_namespace(client, &team).await;
        let users = Api::<MqttUser>::namespaced(client.clone(), &team);
        let spec = json!({"clusterRef": {"name": "fleet", "namespace": world.namespace}});
        create(users.clone(), json!({"metadata": {"name": "booth"}, "spec": spec})).await;
        until_object("it is ready", users, "booth", super::World::is_ready).await;
        held(Api::namespaced(client.clone(), &team), "booth").await
    };
    let before = apply().await;
    let namespaces = Api::<Namespace>::all(client.clone());
    namespaces.delete(&team, &DeleteParams::default()).await.unwrap();
    until_object("the namespace is gone", namespaces, &team, Value::is_null).await;
    assert_ne!(apply().await, before);
    let output = orphans(&world, &format!("restore --user-namespace {team}")).await;
    assert!(output.contains(" restored\n"), "{output}");
    assert_eq!(held(Api::namespaced(client.clone(), &team), "booth").await, before);
    running.stop().await;
}
