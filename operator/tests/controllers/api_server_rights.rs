//! Rights that are taken away, on a real API server.

use broker_policy::{Record, RecordKey};
use http::{Method, Request};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use kube::api::DeleteParams;
use kube::client::Body;
use operator_api::MqttUser;
use operator_pki::CertificateFacts;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::api_server::{Accounts, World, clients};
use super::api_server_waits::{create, edit, until, until_next_second, until_object};

/// More new users than the operator works on at once.
const BULK: usize = 50;

/// Holds back the writes of the sensors' Secrets until it is opened.
#[derive(Clone, Default)]
struct Gate {
    is_reached: watch::Sender<bool>,
    is_open: watch::Sender<bool>,
}

impl Gate {
    /// A client whose requests pass this gate.
    fn before(self, client: Client) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let (gate, client) = (self.clone(), client.clone());
            let is_held = request.method() != Method::GET
                && request.uri().path().contains("/secrets/sensor-");
            async move {
                if is_held {
                    gate.is_reached.send_replace(true);
                    gate.is_open.subscribe().wait_for(|is_open| *is_open).await.expect("a gate");
                }
                client.send(request).await
            }
        });
        Client::new(service, "default")
    }
}

impl World {
    async fn create_user(&self, name: &str, authentication: Value) {
        let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": authentication});
        create(self.api::<MqttUser>(), json!({"metadata": {"name": name}, "spec": spec})).await;
    }

    /// The brokers' record of a user.
    fn record(&self, name: &str) -> Option<Record> {
        self.brokers.policy().get(&RecordKey::client(name)).map(|record| Record::clone(record))
    }

    /// The second at which the certificate in a Secret begins.
    async fn certificate_begins(&self, secret: &str) -> i64 {
        let data = self.api::<Secret>().get(secret).await.expect("a Secret").data.expect("data");
        CertificateFacts::from_pem(&data["tls.crt"].0)
            .expect("a certificate")
            .not_before
            .as_second()
    }
}

#[tokio::test]
async fn on_a_real_api_server_a_suspension_overtakes_a_bulk_of_new_users() {
    let Some(Accounts { admin, operator }) = clients().await else {
        return;
    };
    let gate = Gate::default();
    let operator = gate.clone().before(operator);
    let world = World::new(Accounts { admin, operator }, "bulk").await;
    world.apply(json!({})).await;
    let running = world.start();
    world.until_ready().await;
    let sensors = || (0..BULK).map(|number| format!("sensor-{number}"));
    for sensor in sensors() {
        world.create_user(&sensor, json!({"password": {}})).await;
    }
    until("the bulk is under way", async || *gate.is_reached.borrow(), |is| *is).await;

    edit(world.api::<MqttUser>(), "pump-1", json!({"spec": {"suspended": true}})).await;
    let is_suspended =
        |record: &Option<Record>| matches!(record, Some(Record::Client(pump)) if pump.disabled);
    until("the suspension is in force", async || world.record("pump-1"), is_suspended).await;
    assert!(!sensors().any(|sensor| world.record(&sensor).is_some()), "no new user is first");
    gate.is_open.send_replace(true);
    world.until_ready().await;
    assert!(sensors().all(|sensor| world.record(&sensor).is_some()));
    running.stop().await;
    world.delete_namespace().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_user_that_is_created_again_shuts_out_its_earlier_certificate() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "again").await;
    world.brokers.set_feature_level(3);
    world.apply(json!({})).await;
    let running = world.start();
    world.until_ready().await;
    let earlier = world.certificate_begins("pump-2-mqtt").await;
    until_next_second().await;
    world.api::<MqttUser>().delete("pump-2", &DeleteParams::default()).await.expect("deleted");
    until_object("the user is gone", world.api::<MqttUser>(), "pump-2", Value::is_null).await;
    until_object("its Secret is gone", world.api::<Secret>(), "pump-2-mqtt", Value::is_null).await;

    world.create_user("pump-2", json!({"x509": {}})).await;
    world.until_ready().await;
    let Some(Record::Client(pump)) = world.record("pump-2") else { panic!("no record") };
    let admitted = i64::from(pump.certificates_since.expect("a limit").get())..;
    assert!(admitted.contains(&world.certificate_begins("pump-2-mqtt").await));
    assert!(!admitted.contains(&earlier), "{admitted:?} has {earlier}");
    running.stop().await;
    world.delete_namespace().await;
}
