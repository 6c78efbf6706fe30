//! Tests the order of retained messages against answers, other messages and new subscriptions.

use super::handover::{announce, fetch, move_session};
use super::rig::*;
use super::two_engines::{carry, other, subscribe_at};
use crate::codec::packet::*;
use crate::engine::*;
use crate::retained::{RetainedChange, RetainedMessage};
use crate::state::WillStorage;
use crate::types::{ConnectionId, Millis, QoS};

/// Longer than any message can be in flight.
const LONG: u64 = 10_000;

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.answers.propose = false;
    rig
}

/// A broker whose log has stopped.
pub(super) fn stalled(storage: WillStorage) -> Rig {
    let mut rig = Rig::durable();
    rig.store().wills().set_storage(storage);
    rig.answers.propose = false;
    rig
}

pub(super) fn retain(rig: &mut Rig, at: ConnectionId, payload: &str) {
    let publish = Publish { retain: true, ..publish("t", AtMostOnce, 0, payload) };
    rig.send(at, &Packet::Publish(publish));
}

/// Completes the proposals so far, in order.
pub(super) fn complete(rig: &mut Rig, outcome: CommitOutcome) {
    for effect in std::mem::take(&mut rig.effects) {
        if let Effect::Propose { proposal, change } = effect {
            if outcome == CommitOutcome::Committed {
                rig.retained.commit(*change);
            }
            rig.engine.on_committed(rig.now, proposal, outcome);
            rig.settle();
        }
    }
}

pub(super) fn commit(rig: &mut Rig) {
    complete(rig, CommitOutcome::Committed);
}

pub(super) fn subscribe_now(rig: &mut Rig, at: ConnectionId, filter: &str, qos: QoS) {
    rig.send(at, &subscribe(1, filter, qos));
}

fn messages(rig: &mut Rig, at: ConnectionId) -> Vec<String> {
    rig.settle();
    rig.wait(LONG);
    let received = rig.received(at);
    received.into_iter().filter(|packet| packet.starts_with("PUBLISH")).collect()
}

pub(super) fn payloads(rig: &mut Rig, at: ConnectionId) -> Vec<String> {
    let payload = |packet: &String| packet.split('"').nth(1).unwrap().to_owned();
    messages(rig, at).iter().map(payload).collect()
}

/// Commits a retained message without a live copy.
pub(super) fn store(rig: &Rig, topic: &str, payload: &str) {
    let publish = Publish { retain: true, ..publish(topic, AtLeastOnce, 1, payload) };
    let message = RetainedMessage::new(&publish, Millis::NEVER).ok();
    rig.retained.commit(RetainedChange { topic: topic.into(), message });
}

#[test]
fn a_retained_message_and_its_clients_later_ones_are_delivered_once_its_proposal_has_ended() {
    for filter in ["#", "$share/g/#"] {
        for outcome in [CommitOutcome::Committed, CommitOutcome::Refused, CommitOutcome::Failed] {
            let mut rig = stalled(WillStorage::Replicated);
            let (p, other, a) = (rig.client("p"), rig.client("other"), rig.client("a"));
            rig.subscribe(a, filter, AtMostOnce);
            retain(&mut rig, p, "1");
            rig.send(p, &Packet::Publish(publish("u", AtMostOnce, 0, "2")));
            retain(&mut rig, p, "3");
            rig.put(other, AtMostOnce, 0, "0");
            assert_eq!(payloads(&mut rig, a), ["0"], "{filter}");
            complete(&mut rig, outcome);
            rig.put(p, AtMostOnce, 0, "4");
            assert_eq!(payloads(&mut rig, a), ["1", "2", "3", "4"], "{filter} {outcome:?}");
        }
    }
}

#[test]
fn a_broker_without_a_quorum_to_wait_for_delivers_before_the_commit() {
    for storage in [WillStorage::StandAlone, WillStorage::CutOff] {
        let mut rig = stalled(storage);
        let (p, a) = (rig.client("p"), rig.client("a"));
        rig.subscribe(a, "t", AtMostOnce);
        retain(&mut rig, p, "1");
        assert_eq!(rig.numbers(a), [1], "{storage:?}");
    }
}

#[test]
fn a_held_message_goes_to_another_member_if_the_chosen_one_has_left() {
    let mut rig = stalled(WillStorage::Replicated);
    let (p, first, second) = (rig.client("p"), rig.client("first"), rig.client("second"));
    rig.subscribe(first, "$share/g/t", AtMostOnce);
    retain(&mut rig, p, "1");
    rig.subscribe(second, "$share/g/t", AtMostOnce);
    rig.lose(first);
    commit(&mut rig);
    assert_eq!(rig.numbers(second), [1]);
}

#[test]
fn a_publisher_pauses_when_many_messages_are_held_and_loses_none() {
    let mut rig = stalled(WillStorage::Replicated);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.subscribe(a, "t", AtMostOnce);
    retain(&mut rig, p, "0");
    (0..20).for_each(|_| rig.put(p, AtMostOnce, 0, &"1".repeat(50_000)));
    assert!(rig.engine.has_paused_input(p));
    commit(&mut rig);
    assert_eq!(payloads(&mut rig, a).len(), 21);
}

#[test]
fn a_new_subscriber_ends_with_the_value_that_was_being_committed() {
    let (old, new) = (r#"PUBLISH t q0 retain "old""#, r#"PUBLISH t q0 retain "new""#);
    for (storage, expected) in [
        (WillStorage::Replicated, vec![old, r#"PUBLISH t q0 "new""#]),
        (WillStorage::StandAlone, vec![new]),
    ] {
        let mut rig = stalled(storage);
        let (p, a) = (rig.client("p"), rig.client("a"));
        store(&rig, "t", "old");
        retain(&mut rig, p, "new");
        // Only a stand-alone broker's barrier waits for a slow commit.
        rig.answers.barriers = storage == WillStorage::Replicated;
        subscribe_now(&mut rig, a, "t", AtMostOnce);
        commit(&mut rig);
        rig.answers.barriers = true;
        assert_eq!(messages(&mut rig, a), expected);
    }
}

#[test]
fn resubscribing_after_a_live_delivery_sends_the_message_again_as_retained() {
    let mut rig = stalled(WillStorage::Replicated);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.answers.barriers = false;
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    retain(&mut rig, p, "x");
    commit(&mut rig);
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    rig.answers.barriers = true;
    assert_eq!(messages(&mut rig, a), [r#"PUBLISH t q0 "x""#, r#"PUBLISH t q0 retain "x""#]);
}

#[test]
fn a_subscriber_that_got_the_new_value_live_is_not_sent_the_old_one() {
    let mut rig = stalled(WillStorage::StandAlone);
    let (p, a) = (rig.client("p"), rig.client("a"));
    store(&rig, "t", "old");
    rig.answers.barriers = false;
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    retain(&mut rig, p, "new");
    rig.answers.barriers = true;
    assert_eq!(messages(&mut rig, a), [r#"PUBLISH t q0 "new""#]);
}

#[test]
fn a_slow_lookup_skips_a_value_whose_live_copy_is_in_transit() {
    let mut rig = stalled(WillStorage::Replicated);
    let mut slow = connect("a");
    slow.properties.receive_maximum = Some(1);
    let (p, a) = (rig.client("p"), rig.connect(slow));
    ["s", "t"].iter().for_each(|topic| store(&rig, topic, "old"));
    subscribe_now(&mut rig, a, "+", AtLeastOnce);
    assert_eq!(payloads(&mut rig, a), ["old"]);
    retain(&mut rig, p, "new");
    store(&rig, "t", "new");
    rig.send(a, &Packet::PubAck(ack(1)));
    commit(&mut rig);
    assert_eq!(messages(&mut rig, a), [r#"PUBLISH t q0 "new""#]);
}

#[test]
fn an_automatic_subscription_gets_a_value_that_is_being_committed() {
    for client in [connect("a"), returning("a")] {
        let mut rig = stalled(WillStorage::StandAlone);
        let auto = AutoSubscription { filter: "t".into(), options: SubscriptionOptions::default() };
        rig.engine.config.auto_subscriptions = [auto].into();
        rig.answers.barriers = false;
        let a = rig.connect(client);
        store(&rig, "t", "x");
        rig.answers.barriers = true;
        assert_eq!(payloads(&mut rig, a), ["x"]);
    }
}

#[test]
fn an_engine_that_ends_routes_its_held_messages() {
    let mut rig = stalled(WillStorage::Replicated);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.subscribe(a, "t", AtMostOnce);
    retain(&mut rig, p, "1");
    assert!(rig.engine.has_unrouted_messages());
    rig.engine.route_all_held(rig.now);
    assert_eq!((rig.numbers(a), rig.engine.has_unrouted_messages()), (vec![1], false));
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

pub(super) fn retain_at_qos1(rig: &mut Rig, at: ConnectionId, payload: &str) {
    let publish = Publish { retain: true, ..publish("t", AtLeastOnce, 1, payload) };
    rig.send(at, &Packet::Publish(publish));
}

/// Two brokers with one state, whose forwards wait for [`carry`].
pub(super) fn cluster() -> (Rig, Rig) {
    let mut left = Rig::durable();
    let mut right = left.peer(2);
    right.retained = left.retained.clone();
    right.engine.retained = left.retained.clone();
    left.store().wills().set_storage(WillStorage::Replicated);
    (left.answers.interest, right.answers.interest) = (false, false);
    (left, right)
}

#[test]
fn an_answer_waits_until_the_request_has_reached_every_broker() {
    let (mut left, mut right) = cluster();
    let (app, gateway) = (left.client("app"), right.client("gateway"));
    subscribe_at(&mut right, &mut left, gateway, "t");
    retain(&mut left, app, "1");
    carry(&mut left, &mut right);
    right.answers.barriers = false;
    retain(&mut right, gateway, "2");
    assert_eq!(right.numbers(gateway), [1]);
    // A publisher that never stops does not starve the answer.
    retain(&mut left, app, "3");
    carry(&mut left, &mut right);
    let barrier = right.barriers.pop().unwrap();
    right.engine.on_barrier_passed(right.now, barrier);
    right.settle();
    assert_eq!(right.numbers(gateway), [3, 2]);
}

#[test]
fn a_value_arrives_once_while_a_durable_subscription_changes_from_qos_0() {
    for (is_subscribe_first, value) in [(false, "1"), (true, "1"), (false, ""), (true, "")] {
        let mut rig = Rig::durable();
        let (p, a) = (rig.client("p"), rig.connect(returning("a")));
        rig.subscribe(a, "t", AtMostOnce);
        rig.answers.sessions = false;
        subscribe_now(&mut rig, a, "t", AtLeastOnce);
        let Some(Effect::ProposeSessions { proposal, operations, .. }) = rig.effects.pop() else {
            panic!("no proposal");
        };
        rig.answers.sessions = true;
        let applied = is_subscribe_first.then(|| rig.apply_sessions(operations.clone()));
        retain_at_qos1(&mut rig, p, value);
        let applied = applied.unwrap_or_else(|| rig.apply_sessions(operations));
        rig.engine.on_batch_committed(rig.now, proposal, SessionsOutcome::Applied(applied));
        assert_eq!(payloads(&mut rig, a), [value], "{is_subscribe_first}");
    }
}

#[test]
fn a_durable_session_that_is_taken_over_after_suback_gets_its_retained_message() {
    let mut left = Rig::durable();
    let mut right = left.peer(2);
    store(&left, "t", "1");
    let old = left.connect(returning("a"));
    left.answers.sessions = false;
    subscribe_now(&mut left, old, "t", AtLeastOnce);
    left.commit_held();
    assert_eq!(left.received(old), ["SUBACK #1 0x01"]);
    let new = right.connect_returning("a");
    left.commit_held();
    right.hear_from(&mut left);
    assert_eq!(messages(&mut right, new), [r#"PUBLISH t q1 #1 retain "1""#]);
}

#[test]
fn a_value_waits_for_another_engines_stored_value_but_not_for_its_own() {
    let (mut left, mut right) = cluster();
    let (p, q) = (left.client("p"), right.client("q"));
    (left.answers.barriers, right.answers.barriers) = (false, false);
    ["1", "2"].iter().for_each(|payload| retain(&mut left, p, payload));
    retain(&mut right, q, "3");
    assert_eq!((left.engine.has_paused_input(p), right.engine.has_paused_input(q)), (false, true));
}

#[test]
fn a_value_stored_while_a_durable_subscription_changes_to_qos_0_arrives() {
    let mut rig = Rig::durable();
    let (p, a) = (rig.client("p"), rig.connect(returning("a")));
    rig.subscribe(a, "t", AtLeastOnce);
    rig.answers.sessions = false;
    subscribe_now(&mut rig, a, "t", AtMostOnce);
    retain(&mut rig, p, "1");
    store(&rig, "t", "2");
    rig.commit_held();
    assert_eq!(rig.received(a).last().unwrap(), r#"PUBLISH t q0 retain "2""#);
}

#[test]
fn a_value_waits_for_its_engines_last_one_if_a_durable_queue_could_reorder_them() {
    let (mut left, _) = cluster();
    let (p, q) = (left.client("p"), left.client("q"));
    left.answers.barriers = false;
    retain(&mut left, p, "1");
    retain_at_qos1(&mut left, q, "2");
    assert!(left.engine.has_paused_input(q));
}

#[test]
fn a_value_at_another_qos_waits_although_no_durable_subscriber_is_known() {
    let (mut left, _) = cluster();
    let p = left.client("p");
    (left.answers.barriers, left.answers.propose) = (false, false);
    retain(&mut left, p, "1");
    retain_at_qos1(&mut left, p, "2");
    assert!(left.engine.has_paused_input(p));
}

#[test]
fn qos_0_waits_behind_a_retained_value_although_no_durable_subscriber_is_known() {
    let (mut left, _) = cluster();
    let p = left.client("p");
    left.answers.sessions = false;
    retain_at_qos1(&mut left, p, "1");
    left.put(p, AtMostOnce, 0, "2");
    assert!(left.engine.has_paused_input(p));
}

#[test]
fn a_held_message_is_acknowledged_once_it_has_reached_the_other_brokers() {
    for (is_retained, is_forwarded) in [(true, true), (true, false), (false, false)] {
        let (mut left, mut right) = cluster();
        let (p, a) = (left.client("p"), right.client("a"));
        subscribe_at(&mut right, &mut left, a, if is_forwarded { "t" } else { "v" });
        left.learn([RemoteInterest::Peers { kept: other().bit(), stale: 0 }]);
        (left.answers.barriers, left.answers.propose, left.answers.sessions) =
            (false, false, false);
        if is_retained {
            retain_at_qos1(&mut left, p, "1");
        } else {
            retain(&mut left, p, "1");
            left.send(p, &Packet::Publish(publish("u", AtLeastOnce, 1, "2")));
        }
        assert!(left.barriers.is_empty() && left.received(p).is_empty());
        left.commit_held();
        commit(&mut left);
        if is_forwarded || !is_retained {
            assert!(left.received(p).is_empty());
            let barrier = left.barriers.pop().unwrap();
            left.engine.on_barrier_passed(left.now, barrier);
        }
        assert!(left.received(p)[0].starts_with("PUBACK #1"));
    }
}

#[test]
fn a_value_arrives_once_between_pipelined_subscriptions_at_qos_0_and_1() {
    let mut rig = Rig::durable();
    let (p, a) = (rig.client("p"), rig.connect(returning("a")));
    rig.answers.sessions = false;
    let [first, second] = [AtMostOnce, AtLeastOnce].map(|qos| {
        subscribe_now(&mut rig, a, "t", qos);
        let Some(Effect::ProposeSessions { proposal, operations, .. }) = rig.effects.pop() else {
            panic!("no proposal");
        };
        (proposal, SessionsOutcome::Applied(rig.apply_sessions(operations)))
    });
    rig.answers.sessions = true;
    rig.engine.on_batch_committed(rig.now, first.0, first.1);
    rig.settle();
    retain_at_qos1(&mut rig, p, "1");
    rig.engine.on_batch_committed(rig.now, second.0, second.1);
    assert_eq!(payloads(&mut rig, a), ["1"]);
}
