//! Tests the revocation of access on a real API server.

use broker_policy::{Record, RecordKey};
use broker_revocation::{KeyId, Reason, Revocation};
use http::{Method, Request};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use kube::api::DeleteParams;
use kube::client::Body;
use operator_api::MqttUser;
use operator_pki::{CertificateFacts, DeviceRequest};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::api_server::{Accounts, World, clients};
use super::api_server_waits::{create, edit, until, until_next_second, until_object};
use super::corporate_pki::{encoded, signing_request};

/// More new users than the operator works on at once.
const BULK: usize = 50;

/// Blocks writes to the sensors' Secrets until opened.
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

    /// Waits until a user's conditions have this text.
    async fn until_user_says(&self, name: &str, text: &str) -> Value {
        let says = |user: &Value| user["status"]["conditions"].to_string().contains(text);
        until_object(text, self.api::<MqttUser>(), name, says).await
    }

    /// The brokers' record of a user.
    pub(crate) fn record(&self, name: &str) -> Option<Record> {
        self.brokers.policy().get(&RecordKey::client(name)).map(|record| Record::clone(record))
    }

    /// The `notBefore` time of the certificate in a Secret, in seconds.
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
    let running = world.start_with_defaults().await;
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
}

#[tokio::test]
async fn on_a_real_api_server_a_recreated_user_rejects_its_earlier_certificate() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "again").await;
    let running = world.start_with_defaults().await;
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
}

#[tokio::test]
async fn on_a_real_api_server_a_revoked_key_outlasts_its_user_and_the_brokers_data() {
    const REFUSED: &str = "store a request for a new key";
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "revoked-key").await;
    world.apply(json!({})).await;
    let (request, x509) =
        (signing_request("valve"), json!({"x509": {"csrSecretRef": {"name": "csr"}}}));
    let key = KeyId::of(DeviceRequest::read(&request).expect("a request").public_key());
    let metadata = json!({"name": "csr", "labels": {"mqtt.dunlin.io/watch": "true"}});
    let secret = json!({"metadata": metadata, "data": {"tls.csr": encoded(&request)}});
    create(world.api::<Secret>(), secret).await;
    world.create_user("valve", x509.clone()).await;
    let running = world.start();
    world.until_ready().await;
    running.stop().await;

    let valve = json!(world.api::<MqttUser>().get("valve").await.expect("a user"));
    let serial = valve["status"]["certificate"]["serialNumber"].as_str().expect("a serial number");
    let stolen = Revocation::of_serial(serial.parse().expect("hexadecimal"), Reason::KeyCompromise);
    assert!(world.brokers.revoke_by_hand(std::slice::from_ref(&stolen)));
    let running = world.start();
    until("the key is listed", async || world.brokers.revoked().has_key(key), |is| *is).await;
    world.api::<MqttUser>().delete("valve", &DeleteParams::default()).await.expect("deleted");
    until_object("its Secret is gone", world.api::<Secret>(), "valve-mqtt", Value::is_null).await;
    world.create_user("twin", x509.clone()).await;
    assert!(world.until_user_says("twin", REFUSED).await["status"]["certificate"].is_null());
    running.stop().await;

    let copy = world.api::<Secret>().get("fleet.revoked-0").await.expect("a copy");
    assert_eq!(copy.metadata.owner_references, None, "it outlives the cluster");
    world.brokers.forget_revocations();
    world.create_user("valve", x509).await;
    let running = world.start();
    assert!(world.until_user_says("valve", REFUSED).await["status"]["certificate"].is_null());
    let is_back = async || {
        let list = world.brokers.revoked();
        list.covers(&stolen) && list.has_key(key)
    };
    until("the brokers have the list again", is_back, |is| *is).await;
    running.stop().await;
}

#[tokio::test]
async fn on_a_real_api_server_a_secret_created_after_its_user_is_reported_as_lacking_the_label() {
    let Some(clients) = clients().await else {
        return;
    };
    let world = World::new(clients, "late-secret").await;
    world.apply(json!({})).await;
    world.create_user("valve", json!({"x509": {"csrSecretRef": {"name": "csr"}}})).await;
    let running = world.start();
    world.until_user_says("valve", "the Secret csr does not exist").await;
    create(world.api::<Secret>(), json!({"metadata": {"name": "csr"}})).await;
    world.until_user_says("valve", "lacks a label").await;
    running.stop().await;
}
