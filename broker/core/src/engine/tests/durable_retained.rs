//! Tests the storage, rejection and ordering of retained messages for durable sessions.

use super::rig::*;
use crate::codec::encode;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::{ConnectionId, QoS};

const SECOND: u64 = 1_000;

fn retained<'a>(topic: &'a str, qos: QoS, id: u16, payload: &'a str) -> Packet<'a> {
    Packet::Publish(Publish { retain: true, ..publish(topic, qos, id, payload) })
}

fn retained_payload(rig: &Rig, topic: &str) -> Option<Vec<u8>> {
    let messages = rig.retained.0.lock().unwrap();
    messages.get(topic).map(|message| message.as_publish().unwrap().payload.to_vec())
}

/// Delivers the packets in a single read.
fn send_together(rig: &mut Rig, from: ConnectionId, packets: &[Packet<'_>]) {
    let mut bytes = Vec::new();
    packets.iter().for_each(|packet| encode(packet, V5, &mut bytes).unwrap());
    rig.send_bytes(from, &bytes);
}

#[test]
fn a_lost_retained_delivery_to_a_new_subscription_is_retried() {
    for outcome in [SessionsOutcome::Refused, SessionsOutcome::Unknown] {
        let mut rig = Rig::durable();
        let publisher = rig.client("p");
        for topic in ["t/1", "t/2"] {
            rig.send(publisher, &retained(topic, AtLeastOnce, 1, "old"));
        }
        let subscriber = rig.connect(returning("s"));
        rig.answers.sessions = false;
        rig.send(subscriber, &subscribe(1, "t/+", AtLeastOnce));
        rig.commit_held();
        assert_eq!(rig.received(subscriber), ["SUBACK #1 0x01"]);
        rig.answer_held(&outcome);
        assert!(!rig.has_held(), "not at once: nothing says that it would be taken");
        // The subscriber receives a newer value once, and never the old one.
        rig.send(publisher, &retained("t/1", AtMostOnce, 0, "new"));
        assert_eq!(rig.received(subscriber), [r#"PUBLISH t/1 q0 "new""#]);
        rig.wait(SECOND);
        rig.answer_held(&outcome);
        rig.answers.sessions = true;
        rig.wait(SECOND);
        assert_eq!(rig.received(subscriber), [r#"PUBLISH t/2 q1 #1 retain "old""#]);
        assert!(rig.engine.durable.get().unwrap().is_idle());
    }
}

#[test]
fn lost_retained_deliveries_are_not_retried_after_unsubscribe() {
    for is_lost_first in [true, false] {
        let mut rig = Rig::durable();
        let publisher = rig.client("p");
        rig.send(publisher, &retained("t", AtLeastOnce, 1, "x"));
        let subscriber = rig.connect(returning("s"));
        rig.answers.sessions = false;
        rig.send(subscriber, &subscribe(1, "t", AtLeastOnce));
        rig.commit_held();
        if is_lost_first {
            rig.answer_held(&SessionsOutcome::Refused);
        }
        let deliver = std::mem::take(&mut rig.effects);
        rig.answers.sessions = true;
        rig.send(subscriber, &unsubscribe(2, "t"));
        rig.effects.extend(deliver);
        rig.answer_held(&SessionsOutcome::Refused);
        rig.wait(2 * SECOND);
        assert_eq!(rig.received(subscriber), ["SUBACK #1 0x01", "UNSUBACK #2 0x00"]);
    }
}

#[test]
fn of_two_retained_messages_in_one_read_the_later_one_stays_whatever_their_qos() {
    for (first, second) in [(AtLeastOnce, AtMostOnce), (AtMostOnce, AtLeastOnce)] {
        let mut rig = Rig::durable();
        let subscriber = rig.connect(returning("s"));
        rig.subscribe(subscriber, "t", AtLeastOnce);
        let publisher = rig.client("p");
        let packets = [retained("t", first, 1, "first"), retained("t", second, 1, "second")];
        send_together(&mut rig, publisher, &packets);
        assert_eq!(retained_payload(&rig, "t").unwrap(), b"second");
    }
}

#[test]
fn ordinary_messages_around_a_retained_message_share_one_proposal() {
    let mut rig = Rig::durable();
    let subscriber = rig.connect(returning("s"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let publisher = rig.client("p");
    rig.answers.sessions = false;
    let message = |id| Packet::Publish(publish("t", AtLeastOnce, id, "x"));
    let packets = [message(1), retained("other", AtMostOnce, 0, "x"), message(2)];
    send_together(&mut rig, publisher, &packets);
    let proposals = rig.effects.iter();
    let proposals = proposals.filter(|effect| matches!(effect, Effect::ProposeSessions { .. }));
    assert_eq!(proposals.count(), 1);
}

#[test]
fn a_retained_message_that_no_durable_session_can_store_is_rejected_atomically() {
    let most = 130;
    let config = EngineConfig::default().with(|it| it.sessions.durable_bytes_max = most);
    let mut rig = Rig::durable_with(config);
    rig.state.as_mut().unwrap().limits.bytes_total_max = most;
    let subscriber = rig.connect(returning("s"));
    rig.subscribe(subscriber, "t/#", AtLeastOnce);
    rig.lose(subscriber);
    let (v5, v311) = (rig.client("v5"), rig.connect(Connect { version: V311, ..connect("v3") }));
    let payload = "x".repeat(60);
    rig.send(v5, &retained("t/1", AtLeastOnce, 1, &payload));
    assert_eq!(rig.received(v5), ["PUBACK #1"]);
    for (qos, expected) in [(AtLeastOnce, "PUBACK #2 0x97"), (ExactlyOnce, "PUBREC #2 0x97")] {
        rig.send(v5, &retained("t/2", qos, 2, &payload));
        assert!(rig.received(v5)[0].starts_with(expected));
    }
    rig.send(v311, &retained("t/2", AtLeastOnce, 2, &payload));
    assert_eq!(rig.received(v311), ["PUBACK #2"], "3.1.1 has no word for it");
    assert_eq!(retained_payload(&rig, "t/2"), None);
    // Messages that fit the queue, or have no subscriber, are unaffected.
    rig.send(v5, &retained("t/3", AtLeastOnce, 3, "x"));
    rig.send(v5, &retained("other", AtLeastOnce, 4, &payload));
    assert_eq!(rig.received(v5), ["PUBACK #3", "PUBACK #4 0x10"]);
    assert!(retained_payload(&rig, "t/3").is_some() && retained_payload(&rig, "other").is_some());
    assert_eq!(rig.engine.counters().dropped.queue_full, 3);
}

#[test]
fn a_durable_publishers_rejected_qos_2_message_frees_its_packet_id() {
    let config = EngineConfig::default().with(|it| it.sessions.queued_messages_total_max = 1);
    let mut rig = Rig::durable_with(config);
    let subscriber = rig.connect(returning("s"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let publisher = rig.connect(returning("p"));
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "fills")));
    rig.send(publisher, &Packet::Publish(publish("t", ExactlyOnce, 2, "refused")));
    // It waits until the subscriber counts as stalled.
    rig.wait(4_100);
    let received = rig.received(publisher);
    assert!(received[1].starts_with("PUBREC #2 0x97"), "{received:?}");
    rig.send(subscriber, &Packet::PubAck(ack(1)));
    rig.received(subscriber);
    rig.send(publisher, &Packet::Publish(publish("t", ExactlyOnce, 2, "another")));
    assert_eq!(rig.received(publisher), ["PUBREC #2"]);
    assert_eq!(rig.received(subscriber), [r#"PUBLISH t q1 #2 "another""#]);
}

#[test]
fn unsent_retained_messages_are_queued_for_the_next_connection() {
    let mut a = Rig::durable();
    let mut b = a.peer(2);
    let publisher = a.client("p");
    for number in 1..=200u16 {
        let qos = [AtLeastOnce, ExactlyOnce][usize::from(number % 2)];
        a.send(publisher, &retained(&format!("r/{number:03}"), qos, number, "x"));
    }
    let properties = ConnectProperties {
        session_expiry_seconds: Some(3600),
        receive_maximum: Some(10),
        ..ConnectProperties::default()
    };
    let subscriber = a.connect(Connect { properties, ..returning("s") });
    a.send(subscriber, &subscribe(1, "r/+", ExactlyOnce));
    assert_eq!(a.received(subscriber).len(), 11, "SUBACK, and as many as the window holds");
    a.lose(subscriber);
    b.hear_from(&mut a);
    let subscriber = b.open();
    b.send(subscriber, &Packet::Connect(returning("s")));
    let topics = b
        .received(subscriber)
        .into_iter()
        .filter_map(|packet| packet.strip_prefix("PUBLISH ").map(|rest| rest[..5].to_owned()));
    let expected: Vec<String> = (1..=200).map(|number| format!("r/{number:03}")).collect();
    assert_eq!(topics.collect::<Vec<_>>(), expected);
}

#[test]
fn a_message_retained_during_a_subscribe_reaches_the_session() {
    let mut a = Rig::durable();
    let mut b = a.peer(2);
    let publisher = a.client("p");
    a.answers.sessions = false;
    a.send(publisher, &retained("t", AtLeastOnce, 1, "new"));
    let subscriber = b.connect(returning("s"));
    b.send(subscriber, &subscribe(1, "t", AtLeastOnce));
    assert_eq!(b.received(subscriber), ["SUBACK #1 0x01"]);
    a.answers.sessions = true;
    a.commit_held();
    b.hear_from(&mut a);
    assert_eq!(b.received(subscriber), [r#"PUBLISH t q1 #1 "new""#]);
    assert_eq!(retained_payload(&a, "t").unwrap(), b"new");
}

#[test]
fn an_older_retained_message_is_not_delivered_after_a_newer_one() {
    let mut a = Rig::durable();
    let publisher = a.client("p");
    a.send(publisher, &retained("t", AtLeastOnce, 1, "old"));
    let subscriber = a.connect(returning("s"));
    a.answers.sessions = false;
    a.send(subscriber, &subscribe(1, "t", AtLeastOnce));
    a.commit_held();
    assert_eq!(a.received(subscriber), ["SUBACK #1 0x01"]);
    let deliver = std::mem::take(&mut a.effects);
    a.answers.sessions = true;
    a.send(publisher, &retained("t", AtLeastOnce, 2, "new"));
    a.effects.extend(deliver);
    a.commit_held();
    assert_eq!(a.received(subscriber), [r#"PUBLISH t q1 #1 "new""#]);
    assert!(a.engine.durable.get().unwrap().is_idle());
}
