//! Tests when a topic's current retained value is sent again, and when it must not be.

use super::retained_order::*;
use super::rig::*;
use super::two_engines::{carry, subscribe_at};
use crate::engine::*;
use crate::state::WillStorage;

#[test]
fn a_value_is_not_resent_when_its_replacement_fails_or_is_in_transit() {
    let mut rig = stalled(WillStorage::Replicated);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.subscribe(a, "t", AtMostOnce);
    store(&rig, "t", "2");
    for (payload, outcome) in [("1", CommitOutcome::Committed), ("2", CommitOutcome::Refused)] {
        retain(&mut rig, p, payload);
        complete(&mut rig, outcome);
    }
    rig.wait(1_000);
    retain(&mut rig, p, "3");
    commit(&mut rig);
    assert_eq!(rig.numbers(a), [1, 2, 3]);
    rig.answers.barriers = false;
    retain(&mut rig, p, "4");
    store(&rig, "t", "4");
    rig.wait(1_000);
    assert!(rig.received(a).is_empty());
    commit(&mut rig);
    rig.answers.barriers = true;
    assert_eq!(payloads(&mut rig, a), ["4"]);
}

#[test]
fn a_late_value_is_corrected_although_the_replica_has_not_applied_the_newer_one() {
    let mut rig = stalled(WillStorage::StandAlone);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.subscribe(a, "t", AtMostOnce);
    rig.answers.barriers = false;
    ["2", "1"].iter().for_each(|payload| retain(&mut rig, p, payload));
    store(&rig, "t", "1");
    rig.wait(200);
    store(&rig, "t", "2");
    rig.answers.barriers = true;
    assert_eq!(payloads(&mut rig, a), ["2", "1", "2"]);
}

#[test]
fn a_durable_subscriber_ends_with_the_stored_value_when_qos_0_and_1_race() {
    for (is_qos0_stored, expected) in [(true, ["0", "1", "0"]), (false, ["1", "0", "1"])] {
        let (mut left, mut right) = cluster();
        let (p, q, a) = (left.client("p"), left.client("q"), right.connect(returning("a")));
        subscribe_at(&mut right, &mut left, a, "t");
        if is_qos0_stored {
            retain_at_qos1(&mut left, q, "1");
            retain(&mut left, p, "0");
            carry(&mut left, &mut right);
            right.hear_from(&mut left);
        } else {
            retain(&mut left, p, "0");
            retain_at_qos1(&mut left, q, "1");
            right.hear_from(&mut left);
            carry(&mut left, &mut right);
        }
        right.wait(100);
        right.wait(100);
        assert_eq!(payloads(&mut right, a), expected);
    }
}

#[test]
fn a_new_subscription_does_not_cancel_the_correction_of_another() {
    let mut rig = stalled(WillStorage::StandAlone);
    let (p, a, b) = (rig.client("p"), rig.client("a"), rig.client("b"));
    rig.subscribe(a, "t", AtMostOnce);
    retain(&mut rig, p, "1");
    ["1", "2"].iter().for_each(|payload| store(&rig, "t", payload));
    subscribe_now(&mut rig, b, "t", AtMostOnce);
    rig.wait(100);
    assert_eq!(payloads(&mut rig, a), ["1", "2"]);
}

#[test]
fn a_new_subscription_gets_no_correction_for_what_happened_before_it() {
    for client in [connect("a"), returning("a")] {
        for (value, expected) in [("2", &["1", "2"][..]), ("", &["1"])] {
            let mut rig = Rig::durable();
            let (p, a) = (rig.client("p"), rig.connect(client));
            rig.subscribe(a, "t", AtLeastOnce);
            retain(&mut rig, p, "1");
            rig.send(a, &unsubscribe(2, "t"));
            retain(&mut rig, p, value);
            subscribe_now(&mut rig, a, "t", AtLeastOnce);
            rig.wait(100);
            assert_eq!(payloads(&mut rig, a), expected);
        }
    }
}

#[test]
fn a_value_is_not_resent_after_a_barrier_that_skipped_a_broker() {
    let mut rig = stalled(WillStorage::StandAlone);
    let (p, a) = (rig.client("p"), rig.client("a"));
    rig.subscribe(a, "t", AtMostOnce);
    retain(&mut rig, p, "1");
    ["1", "2"].iter().for_each(|payload| store(&rig, "t", payload));
    rig.answers.barriers = false;
    for (is_partial, expected) in [(true, 1), (false, 2)] {
        rig.wait(100);
        let mut barrier = rig.barriers.pop().unwrap();
        barrier.is_partial = is_partial;
        rig.engine.on_barrier_passed(rig.now, barrier);
        rig.wait(100);
        assert_eq!(rig.numbers(a), [expected]);
    }
}
