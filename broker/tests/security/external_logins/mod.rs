//! Identity provider tests with real broker processes.

pub(super) mod certificates;
mod chain;
mod databases;
mod emqx_services;
mod restrictions;

use broker_admin_api::path;
use broker_config::RawProvider;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, DISCONNECT, connect};
use crate::support::node::policy;
use crate::support::policy::permissions;

/// An identity provider named `outside`, with no kind set.
fn source(cache_seconds: u32) -> RawProvider {
    RawProvider {
        name: "outside".into(),
        cache_seconds: Some(cache_seconds),
        timeout_milliseconds: Some(60_000),
        ..RawProvider::default()
    }
}

fn cluster(size: usize, sources: &[RawProvider]) -> Vec<Broker> {
    let brokers = Broker::cluster_with(size, |raw| {
        raw.authentication = sources.to_vec();
        raw.mqtt.connect_timeout_seconds = 60;
    });
    brokers[0].change_policy(&policy(&["pump"]), &permissions(&["pump"]));
    for broker in &brokers {
        broker.until_enforced(&permissions(&["pump"]).revision().to_string());
    }
    brokers
}

fn broker<const N: usize>(sources: [RawProvider; N]) -> Broker {
    cluster(1, &sources).remove(0)
}

/// Sends CONNECT without waiting for the answer.
fn begin(broker: &Broker, client_id: &str, name: &str, password: &str) -> Client {
    let mut client = Client::plain(broker.process.listener("plain"));
    client.send(&connect(client_id, Some(name), password.as_bytes(), true));
    client
}

fn code(broker: &Broker, name: &str, password: &str) -> u8 {
    begin(broker, "", name, password).expect(CONNACK).body[1]
}

fn log_in(broker: &Broker, name: &str, password: &str) -> Client {
    let mut client = begin(broker, name, name, password);
    assert_eq!(client.expect(CONNACK).body[1], 0, "{:?}", broker.process.complaints());
    client
}

pub(super) fn end_of(mut client: Client) -> u8 {
    client.expect(DISCONNECT).body[0]
}

fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_acknowledged(topic, b"x") < 0x80
}

fn metric(broker: &Broker, name: &str) -> u64 {
    broker.metric(&format!("identity_{name}{{source=\"outside\"}}"))
}

fn explain(broker: &Broker, name: &str, assume: Option<Value>) -> Value {
    let topic = format!("pumps/{name}");
    let question = json!({"username": name, "client_id": "c", "action": "publish", "topic": topic, "assume": assume});
    let (status, answer) = broker.call("POST", path::POLICY_EXPLAIN, &question.to_string());
    assert_eq!(status, 200, "{answer}");
    serde_json::from_str(&answer).unwrap()
}
