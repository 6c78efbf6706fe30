//! Tests both recovery options for deleted or emptied CA Secrets on a real API server.

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::api::events::v1::Event;
use kube::api::{DeleteParams, ListParams};
use operator_api::MqttCluster;
use serde_json::{Value, json};

use super::api_server::{World, clients};
use super::api_server_waits::{create, edit, until, until_object};
use super::lost_secrets::confirmation_in;
use super::world::World as Conditions;

impl World {
    async fn secret(&self, name: &str) -> Value {
        json!(self.api::<Secret>().get_opt(name).await.expect("an answer"))
    }

    /// Waits until the condition and a Warning report a lost Secret, and returns the message.
    async fn until_loss_is_told(&self, name: &str, what: &str) -> String {
        let words = format!("Secret {name}: {what}");
        let look = async || {
            assert_eq!(self.secret(name).await["data"], Value::Null, "{name} was made again");
            let cluster = self.api::<MqttCluster>().get("fleet").await.expect("the cluster");
            Conditions::message(&json!(cluster), "CertificatesValid")
        };
        let message = until("the condition says so", look, |said| said.contains(&words)).await;
        let warnings = async || {
            let events = self.api::<Event>().list(&ListParams::default()).await.expect("all");
            let warnings = events.into_iter().filter(|it| it.type_.as_deref() == Some("Warning"));
            Vec::from_iter(warnings.filter_map(|event| event.note))
        };
        until("a Warning says so", warnings, |notes| {
            notes.iter().any(|note| note.contains("replaceLost"))
        })
        .await;
        message
    }
}

#[tokio::test]
async fn on_a_real_api_server_a_lost_ca_waits_for_its_copy_or_for_user_confirmation() {
    let Some(clients) = clients().await else { return };
    let world = World::new(clients, "lost").await;
    let (clusters, secrets) = (world.api::<MqttCluster>(), world.api::<Secret>());
    world.apply(json!({})).await;
    edit(clusters.clone(), "fleet", json!({"spec": {"enrolment": {}}})).await;
    let running = world.start();
    world.until_ready().await;
    let in_effect = async || {
        let names = ["fleet-ca-bundle", "fleet-server", "fleet-secret-copies", "pump-2-mqtt"];
        let secrets = futures::future::join_all(names.map(|name| world.secret(name))).await;
        secrets.into_iter().map(|mut secret| secret["data"].take()).collect::<Vec<_>>()
    };
    let before = in_effect().await;

    for name in ["fleet-ca", "fleet-enrolment-ca"] {
        let mut copy = world.secret(name).await;
        secrets.delete(name, &DeleteParams::default()).await.expect("deleted");
        let message = world.until_loss_is_told(name, "it is missing or empty").await;
        let command = format!("kubectl -n {} replace --force -f {name}.yaml", world.namespace);
        assert!(message.contains(&command), "{message}");
        // As that command does.
        copy["metadata"]["resourceVersion"].take();
        create(secrets.clone(), copy).await;
        world.until_ready().await;
        assert_eq!(in_effect().await, before);
    }

    running.stop().await;
    edit(secrets.clone(), "fleet-ca", json!({"data": null})).await;
    let running = world.start();
    let message = world.until_loss_is_told("fleet-ca", "it is missing or empty").await;
    assert_eq!(in_effect().await, before);
    edit(clusters, "fleet", confirmation_in(&message)).await;
    let is_new = |bundle: &Value| bundle["data"] != before[0];
    until_object("there is a new root", secrets, "fleet-ca-bundle", is_new).await;
    world.until_ready().await;
    running.stop().await;
}
