//! Tests per-topic authorisation by an identity provider.

use std::sync::Arc;

use broker_policy::Action::{self, Publish as Write, Receive, Subscribe as Filter};
use broker_policy::external_user::{ExternalUser, with_will};

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::{ConnectionId, QoS};

const NOTHING: [&str; 0] = [];

/// Connects `ann`, who may have a will on `gone`. Leaves the CONNACK and later packets unread.
pub(super) fn enter(rig: &mut Rig, connect: Connect<'_>) -> ConnectionId {
    let ann = ExternalUser { source: "web".into(), is_asked: true, ..ExternalUser::default() };
    enter_as(rig, connect, with_will(&ann.stored_name("ann"), "gone", Some(true)).unwrap())
}

/// Connects the external user with this stored name.
pub(super) fn enter_as(rig: &mut Rig, connect: Connect<'_>, username: Arc<str>) -> ConnectionId {
    let id = rig.open();
    rig.answers.authenticate = false;
    rig.send(id, &Packet::Connect(connect));
    rig.answers.authenticate = true;
    rig.engine.delegate_acl_to_provider(id, None);
    let (username, proof) = (Some(username), AuthMethod::Source);
    rig.engine.on_authenticated(rig.now, id, AuthOutcome::Accepted { username, proof });
    rig.settle();
    id
}

/// Connects `ann`, and subscribes her to `#`.
fn subscribed(rig: &mut Rig, connect: Connect<'_>) -> ConnectionId {
    let ann = enter(rig, connect);
    rig.send(ann, &subscribe(1, "#", AtLeastOnce));
    answer(rig, Filter, "#", true, 0);
    assert_eq!(rig.received(ann)[1..], ["SUBACK #1 0x01"]);
    ann
}

/// Checks the only pending request, and responds a millisecond later.
#[track_caller]
pub(super) fn answer(
    rig: &mut Rig,
    action: Action,
    topic: &str,
    is_allowed: bool,
    kept_millis: u64,
) {
    rig.settle();
    let asked: Vec<_> =
        rig.effects.drain(..).filter(|one| matches!(one, Effect::AuthorizeTopics { .. })).collect();
    let [Effect::AuthorizeTopics { connection, .. }] = asked[..] else { panic!("{asked:?}") };
    assert_eq!(asked, [Effect::AuthorizeTopics { connection, action, topics: vec![topic.into()] }]);
    let answer = TopicDecision {
        query: topic.into(),
        is_allowed: Some(is_allowed),
        until: rig.now.plus(kept_millis),
    };
    rig.wait(1);
    rig.engine.on_acl_response(rig.now, connection, action, vec![answer]);
    rig.settle();
}

fn send(rig: &mut Rig, from: ConnectionId, topic: &str, qos: QoS, id: u16) {
    rig.send(from, &Packet::Publish(publish(topic, qos, id, "x")));
}

#[test]
fn a_publish_waits_in_order_for_its_acl_decision_without_blocking_other_clients() {
    let mut rig = Rig::new();
    let (ann, other) = (enter(&mut rig, connect("ann")), rig.client("other"));
    rig.received(ann);
    rig.subscribe(other, "#", AtMostOnce);
    send(&mut rig, ann, "a", AtLeastOnce, 1);
    send(&mut rig, ann, "b", AtLeastOnce, 2);
    send(&mut rig, ann, "a", AtLeastOnce, 3);
    send(&mut rig, other, "free", AtMostOnce, 0);
    assert_eq!(rig.received(other), ["PUBLISH free q0 \"x\""]);
    assert_eq!(rig.received(ann), NOTHING);
    answer(&mut rig, Write, "a", true, 100);
    assert_eq!(rig.received(ann), ["PUBACK #1"]);
    answer(&mut rig, Write, "b", false, 100);
    let acknowledged = rig.received(ann);
    assert!(acknowledged[0].starts_with("PUBACK #2 0x87"), "{acknowledged:?}");
    assert_eq!(acknowledged[1..], ["PUBACK #3"]);
    assert_eq!(rig.received(other), ["PUBLISH a q0 \"x\""; 2]);
    assert_eq!(rig.resumed.last(), Some(&ann));
    assert_eq!(rig.engine.counters().publishes_received, [1, 3, 0]);
}

#[test]
fn a_permission_ends_when_its_cached_decision_expires() {
    let mut rig = Rig::new();
    let ann = subscribed(&mut rig, connect("ann"));
    send(&mut rig, ann, "a", AtMostOnce, 0);
    answer(&mut rig, Write, "a", true, 200);
    answer(&mut rig, Receive, "a", true, 100);
    send(&mut rig, ann, "a", AtMostOnce, 0);
    assert_eq!(rig.received(ann).len(), 2);
    rig.wait(100);
    send(&mut rig, ann, "a", AtMostOnce, 0);
    answer(&mut rig, Receive, "a", false, 0);
    rig.wait(100);
    send(&mut rig, ann, "a", AtMostOnce, 0);
    answer(&mut rig, Write, "a", false, 0);
    assert_eq!(rig.received(ann), NOTHING);
    rig.wait(100);
    send(&mut rig, ann, "a", AtMostOnce, 0);
    answer(&mut rig, Write, "a", true, 0);
    answer(&mut rig, Receive, "a", true, 0);
    assert_eq!(rig.received(ann).len(), 1, "the subscription has outlasted the denial");
}

#[test]
fn a_refused_filter_makes_no_subscription() {
    for (mut rig, connect) in [(Rig::new(), connect("ann")), (Rig::durable(), returning("ann"))] {
        let ann = enter(&mut rig, connect);
        rig.send(ann, &subscribe(1, "a/+", AtLeastOnce));
        answer(&mut rig, Filter, "a/+", false, 0);
        assert!(rig.received(ann)[1].starts_with("SUBACK #1 0x87"));
        assert_eq!(rig.engine.counters().subscriptions, 0);
    }
}

#[test]
fn deliveries_wait_in_order_for_acl_decisions_in_every_kind_of_session() {
    for (mut rig, connect, qos) in [
        (Rig::new(), connect("ann"), AtMostOnce),
        (Rig::new(), connect("ann"), AtLeastOnce),
        (Rig::durable(), returning("ann"), AtMostOnce),
        (Rig::durable(), returning("ann"), AtLeastOnce),
    ] {
        let (ann, other) = (subscribed(&mut rig, connect), rig.client("other"));
        for (id, topic) in (1..).zip(["a", "secret", "b", "a"]) {
            send(&mut rig, other, topic, qos, id * u16::from(qos.as_u8()));
        }
        assert_eq!(rig.received(ann), NOTHING);
        for topic in ["a", "secret", "b", "a"] {
            answer(&mut rig, Receive, topic, topic != "secret", 0);
        }
        let received = rig.received(ann);
        let topics: Vec<_> = received.iter().filter_map(|one| one.split(' ').nth(1)).collect();
        assert_eq!(topics, ["a", "b", "a"], "{qos:?}");
        assert_eq!(rig.engine.counters().dropped.receive_denied, 1);
    }
}

#[test]
fn undecided_messages_stay_queued_and_are_all_authorized_again_at_the_next_login() {
    for mut rig in [Rig::new(), Rig::durable()] {
        let (ann, other) = (subscribed(&mut rig, returning("ann")), rig.client("other"));
        send(&mut rig, other, "sent", AtLeastOnce, 1);
        answer(&mut rig, Receive, "sent", true, 1_000);
        send(&mut rig, other, "waits", AtLeastOnce, 2);
        assert_eq!(rig.received(ann), ["PUBLISH sent q1 #1 \"x\""]);
        rig.lose(ann);
        rig.effects.clear();
        let ann = enter(&mut rig, returning("ann"));
        assert_eq!(rig.received(ann).len(), 1);
        answer(&mut rig, Receive, "sent", false, 0);
        answer(&mut rig, Receive, "waits", true, 0);
        assert_eq!(rig.received(ann), ["PUBLISH waits q1 #2 \"x\""]);
    }
}

#[test]
fn retained_messages_wait_for_their_acl_decisions() {
    let mut rig = Rig::new();
    let other = rig.client("other");
    for topic in ["a", "b"] {
        rig.send(
            other,
            &Packet::Publish(Publish { retain: true, ..publish(topic, AtMostOnce, 0, "x") }),
        );
    }
    let ann = subscribed(&mut rig, connect("ann"));
    answer(&mut rig, Receive, "a", false, 0);
    answer(&mut rig, Receive, "b", true, 0);
    let received = rig.received(ann);
    assert!(received.len() == 1 && received[0].starts_with("PUBLISH b"), "{received:?}");
}

#[test]
fn a_connection_caches_a_bounded_number_of_acl_decisions() {
    let mut rig = Rig::new();
    let ann = enter(&mut rig, connect("ann"));
    for topic in (0..1_000).chain([0]).map(|number| format!("a/{number}")) {
        send(&mut rig, ann, &topic, AtMostOnce, 0);
        answer(&mut rig, Write, &topic, true, 1_000_000);
    }
}

#[test]
fn a_retained_message_that_a_provider_has_allowed_is_not_withheld() {
    let config = EngineConfig::default().with(|it| it.retained.check_source = true);
    let mut rig = Rig::durable_with(config);
    let (ann, reader) = (enter(&mut rig, connect("ann")), rig.client("reader"));
    rig.send(ann, &Packet::Publish(Publish { retain: true, ..publish("a", AtMostOnce, 0, "x") }));
    answer(&mut rig, Write, "a", true, 0);
    rig.send(reader, &subscribe(1, "a", AtMostOnce));
    assert!(rig.received(reader).iter().any(|packet| packet.contains("retain")));
}

#[test]
fn neither_a_delayed_message_nor_a_will_bypasses_the_provider() {
    let mut config = EngineConfig::default();
    (config.delayed.messages_max, config.delayed.bytes_max, config.delayed.seconds_max) =
        (9, 999, 9);
    let mut rig = Rig::with(config, open_policy());
    let ann = enter(&mut rig, Connect { will: Some(will("refused", 0)), ..connect("ann") });
    let reader = rig.client("reader");
    rig.subscribe(reader, "#", AtMostOnce);
    for topic in ["$delayed/1/a", "$delayed/1/gone"] {
        send(&mut rig, ann, topic, AtLeastOnce, 1);
        assert!(rig.received(ann).pop().unwrap().starts_with("PUBACK #1 0x87"), "{topic}");
    }
    rig.lose(ann);
    assert_eq!(rig.received(reader), NOTHING);
}

#[test]
fn a_shared_subscription_needs_permission_as_written_and_for_its_real_filter() {
    for (refused, code) in [("a", "0x87"), ("$share/g/a", "0x87"), ("b", "0x01")] {
        let mut rig = Rig::new();
        let ann = enter(&mut rig, connect("ann"));
        rig.send(ann, &subscribe(1, "$share/g/a", AtLeastOnce));
        let request = rig.effects.drain(..).find(|it| matches!(it, Effect::AuthorizeTopics { .. }));
        let Some(Effect::AuthorizeTopics { topics, .. }) = request else { panic!("no request") };
        let until = rig.now;
        let decide = |query: crate::engine::TopicAuthRequest| TopicDecision {
            is_allowed: Some(&*query.topic != refused),
            query,
            until,
        };
        rig.engine.on_acl_response(until, ann, Filter, topics.into_iter().map(decide).collect());
        rig.settle();
        assert!(rig.received(ann)[1].contains(code), "{refused}");
    }
}
