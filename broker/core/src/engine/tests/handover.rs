//! Tests that a session handover does not lose, duplicate or reorder concurrent publishes.

use super::rig::*;
use super::two_engines::other;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::{ClientId, ConnectionId};

const CLAIM: Claim = Claim { term: 1, seq: 9 };

/// An engine whose interest changes and handover backlogs the test delivers.
fn engine(seed: u64) -> Rig {
    let mut rig = Rig::with(EngineConfig { seed, ..EngineConfig::default() }, open_policy());
    rig.answers.rest = false;
    rig
}

fn publish_one(rig: &mut Rig, at: ConnectionId, number: u16, qos: crate::types::QoS) {
    rig.send(at, &Packet::Publish(publish("t", qos, number, &number.to_string())));
}

/// Hands all batches for the other engine over.
fn carry_messages(from: &mut Rig, to: &mut Rig) {
    loop {
        let batch = from.engine.take_forward(other());
        if batch.is_empty() {
            return to.settle();
        }
        to.engine.deliver_forwarded(to.now, &batch);
    }
}

fn take_effect<T>(rig: &mut Rig, pick: impl Fn(&Effect) -> Option<T>) -> T {
    let found = rig.effects.iter().enumerate().find_map(|(at, effect)| Some((at, pick(effect)?)));
    let (at, found) = found.unwrap_or_else(|| panic!("not among {:?}", rig.effects));
    rig.effects.remove(at);
    found
}

/// Moves the session of `a` from `left` to `right`, and returns the new connection.
pub(super) fn move_session(left: &mut Rig, right: &mut Rig) -> ConnectionId {
    right.answers.claim = false;
    right.answers.interest = false;
    let a = right.open();
    right.send(a, &Packet::Connect(returning("a")));
    let state = left.engine.hand_over_session(left.now, &ClientId::new("a"), CLAIM, false);
    left.settle();
    assert!(state.is_some() && left.engine.claims().all(|(id, _)| id.as_str() != "a"));
    let outcome = ClaimOutcome::Granted { claim: CLAIM, session: state };
    right.engine.on_claim(right.now, a, outcome);
    right.settle();
    a
}

/// Propagates the interest of `right`, and confirms its barriers.
pub(super) fn announce(left: &mut Rig, right: &mut Rig) {
    let is_interest = |effect: &mut Effect| matches!(effect, Effect::Interest { .. });
    for effect in right.effects.extract_if(.., is_interest).collect::<Vec<_>>() {
        let Effect::Interest { seq, changes } = effect else { continue };
        left.learn(changes.into_iter().map(|change| change.to_remote(other(), None)));
        right.engine.on_interest_confirmed(right.now, seq);
    }
    right.settle();
}

pub(super) fn fetch(left: &mut Rig, right: &mut Rig) {
    let claim = take_effect(right, |effect| match effect {
        Effect::FetchRemainder { claim } => Some(*claim),
        _ => None,
    });
    left.engine.request_remainder(claim);
    left.settle();
    let messages = take_effect(left, |effect| match effect {
        Effect::Remainder { messages, .. } => Some(messages.clone()),
        _ => None,
    });
    right.engine.on_remainder(right.now, claim, Some(messages));
    right.settle();
    // The copies arrive as late as they can.
    carry_messages(left, right);
    announce(left, right);
}

#[test]
fn messages_published_during_a_handover_arrive_once_and_in_order() {
    for qos in [AtLeastOnce, ExactlyOnce] {
        let (mut left, mut right) = (engine(1), engine(2));
        let (old, p) = (left.connect(returning("a")), left.client("p"));
        left.subscribe(old, "t", ExactlyOnce);
        left.lose(old);
        publish_one(&mut left, p, 1, qos);
        let a = move_session(&mut left, &mut right);
        publish_one(&mut left, p, 2, qos);
        announce(&mut left, &mut right);
        publish_one(&mut left, p, 3, qos);
        assert_eq!(right.received(a), [""; 0], "CONNACK waits for what came to the old place");
        fetch(&mut left, &mut right);
        publish_one(&mut left, p, 4, qos);
        carry_messages(&mut left, &mut right);
        let number = |packet: String| packet.split('"').nth(1).map(str::to_owned);
        let numbers: Vec<_> = right.received(a).into_iter().filter_map(number).collect();
        assert_eq!(numbers, ["1", "2", "3", "4"], "{qos:?}");
        assert_eq!(left.engine.counters().queued_messages, 0);
        assert_eq!((left.engine.counters().sessions, left.engine.counters().subscriptions), (1, 0));
    }
}

#[test]
fn an_early_copy_is_discarded_unless_the_previous_engine_is_gone() {
    for is_gone in [false, true] {
        let (mut left, mut right) = (engine(1), engine(2));
        // Another subscriber makes `left` forward the topic before the handover.
        right.answers.interest = false;
        let neighbour = right.client("neighbour");
        right.send(neighbour, &subscribe(1, "t", ExactlyOnce));
        announce(&mut left, &mut right);
        let (old, p) = (left.connect(returning("a")), left.client("p"));
        left.subscribe(old, "t", ExactlyOnce);
        left.lose(old);
        if !is_gone {
            publish_one(&mut left, p, 1, ExactlyOnce);
        }
        let a = move_session(&mut left, &mut right);
        if is_gone {
            publish_one(&mut left, p, 1, ExactlyOnce);
        }
        carry_messages(&mut left, &mut right);
        announce(&mut left, &mut right);
        match is_gone {
            true => right.engine.on_remainder(right.now, CLAIM, None),
            false => fetch(&mut left, &mut right),
        }
        right.settle();
        assert_eq!(right.received(a), ["CONNACK 0x00 present", r#"PUBLISH t q2 #1 "1""#]);
    }
}

#[test]
fn an_early_qos_1_copy_is_kept_if_the_previous_engine_returns_nothing() {
    let (mut left, mut right) = (engine(1), engine(2));
    let (old, p) = (left.connect(returning("a")), right.client("p"));
    left.subscribe(old, "t", AtLeastOnce);
    left.lose(old);
    let a = move_session(&mut left, &mut right);
    publish_one(&mut right, p, 1, AtLeastOnce);
    announce(&mut left, &mut right);
    fetch(&mut left, &mut right);
    assert_eq!(right.received(a), ["CONNACK 0x00 present", r#"PUBLISH t q1 #1 "1""#]);
}

#[test]
fn a_session_handed_over_again_before_its_remainder_arrives_loses_no_messages() {
    let (mut left, mut right) = (engine(1), engine(2));
    let (old, p) = (left.connect(returning("a")), left.client("p"));
    left.subscribe(old, "t", AtLeastOnce);
    let a = move_session(&mut left, &mut right);
    publish_one(&mut left, p, 1, AtLeastOnce);
    announce(&mut left, &mut right);
    publish_one(&mut left, p, 2, AtLeastOnce);
    carry_messages(&mut left, &mut right);
    // The session returns to its first engine, which still holds its backlog.
    let claim = Claim { seq: CLAIM.seq + 1, ..CLAIM };
    let state = right.engine.hand_over_session(right.now, &ClientId::new("a"), claim, false);
    right.settle();
    assert!(right.closed.contains(&a));
    left.answers.claim = false;
    let a = left.open();
    left.send(a, &Packet::Connect(returning("a")));
    left.engine.on_claim(left.now, a, ClaimOutcome::Granted { claim, session: state });
    left.settle();
    publish_one(&mut left, p, 3, AtLeastOnce);
    right.engine.request_remainder(claim);
    right.settle();
    let barrier = take_effect(&mut right, |effect| match effect {
        Effect::Interest { seq, changes } if changes.is_empty() => Some(*seq),
        _ => None,
    });
    right.engine.on_interest_confirmed(right.now, barrier);
    fetch(&mut left, &mut right);
    let messages = take_effect(&mut right, |effect| match effect {
        Effect::Remainder { messages, .. } => Some(messages.clone()),
        _ => None,
    });
    left.effects.clear();
    left.engine.on_remainder(left.now, claim, Some(messages));
    left.settle();
    let expected = [
        "CONNACK 0x00 present",
        r#"PUBLISH t q1 #1 "1""#,
        r#"PUBLISH t q1 #2 "2""#,
        r#"PUBLISH t q1 #3 "3""#,
    ];
    assert_eq!(left.received(a), expected);
}

#[test]
fn an_unfetched_handover_remainder_expires() {
    let mut left = engine(1);
    let (old, p) = (left.connect(returning("a")), left.client("p"));
    left.subscribe(old, "t", AtLeastOnce);
    left.engine.hand_over_session(left.now, &ClientId::new("a"), CLAIM, false);
    left.settle();
    publish_one(&mut left, p, 1, AtLeastOnce);
    assert_eq!(left.engine.counters().queued_messages, 1);
    left.wait(10_000);
    assert_eq!(
        (left.engine.counters().queued_messages, left.engine.counters().subscriptions),
        (0, 0)
    );
    left.engine.request_remainder(CLAIM);
    left.settle();
    let messages = take_effect(&mut left, |effect| match effect {
        Effect::Remainder { messages, .. } => Some(messages.len()),
        _ => None,
    });
    assert_eq!(messages, 0);
}
