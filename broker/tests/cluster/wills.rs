//! Wills of non-persistent sessions when their broker crashes, stops or freezes.

use std::collections::BTreeSet;

use broker_config::Durability;
use mqtt_client::{Message, Options, QoS, Session};

use crate::support::broker::Broker;
use crate::support::client::{Client, connect_with, delayed_will};
use crate::support::eventually;

const KEPT: &str = r#"kept_wills{unit="messages"}"#;

/// Three brokers, led by the first, and a subscriber at the last.
fn watched(durability: Durability) -> (Vec<Broker>, Client) {
    let brokers = Broker::cluster_with(3, |raw| raw.durability = durability);
    let watcher = watch(&brokers[2], "watcher", "status/#");
    (brokers, watcher)
}

fn watch(broker: &Broker, client_id: &str, filter: &str) -> Client {
    let mut watcher = broker.plain(client_id);
    watcher.subscribe(filter, 0);
    watcher
}

/// A client with the retained will `offline`.
fn device(broker: &Broker, name: &str) -> Client {
    device_with_will(broker, name, b"offline")
}

fn device_with_will(broker: &Broker, name: &str, payload: &[u8]) -> Client {
    let topic = format!("status/{name}");
    let will = Message { retain: true, ..Message::new(&topic, payload, QoS::AtLeastOnce) };
    let options = Options::new(name).login(Some("pump"), Some(b"secret")).session(Session::Clean);
    broker.until_connected(&connect_with(options.will(delayed_will(will, 0)))).0
}

fn announced(broker: &Broker, name: &str) -> Client {
    let mut client = device(broker, name);
    client.publish_retained(&format!("status/{name}"), b"online");
    client
}

fn status(name: &str, payload: &str) -> (String, Vec<u8>) {
    (format!("status/{name}"), payload.into())
}

/// Stops the first broker, and checks that each will is published once and retained.
fn all_wills_come(durability: Durability, end: impl FnOnce(&mut Broker)) {
    let (mut brokers, mut watcher) = watched(durability);
    let names: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    let _devices: Vec<Client> = names.iter().map(|name| device(&brokers[0], name)).collect();
    device(&brokers[0], "polite").send(&[0xE0, 0]);
    eventually("the goodbye is committed", || brokers[0].metric(KEPT) == 20);
    end(&mut brokers[0]);
    let wills: BTreeSet<_> = names.iter().map(|name| status(name, "offline")).collect();
    assert_eq!(names.iter().map(|_| watcher.live_message()).collect::<BTreeSet<_>>(), wills);
    let _last = announced(&brokers[1], "last");
    assert_eq!(watcher.live_message(), status("last", "online"));
    assert_eq!(watch(&brokers[1], "late", "status/7").message(), status("7", "offline"));
}

#[test]
fn wills_are_published_when_the_leader_is_killed() {
    all_wills_come(Durability::Quorum, |broker| broker.process.kill());
}

#[test]
fn wills_are_published_when_a_broker_with_in_memory_sessions_restarts_immediately() {
    all_wills_come(Durability::Memory, |broker| {
        broker.process.kill();
        broker.restart();
    });
}

#[test]
fn wills_are_published_when_a_broker_is_stopped() {
    all_wills_come(Durability::Quorum, |broker| broker.process.signal("TERM"));
}

/// A lagging broker drops a will rather than deliver it late. Every takeover must therefore keep the
/// order, but one without a will is repeated.
#[test]
fn a_will_comes_before_the_message_of_the_connection_that_takes_over() {
    let (brokers, mut watcher) = watched(Durability::Quorum);
    let mut connections = vec![device_with_will(&brokers[1], "a", b"offline 0")];
    // Returns whether the previous connection's will was delivered.
    let mut take_over = |broker: &Broker| {
        let number = connections.len();
        let mut client = device_with_will(broker, "a", format!("offline {number}").as_bytes());
        client.publish_retained("status/a", format!("online {number}").as_bytes());
        connections.push(client);
        let first = watcher.live_message();
        let has_will = first == status("a", &format!("offline {}", number - 1));
        let last = if has_will { watcher.live_message() } else { first };
        assert_eq!(last, status("a", &format!("online {number}")));
        has_will
    };
    for [from, to] in [1, 0, 0, 2, 1, 2, 0, 1, 1].array_windows() {
        eventually("a takeover delivers the will", || {
            let has_will = take_over(&brokers[*to]);
            if !has_will {
                take_over(&brokers[*from]);
            }
            has_will
        });
    }
}

#[test]
fn a_frozen_broker_publishes_no_will_for_a_client_that_reconnected_elsewhere() {
    let (brokers, mut watcher) = watched(Durability::Quorum);
    let old = ["back", "gone"].map(|name| device(&brokers[1], name));
    brokers[1].process.signal("STOP");
    let _back = announced(&brokers[0], "back");
    assert_eq!(watcher.live_message(), status("back", "online"));
    assert_eq!(watcher.live_message(), status("gone", "offline"));
    brokers[1].process.signal("CONT");
    old.into_iter().for_each(|mut client| client.until_closed());
    let _last = announced(&brokers[1], "last");
    assert_eq!(watcher.live_message(), status("last", "online"));
    assert_eq!(watch(&brokers[1], "late", "status/back").message(), status("back", "online"));
}
