//! Tests for bulk cleanup after a broker failure or a user's removal.

use broker_policy::{Impact, Policy};

use crate::state::testing::*;
use crate::state::*;
use crate::types::{Claim, NodeId, QoS};

const GONE: Operation<'_> = Operation::NodeGone { node: NodeId(7), start: 1 };

/// A fleet, and an offline session that queues all wills.
fn watched(devices: usize) -> Machine {
    let mut machine = Machine::with_fleet(devices);
    let watcher = session("watcher", machine.attach("watcher"));
    machine.subscribe(watcher, "gone/#", QoS::AtLeastOnce);
    machine.run_one(detach(watcher, 0));
    machine
}

/// Devices in the last shard, which a scan reaches last.
fn last_devices() -> Vec<String> {
    (0..300).map(|number| format!("d{number:04}")).filter(|id| shard_of(id) == SHARDS - 1).collect()
}

#[test]
fn a_dead_brokers_wills_are_published_in_slices_and_in_the_order_of_earlier_levels() {
    let (mut sliced, mut earlier) = (watched(300), watched(300));
    earlier.store.set_feature_level(6);
    assert_eq!(earlier.run(&[GONE]).live.len(), 300);
    assert!(earlier.step().is_none());
    assert!(sliced.run(&[GONE]).live.len() < 30);
    assert!(sliced.store.processes().is_empty(), "the leader would propose it again");
    assert!(sliced.run_until_idle(|totals| totals.offline.sessions) < 30);
    assert_eq!(sliced.payloads("watcher"), earlier.payloads("watcher"));
    assert_eq!(sliced.store.totals().offline, earlier.store.totals().offline);
}

#[test]
fn slices_end_at_the_same_sessions_on_a_broker_that_read_a_snapshot() {
    let mut pair = [watched(150), watched(150)];
    for machine in &mut pair {
        machine.publish("all/x", "x", QoS::AtLeastOnce);
        machine.publish("own/d0007/x", "y", QoS::AtLeastOnce);
        machine.run_one(GONE);
    }
    while let Some(step) = pair[0].step() {
        pair[1].restore();
        assert_eq!(pair[1].step().unwrap().ready, step.ready);
    }
    assert!(pair[1].step().is_none());
}

#[test]
fn a_device_that_returns_before_its_turn_has_no_will_published_and_stays_connected() {
    let (mut machine, ids) = (watched(300), last_devices());
    machine.run_one(GONE);
    machine.connect_device(&ids[0], false);
    machine.connect_device(&ids[1], true);
    machine.run_one(Operation::DiscardClaimed { claim: Claim::default(), client_id: &ids[2] });
    // Neither an administrator nor another user is that device.
    machine.run_one(Operation::Discard { client_id: &ids[3] });
    machine.attach(&ids[4]);
    machine.run_until_idle(|_| 0);
    let wills = machine.payloads("watcher");
    assert!(wills.len() == 297 && ids[..3].iter().all(|id| !wills.contains(id)));
    assert!(ids[..2].iter().all(|id| machine.store.sessions().attachment_of(id).is_some()));
}

#[test]
fn a_deleted_users_sessions_end_in_slices_and_a_namesake_resumes_none() {
    for impact in [Impact::Users(["fleet".to_owned()].into()), Impact::Everyone] {
        let (mut machine, ids) = (watched(300), last_devices());
        // The machine's own policy has the name again.
        machine.store.end_denied(&impact, &machine.policy, &Policy::default());
        assert_eq!(machine.store.totals().sessions, 301);
        machine.restore();
        let outcome = machine.connect_device(&ids[0], false).outcomes[0];
        assert!(matches!(outcome, OperationOutcome::Attached { session_present: false, .. }));
        machine.run_one(detach(
            session(&ids[1], machine.store.sessions().attachment_of(&ids[1]).unwrap().1),
            0,
        ));
        assert!(machine.run_until_idle(|totals| totals.sessions) < 30);
        assert_eq!(machine.store.totals().sessions, 2);
        assert!(machine.payloads("watcher").is_empty());
    }
}

#[test]
fn an_erasure_of_many_sessions_is_done_only_when_all_have_ended() {
    let mut machine = watched(300);
    let forget = || Operation::Forget { username: "fleet", topics: Vec::new() };
    assert_eq!(machine.run(&[forget(), forget()]).outcomes, [OperationOutcome::Stale; 2]);
    assert!(machine.run_until_idle(|totals| totals.sessions) < 30);
    assert_eq!(machine.run_one(forget()), OperationOutcome::Done);
    assert_eq!((machine.store.totals().sessions, machine.store.totals().messages), (1, 0));
}

#[test]
fn an_erasure_is_done_only_when_a_long_queue_has_gone() {
    let mut machine = Machine::with_fleet(1);
    for _ in 0..150 {
        machine.publish("all/x", "x", QoS::AtLeastOnce);
    }
    let forget = || Operation::Forget { username: "fleet", topics: Vec::new() };
    assert_eq!(machine.run_one(forget()), OperationOutcome::Stale);
    machine.run_until_idle(|_| 0);
    assert_eq!(
        (machine.run_one(forget()), machine.store.totals().messages),
        (OperationOutcome::Done, 0)
    );
}

#[test]
fn a_burst_of_policy_changes_shares_one_sweep() {
    let (mut machine, closed) = (watched(300), Policy::default());
    machine.store.end_denied(&Impact::Users(["fleet".to_owned()].into()), &machine.policy, &closed);
    for _ in 0..200 {
        assert_eq!(
            count_accesses(|| machine.store.end_denied(&Impact::Everyone, &closed, &closed)),
            0
        );
    }
    assert!(machine.run_until_idle(|totals| totals.sessions) < 30);
    assert_eq!(machine.store.totals().sessions, 1, "the first change has barred the fleet");
}

#[test]
fn a_later_policy_change_spares_the_session_of_a_user_who_is_admitted_again() {
    let mut machine = Machine::with_fleet(300);
    machine.store.end_denied(&Impact::Everyone, &machine.policy, &Policy::default());
    machine.connect_device("new", false);
    machine.store.end_denied(&Impact::Everyone, &machine.policy, &machine.policy);
    machine.run_until_idle(|_| 0);
    assert!(machine.store.sessions().contains("new") && machine.store.totals().sessions == 1);
}
