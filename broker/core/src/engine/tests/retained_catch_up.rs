//! Tests retained messages that are being committed while a client subscribes.

use super::handover::{announce, fetch, move_session};
use super::rig::*;
use super::two_engines::{carry, other};
use crate::codec::packet::*;
use crate::engine::*;
use crate::retained::{RetainedChange, RetainedMessage};
use crate::types::{ConnectionId, Millis};

/// Longer than any message can be in flight.
const LONG: u64 = 10_000;

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.answers.propose = false;
    rig
}

fn retain(rig: &mut Rig, at: ConnectionId, payload: &str) {
    let publish = Publish { retain: true, ..publish("t", AtLeastOnce, 1, payload) };
    rig.send(at, &Packet::Publish(publish));
}

/// Retains what has been proposed so far, in order.
fn commit(rig: &mut Rig) {
    for effect in std::mem::take(&mut rig.effects) {
        if let Effect::Propose { proposal, change } = effect {
            rig.retained.commit(*change);
            rig.engine.on_committed(rig.now, proposal, CommitOutcome::Committed);
            rig.settle();
        }
    }
}

fn subscribe_now(rig: &mut Rig, at: ConnectionId, filter: &str, qos: crate::types::QoS) {
    rig.send(at, &subscribe(1, filter, qos));
}

fn messages(rig: &mut Rig, at: ConnectionId) -> Vec<String> {
    rig.wait(LONG);
    let received = rig.received(at);
    received.into_iter().filter(|packet| packet.starts_with("PUBLISH")).collect()
}

#[test]
fn a_subscriber_gets_a_message_that_is_being_retained_during_its_subscribe() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    retain(&mut rig, p, "x");
    subscribe_now(&mut rig, a, "+", AtMostOnce);
    commit(&mut rig);
    assert_eq!(messages(&mut rig, a), [r#"PUBLISH t q0 retain "x""#]);
}

#[test]
fn a_subscriber_that_got_the_old_retained_value_also_gets_its_replacement() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    retain(&mut rig, p, "old");
    commit(&mut rig);
    retain(&mut rig, p, "new");
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    commit(&mut rig);
    let expected = [r#"PUBLISH t q0 retain "old""#, r#"PUBLISH t q0 retain "new""#];
    assert_eq!(messages(&mut rig, a), expected);
    // Deletion also counts as a change.
    retain(&mut rig, p, "");
    rig.send(a, &unsubscribe(2, "t"));
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    commit(&mut rig);
    let live = r#"PUBLISH t q0 """#;
    let expected = [live, r#"PUBLISH t q0 retain "new""#, r#"PUBLISH t q0 """#];
    assert_eq!(messages(&mut rig, a), expected);
}

#[test]
fn resubscribing_after_a_live_delivery_sends_the_message_again_as_retained() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    retain(&mut rig, p, "x");
    rig.send(a, &unsubscribe(2, "t"));
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    commit(&mut rig);
    let expected = [r#"PUBLISH t q0 "x""#, r#"PUBLISH t q0 retain "x""#];
    assert_eq!(messages(&mut rig, a), expected);
}

#[test]
fn a_subscriber_that_got_the_new_value_live_is_not_sent_the_old_one() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    retain(&mut rig, p, "old");
    commit(&mut rig);
    rig.answers.interest = false;
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    retain(&mut rig, p, "new");
    rig.engine.on_interest_confirmed(rig.now, InterestSeq(1));
    rig.settle();
    commit(&mut rig);
    assert_eq!(messages(&mut rig, a), [r#"PUBLISH t q0 "new""#]);
}

#[test]
fn a_value_delivered_live_is_not_repeated_by_catch_up() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    retain(&mut rig, p, "missed");
    subscribe_now(&mut rig, a, "t", ExactlyOnce);
    for payload in ["1", "2", "2"] {
        retain(&mut rig, p, payload);
    }
    commit(&mut rig);
    let expected = [r#"PUBLISH t q1 #1 "1""#, r#"PUBLISH t q1 #2 "2""#, r#"PUBLISH t q1 #3 "2""#];
    assert_eq!(messages(&mut rig, a), expected);
}

#[test]
fn a_live_copy_that_arrives_long_after_the_commit_is_delivered_too() {
    let (mut here, mut there) = (rig(), rig());
    here.answers.interest = false;
    there.answers.interest = false;
    let (p, a) = (there.client("p"), here.client("a"));
    subscribe_now(&mut here, a, "t", AtLeastOnce);
    carry(&mut here, &mut there);
    retain(&mut there, p, "x");
    for effect in std::mem::take(&mut there.effects) {
        if let Effect::Propose { change, .. } = effect {
            here.retained.commit(*change);
        }
    }
    here.wait(1000);
    let batch = there.engine.take_forward(other());
    here.engine.deliver_forwarded(here.now, &batch);
    let expected = [r#"PUBLISH t q1 #1 retain "x""#, r#"PUBLISH t q1 #2 "x""#];
    assert_eq!(messages(&mut here, a), expected);
}

fn payloads(rig: &mut Rig, at: ConnectionId) -> Vec<String> {
    let payload = |packet: &String| packet.split('"').nth(1).unwrap().to_owned();
    messages(rig, at).iter().map(payload).collect()
}

/// Commits a retained message without a live copy.
fn store(rig: &Rig, topic: &str, payload: &str) {
    let publish = Publish { retain: true, ..publish(topic, AtLeastOnce, 1, payload) };
    let message = RetainedMessage::new(&publish, Millis::NEVER).ok();
    rig.retained.commit(RetainedChange { topic: topic.into(), message });
}

#[test]
fn a_publish_that_repeats_a_missed_value_is_delivered() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    retain(&mut rig, p, "on");
    subscribe_now(&mut rig, a, "t", AtLeastOnce);
    commit(&mut rig);
    rig.wait(200);
    retain(&mut rig, p, "on");
    retain(&mut rig, p, "off");
    commit(&mut rig);
    assert_eq!(payloads(&mut rig, a), ["on", "on", "off"]);
}

#[test]
fn a_late_live_copy_does_not_hide_the_next_missed_value() {
    let mut rig = rig();
    let (p, a) = (rig.client("p"), rig.client("a"));
    subscribe_now(&mut rig, a, "t", AtLeastOnce);
    store(&rig, "t", "on");
    rig.wait(200);
    retain(&mut rig, p, "on");
    store(&rig, "t", "off");
    assert_eq!(payloads(&mut rig, a), ["on", "on", "off"]);
}

#[test]
fn an_automatic_subscription_gets_a_value_that_is_being_committed() {
    for (mut rig, client) in [(rig(), connect("a")), (Rig::durable(), returning("a"))] {
        let auto = AutoSubscription { filter: "t".into(), options: SubscriptionOptions::default() };
        rig.engine.config.auto_subscriptions = [auto].into();
        let a = rig.connect(client);
        store(&rig, "t", "x");
        assert_eq!(payloads(&mut rig, a), ["x"]);
    }
}

#[test]
fn an_automatic_subscription_gets_a_value_that_was_published_before_connack() {
    let mut rig = rig();
    let p = rig.client("p");
    let auto = AutoSubscription { filter: "t".into(), options: SubscriptionOptions::default() };
    rig.engine.config.auto_subscriptions = [auto].into();
    rig.answers.interest = false;
    let a = rig.connect_returning("a");
    retain(&mut rig, p, "x");
    rig.engine.on_interest_confirmed(rig.now, InterestSeq(1));
    commit(&mut rig);
    assert_eq!(payloads(&mut rig, a), ["x"]);
}

#[test]
fn an_unfinished_search_continues_on_the_next_connection() {
    for moves in [false, true] {
        let (mut left, mut right) = (rig(), rig());
        right.answers.rest = false;
        for topic in ["1", "2", "3"] {
            store(&left, topic, topic);
            store(&right, topic, topic);
        }
        let mut slow = returning("a");
        slow.properties.receive_maximum = Some(1);
        let old = left.connect(slow);
        subscribe_now(&mut left, old, "+", AtLeastOnce);
        left.lose(old);
        left.wait(LONG);
        let received = if moves {
            let a = move_session(&mut left, &mut right);
            announce(&mut left, &mut right);
            fetch(&mut left, &mut right);
            payloads(&mut right, a)
        } else {
            let a = left.connect_returning("a");
            payloads(&mut left, a)
        };
        assert_eq!(received, ["1", "2", "3"], "moves: {moves}");
    }
}

#[test]
fn a_session_that_moves_gets_a_value_that_is_being_committed() {
    for step in ["before", "during", "after"] {
        let (mut left, mut right) = (rig(), rig());
        right.answers.rest = false;
        let old = left.connect(returning("a"));
        left.subscribe(old, "t", AtLeastOnce);
        if step == "before" {
            store(&left, "t", "x");
            store(&right, "t", "x");
        }
        let a = move_session(&mut left, &mut right);
        announce(&mut left, &mut right);
        if step == "during" {
            store(&right, "t", "x");
            right.wait(200);
        }
        fetch(&mut left, &mut right);
        if step == "after" {
            store(&right, "t", "x");
        }
        assert_eq!(payloads(&mut right, a), ["x"], "committed {step} the move");
    }
}

#[test]
fn a_client_that_reconnects_gets_only_the_values_that_it_missed() {
    let mut rig = rig();
    let (p, old) = (rig.client("p"), rig.connect(returning("a")));
    // The test store scans from its first topic, so the missed one has to sort first.
    store(&rig, "seen", "seen");
    subscribe_now(&mut rig, old, "+", AtMostOnce);
    retain(&mut rig, p, "live");
    let a = rig.connect_returning("a");
    commit(&mut rig);
    store(&rig, "missed", "missed");
    assert_eq!(payloads(&mut rig, a), ["missed"]);
}
