//! A QoS 2 subscriber may hold the Packet Identifier of a delivery that the broker has forgotten. It
//! would discard the next message with that identifier, so a PUBREL must come first.

use std::fs;

use super::lost_entries::{COPIES, find, lose_entry_with};
use super::recovery::recover;
use crate::support::broker::Broker;
use crate::support::client::{Client, PUBCOMP, PUBLISH, PUBREC, PUBREL, packet};
use crate::support::eventually;

fn subscribe(broker: &Broker) -> Client {
    let (mut subscriber, _) = broker.durable("subscriber");
    subscriber.subscribe("news/#", 2);
    subscriber
}

/// A topic, the Packet Identifier 1, no properties and a payload.
fn body(payload: &str) -> Vec<u8> {
    [b"\0\x06news/a\0\x01\0", payload.as_bytes()].concat()
}

fn publish(broker: &Broker, payload: &str) {
    let mut client = eventually("clients are accepted", || broker.try_log_in("publisher", "pump"));
    client.send(&packet(0x34, &body(payload)));
    client.expect(PUBREC);
}

/// Leaves the subscriber waiting for the PUBREL of a message.
fn deliver_without_release(broker: &Broker, subscriber: &mut Client) {
    publish(broker, "forgotten");
    assert_eq!(subscriber.expect(PUBLISH).body, body("forgotten"));
    subscriber.send(&packet(PUBREC << 4, &[0, 1]));
}

fn assert_released_before_reuse(broker: &Broker) {
    publish(broker, "new");
    let (mut subscriber, is_resumed) = broker.durable("subscriber");
    assert!(is_resumed);
    assert_eq!(subscriber.expect(PUBREL).body[..2], [0, 1]);
    subscriber.send(&packet(PUBCOMP << 4, &[0, 1]));
    assert_eq!(subscriber.expect(PUBLISH).body, body("new"));
}

#[test]
fn a_packet_identifier_from_before_a_forced_recovery_is_released_before_its_reuse() {
    let mut brokers = Broker::cluster(3);
    let mut subscriber = subscribe(&brokers[0]);
    let subscribed = brokers[0].status().raft.last_applied_index;
    eventually("the survivor has the subscription", || {
        brokers[2].status().raft.last_applied_index >= subscribed
    });
    assert!(brokers[2].process.stop().success());
    deliver_without_release(&brokers[0], &mut subscriber);
    brokers[..2].iter_mut().for_each(|broker| broker.process.kill());
    brokers[2].restart();
    recover(&brokers[2], 0);
    assert_released_before_reuse(&brokers[2]);
}

#[test]
fn a_packet_identifier_from_a_lost_log_entry_is_released_before_its_reuse() {
    let mut broker = Broker::founded();
    let mut subscriber = subscribe(&broker);
    deliver_without_release(&broker, &mut subscriber);
    // An intact entry must follow the damaged one.
    subscriber.expect(PUBREL);
    subscriber.subscribe("later", 1);
    let copies = broker.raw.data_dir.join(COPIES);
    eventually("the copies are written", || find(&fs::read(&copies).ok()?, "later"));
    broker.process.kill();
    lose_entry_with(&broker, "forgotten");
    broker.restart();
    assert_released_before_reuse(&broker);
}
