//! Tests that a nearly full disk rejects only the messages that need storing.

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::*;
use crate::state::DelayLimits;
use crate::types::{ConnectionId, ProtocolVersion, QoS};

/// An offline durable subscriber, a non-durable one, and a publisher.
fn rig() -> (Rig, ConnectionId, ConnectionId) {
    let kept = DelayLimits { messages_max: 9, bytes_max: 10_000 };
    let delayed = DelayedLimits { messages_max: 9, bytes_max: 10_000, seconds_max: 60, kept };
    let mut rig = Rig::durable_with(EngineConfig { delayed, ..EngineConfig::default() });
    let durable = rig.connect(returning("d"));
    rig.subscribe(durable, "kept/#", AtLeastOnce);
    rig.lose(durable);
    let live = rig.client("l");
    rig.subscribe(live, "#", AtLeastOnce);
    let publisher = rig.client("p");
    (rig, live, publisher)
}

fn send(rig: &mut Rig, from: ConnectionId, topic: &str, qos: QoS, retain: bool) -> Vec<String> {
    rig.send(from, &Packet::Publish(Publish { retain, ..publish(topic, qos, 1, "x") }));
    rig.received(from)
}

#[test]
fn what_must_be_kept_is_refused_while_the_disk_is_full_and_taken_again_later() {
    let (mut rig, _, publisher) = rig();
    rig.store().set_disk_low(true);
    assert_eq!(send(&mut rig, publisher, "kept/t", AtLeastOnce, false), ["PUBACK #1 0x97"]);
    assert_eq!(send(&mut rig, publisher, "kept/t", ExactlyOnce, false), ["PUBREC #1 0x97"]);
    assert_eq!(send(&mut rig, publisher, "other", AtLeastOnce, true), ["PUBACK #1 0x97"]);
    let delayed = send(&mut rig, publisher, "$delayed/5/t", AtLeastOnce, false);
    assert_eq!(delayed, ["PUBACK #1 0x97"]);
    assert_eq!(rig.store().totals().messages, 0);
    assert_eq!(rig.engine.counters().dropped.disk_full, 4);

    rig.store().set_disk_low(false);
    assert_eq!(send(&mut rig, publisher, "kept/t", AtLeastOnce, false), ["PUBACK #1"]);
    assert_eq!(rig.store().totals().messages, 1);
}

#[test]
fn a_client_of_3_1_1_is_not_told_that_a_message_is_kept_which_is_not() {
    let (mut rig, ..) = rig();
    rig.store().set_disk_low(true);
    let old = rig.connect(Connect { version: ProtocolVersion::V311, ..connect("old") });
    assert_eq!(send(&mut rig, old, "kept/t", AtLeastOnce, false), [""; 0]);
    assert!(rig.is_closed(old));
}

#[test]
fn what_need_not_be_kept_goes_on_and_messages_are_fetched_from_a_full_disk() {
    let (mut rig, live, publisher) = rig();
    send(&mut rig, publisher, "kept/before", AtLeastOnce, false);
    rig.received(live);
    rig.store().set_disk_low(true);
    assert_eq!(send(&mut rig, publisher, "other", AtLeastOnce, false), ["PUBACK #1"]);
    assert_eq!(send(&mut rig, publisher, "kept/t", AtMostOnce, false), [""; 0]);
    assert_eq!(rig.received(live), [r#"PUBLISH other q1 #2 "x""#, r#"PUBLISH kept/t q0 "x""#]);
    let empty = Publish { retain: true, ..publish("other", AtLeastOnce, 1, "") };
    rig.send(publisher, &Packet::Publish(empty));
    assert_eq!(rig.received(publisher), ["PUBACK #1"], "it makes room");
    let durable = rig.connect_returning("d");
    let expected = ["CONNACK 0x00 present", r#"PUBLISH kept/before q1 #1 "x""#];
    assert_eq!(rig.received(durable), expected);
    rig.send(durable, &Packet::PubAck(ack(1)));
    assert_eq!(rig.store().totals().messages, 0);
}

#[test]
fn the_reason_string_names_the_disk() {
    let (mut rig, _, publisher) = rig();
    rig.store().set_disk_low(true);
    for (topic, retain) in [("kept/t", false), ("other", true), ("$delayed/5/t", false)] {
        rig.send(
            publisher,
            &Packet::Publish(Publish { retain, ..publish(topic, ExactlyOnce, 1, "x") }),
        );
        let refusals = super::reason::refusals(&mut rig, publisher);
        assert!(refusals[0].2.as_ref().unwrap().contains("disk is nearly full"), "{refusals:?}");
    }
}

#[test]
fn a_retained_message_with_a_durable_subscriber_can_be_deleted_once() {
    let (mut rig, _, publisher) = rig();
    send(&mut rig, publisher, "kept/t", AtLeastOnce, true);
    rig.store().set_disk_low(true);
    for expected in ["PUBACK #1", "PUBACK #1 0x97"] {
        let empty = Publish { retain: true, ..publish("kept/t", AtLeastOnce, 1, "") };
        rig.send(publisher, &Packet::Publish(empty));
        assert_eq!(rig.received(publisher), [expected]);
    }
    assert_eq!(rig.store().totals().messages, 2);
}

#[test]
fn a_burst_of_large_messages_is_limited_until_it_commits() {
    let (mut rig, _, publisher) = rig();
    rig.store().set_burst_bytes_max(5_000);
    let payload = "x".repeat(3_000);
    for _ in 0..2 {
        let mut bytes = Vec::new();
        for id in 1..=3 {
            let packet = Packet::Publish(publish("kept/t", AtLeastOnce, id, &payload));
            crate::codec::encode(&packet, ProtocolVersion::V5, &mut bytes).unwrap();
        }
        rig.send_bytes(publisher, &bytes);
        assert_eq!(rig.received(publisher), ["PUBACK #1", "PUBACK #2", "PUBACK #3 0x97"]);
    }
}
