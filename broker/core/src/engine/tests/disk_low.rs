//! Tests that a nearly full disk rejects only the messages that need storing.

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::*;
use crate::state::{DelayLimits, DiskUse, WillStorage};
use crate::types::{ConnectionId, ProtocolVersion, QoS};

/// An offline durable subscriber, a non-durable one, and a publisher.
fn rig() -> (Rig, ConnectionId, ConnectionId) {
    let replicated = DelayLimits { messages_max: 9, bytes_max: 10_000 };
    let delayed = DelayedLimits { messages_max: 9, bytes_max: 10_000, seconds_max: 60, replicated };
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
fn messages_that_need_storage_are_rejected_while_the_disk_is_full_and_accepted_later() {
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
fn a_3_1_1_client_gets_no_acknowledgement_for_a_message_that_was_not_stored() {
    let (mut rig, ..) = rig();
    rig.store().set_disk_low(true);
    let old = rig.connect(Connect { version: ProtocolVersion::V311, ..connect("old") });
    assert_eq!(send(&mut rig, old, "kept/t", AtLeastOnce, false), [""; 0]);
    assert!(rig.is_closed(old));
}

#[test]
fn a_full_disk_still_allows_unstored_messages_and_delivery_of_stored_ones() {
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

/// Simulates a second of disk pressure, in a cluster so large that this broker's share is 16 KiB.
fn tick(rig: &Rig) {
    rig.store().set_disk_low(true);
    rig.store().measure_allowance(None, 64, 0);
    rig.store().allowance().refund_unused();
}

/// Connects with a QoS 1 will, and returns the connection if it is accepted.
fn with_will(rig: &mut Rig, connect: Connect<'_>, topic: &str) -> Option<ConnectionId> {
    tick(rig);
    let will = Some(Will { qos: AtLeastOnce, payload: &[0; 500], ..will(topic, 0) });
    let id = rig.open();
    rig.send(id, &Packet::Connect(Connect { will, ..connect }));
    (!rig.is_closed(id)).then_some(id)
}

#[test]
fn every_accepted_will_is_stored_and_only_those_that_take_space_are_limited() {
    for (keeping, device) in [
        (WillStorage::StandAlone, connect("a")),
        (WillStorage::Replicated, connect("a")),
        (WillStorage::Replicated, returning("a")),
    ] {
        let (mut rig, ..) = rig();
        rig.store().wills().set_storage(keeping);
        let mut accepted = |topic| {
            (0..60)
                .filter_map(|_| with_will(&mut rig, device, topic).map(|id| rig.lose(id)))
                .count()
        };
        assert_eq!(accepted("other"), 60);
        let stored = accepted("kept/t") as u64;
        assert!((10..33).contains(&stored), "{stored}");
        assert_eq!(rig.store().totals().messages, stored);
    }
}

#[test]
fn connected_wills_and_new_sessions_are_limited() {
    for has_will in [true, false] {
        let (mut rig, ..) = rig();
        let refusals = (0..100).find_map(|number| {
            tick(&rig);
            let (name, id) = (format!("device-{number}"), rig.open());
            let will = Some(Will { retain: true, ..will("t", 0) });
            let device =
                if has_will { Connect { will, ..connect(&name) } } else { returning(&name) };
            rig.send(id, &Packet::Connect(device));
            rig.is_closed(id).then(|| super::reason::refusals(&mut rig, id))
        });
        assert!(refusals.unwrap()[0].2.as_ref().unwrap().contains("disk is nearly full"));
    }
}

#[test]
fn a_consumer_connects_resubscribes_and_reads_after_the_allowance_is_used_up() {
    let (mut rig, _, publisher) = rig();
    send(&mut rig, publisher, "kept/t", AtLeastOnce, true);
    tick(&rig);
    while rig.store().allowance().try_charge(DiskUse::Priority, 1) {}
    let consumer = with_will(&mut rig, returning("d"), "gone").unwrap();
    assert_eq!(rig.received(consumer).len(), 2);
    rig.send(consumer, &Packet::PubAck(ack(1)));
    rig.send(consumer, &subscribe(1, "kept/#", AtLeastOnce));
    assert!(rig.received(consumer)[1].starts_with("PUBLISH kept/t q0"));
    rig.send(consumer, &subscribe(2, "new", AtLeastOnce));
    assert!(rig.received(consumer)[0].contains("97"));
    assert_eq!((rig.store().totals().messages, rig.engine.counters().limits.wills), (0, 1));
}

#[test]
fn no_message_overtakes_a_rejection_that_waits_for_an_earlier_acknowledgement() {
    let (mut rig, _, publisher) = rig();
    rig.answers.sessions = false;
    for packet_id in 1..=3 {
        rig.store().set_disk_low(packet_id == 2);
        rig.send(publisher, &Packet::Publish(publish("kept/t", AtLeastOnce, packet_id, "x")));
    }
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(publisher), ["PUBACK #1", "PUBACK #2 0x97", "PUBACK #3 0x97"]);
    assert_eq!(send(&mut rig, publisher, "kept/t", AtLeastOnce, false), ["PUBACK #1"]);
}
