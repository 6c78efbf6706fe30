//! Unit tests of the rollout planner.

use broker_admin_api::Role;
use jiff::{SignedDuration, Timestamp};

use super::simulated::{Roll, seconds};
use super::{HaltReason, NextStep, Readiness, RestartReason, WaitReason};

/// Settled brokers whose spec now has another version.
fn upgrade(brokers: usize, version: &str) -> Roll {
    let mut roll = Roll::settled(brokers);
    roll.set_desired_version(version);
    roll
}

fn restarted(step: &NextStep) -> &str {
    match step {
        NextStep::Restart { broker, .. } => broker,
        other => panic!("expected a restart, got {other:?}"),
    }
}

fn wait_reason(step: &NextStep) -> WaitReason {
    match step {
        NextStep::Wait { reason, .. } => *reason,
        other => panic!("expected a wait, got {other:?}"),
    }
}

#[test]
fn up_to_date_brokers_are_not_restarted() {
    assert_eq!(Roll::settled(3).next_step(), NextStep::Done);
}

#[test]
fn followers_are_restarted_highest_ordinal_first() {
    let roll = upgrade(3, "0.2.0");
    let step = roll.next_step();
    let reason = RestartReason::VersionChanged;
    assert_eq!(step, NextStep::Restart { broker: "b-2".to_owned(), reason });
}

#[test]
fn the_leader_transfers_leadership_and_restarts_last() {
    let mut roll = upgrade(3, "0.2.0");
    let taken = roll.run_to_the_end();
    assert_eq!(taken, ["b-2", "b-1", "transfer from b-0", "b-0"]);
}

#[test]
fn leadership_goes_to_a_broker_that_is_up_to_date() {
    let mut roll = Roll::settled(3);
    roll.wanted.template = "t2".to_owned();
    roll.brokers[1].template = "t2".to_owned();
    roll.brokers[2].template = "t2".to_owned();
    let NextStep::TransferLeadership { broker, to } = roll.next_step() else { panic!() };
    assert_eq!(broker, "b-0");
    assert_ne!(to, roll.cluster.brokers[0].node_id);
}

#[test]
fn the_next_broker_waits_until_the_last_one_has_been_ready_for_a_while() {
    let mut roll = upgrade(3, "0.2.0");
    roll.execute(&roll.next_step());
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
    roll.advance_time(seconds(5));
    roll.make_ready(2);
    roll.advance_time(seconds(9));
    let step = roll.next_step();
    assert_eq!(wait_reason(&step), WaitReason::BrokerNotSettled);
    assert!(format!("{step:?}").contains("ready for 9 s of 10 s"), "{step:?}");
    roll.advance_time(seconds(1));
    assert_eq!(restarted(&roll.next_step()), "b-1");
}

#[test]
fn a_broker_that_does_not_enforce_the_policy_blocks_the_rollout() {
    let mut roll = upgrade(3, "0.2.0");
    roll.wanted.policy_revision = Some("r2".to_owned());
    let step = roll.next_step();
    assert_eq!(wait_reason(&step), WaitReason::BrokerNotSettled);
    assert!(format!("{step:?}").contains("does not enforce the policy"));
}

#[test]
fn a_broker_that_has_not_caught_up_blocks_the_rollout() {
    let mut roll = upgrade(3, "0.2.0");
    roll.cluster.brokers[1].matched = 3;
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
}

#[test]
fn a_missing_broker_blocks_the_rollout() {
    let mut roll = upgrade(3, "0.2.0");
    roll.brokers[1].is_running = false;
    roll.cluster.brokers[1].is_up = false;
    roll.cluster.elect();
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
}

#[test]
fn a_paused_rollout_restarts_nothing() {
    let mut roll = upgrade(3, "0.2.0");
    roll.settings.is_paused = true;
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::Paused);
}

#[test]
fn a_version_that_does_not_start_stops_the_rollout_after_one_broker() {
    let mut roll = upgrade(3, "9.9.9");
    roll.execute(&roll.next_step());
    roll.brokers[2].failure = Some("ErrImagePull: not found".to_owned());
    let NextStep::Halt { broker, reason, message } = roll.next_step() else { panic!() };
    assert_eq!((broker.as_str(), reason), ("b-2", HaltReason::BrokerNotReady));
    assert!(message.contains("ErrImagePull") && message.contains("9.9.9"), "{message}");
    assert_eq!(roll.plan().len(), 4);
}

#[test]
fn a_broker_that_stays_unready_stops_the_rollout_at_the_deadline() {
    let mut roll = upgrade(3, "0.2.0");
    roll.execute(&roll.next_step());
    roll.advance_time(SignedDuration::from_secs(299));
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
    roll.advance_time(seconds(1));
    assert!(matches!(roll.next_step(), NextStep::Halt { .. }));
}

#[test]
fn setting_the_old_version_back_replaces_the_broken_broker_at_once() {
    let mut roll = upgrade(3, "9.9.9");
    roll.execute(&roll.next_step());
    roll.brokers[2].failure = Some("ErrImagePull: not found".to_owned());
    roll.set_desired_version("0.1.0");
    assert_eq!(restarted(&roll.next_step()), "b-2");
    roll.execute(&roll.next_step());
    roll.make_ready(2);
    roll.advance_time(seconds(10));
    assert_eq!(roll.next_step(), NextStep::Done);
}

#[test]
fn broken_brokers_are_replaced_without_waiting_for_each_other() {
    let mut roll = upgrade(3, "0.2.0");
    for at in 0..3 {
        roll.crash_broker(at, "CrashLoopBackOff");
    }
    roll.cluster.elect();
    let first = roll.next_step();
    roll.execute(&first);
    let second = roll.next_step();
    assert_ne!(restarted(&first), restarted(&second));
}

#[test]
fn brokers_that_are_unready_during_an_election_are_not_treated_as_broken() {
    let mut roll = upgrade(3, "0.2.0");
    roll.cluster.leader = None;
    for broker in &mut roll.brokers {
        broker.readiness = Readiness::Unready(roll.now);
    }
    roll.advance_time(seconds(3));
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
}

#[test]
fn a_broken_broker_that_the_quorum_needs_is_not_restarted() {
    let mut roll = upgrade(3, "0.2.0");
    roll.crash_broker(2, "CrashLoopBackOff");
    roll.brokers[2].version = "0.2.0".to_owned();
    roll.brokers[1].readiness = Readiness::Unready(Timestamp::UNIX_EPOCH);
    let step = roll.next_step();
    assert!(!matches!(step, NextStep::Restart { .. }), "{step:?}");
}

#[test]
fn a_single_broker_is_restarted_without_a_transfer() {
    let roll = upgrade(1, "0.2.0");
    assert_eq!(restarted(&roll.next_step()), "b-0");
}

#[test]
fn clients_are_moved_away_before_their_broker_is_restarted() {
    let mut roll = Roll::settled(3);
    roll.cluster.brokers.iter_mut().for_each(|broker| broker.connections = 25);
    roll.set_desired_version("0.2.0");
    let step = roll.next_step();
    assert_eq!(step, NextStep::Drain { broker: "b-2".to_owned() });
    roll.execute(&step);
    // Far longer than a broker may be unready otherwise.
    roll.advance_time(SignedDuration::from_mins(20));
    let step = roll.next_step();
    assert_eq!(wait_reason(&step), WaitReason::Draining);
    assert!(format!("{step:?}").contains("25 clients are still connected to b-2"), "{step:?}");
    let taken = roll.run_to_the_end();
    let expected = ["b-2", "drain b-1", "b-1", "transfer from b-0", "drain b-0", "b-0"];
    assert_eq!(taken, expected);
}

#[test]
fn a_drain_ends_when_its_broker_is_not_to_be_restarted_any_more() {
    let mut roll = Roll::settled(3);
    roll.cluster.brokers[2].connections = 25;
    roll.set_desired_version("0.2.0");
    roll.execute(&roll.next_step());
    roll.settings.is_paused = true;
    let end = NextStep::EndDrain { broker: "b-2".to_owned() };
    assert_eq!(roll.next_step(), end);
    roll.settings.is_paused = false;
    roll.set_desired_version("0.1.0");
    assert_eq!(roll.next_step(), end);
    // A halted rollout needs no broker to be drained.
    roll.set_desired_version("0.2.0");
    roll.brokers[1].version = "0.2.0".to_owned();
    roll.crash_broker(1, "CrashLoopBackOff");
    assert_eq!(roll.next_step(), end);
    roll.make_ready(1);
    roll.brokers[1].version = "0.1.0".to_owned();
    roll.set_desired_version("0.1.0");
    roll.execute(&end);
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::BrokerNotSettled);
    assert_eq!(roll.run_to_the_end(), [""; 0]);
}

#[test]
fn a_single_broker_keeps_its_clients_until_it_stops() {
    let mut roll = Roll::settled(1);
    roll.cluster.brokers[0].connections = 25;
    roll.set_desired_version("0.2.0");
    assert_eq!(restarted(&roll.next_step()), "b-0");
}

#[test]
fn a_departing_broker_counts_for_the_quorum_while_it_is_a_voter() {
    // The third of three voters is the leader: still running, but no longer desired.
    let mut roll = Roll::settled(3);
    roll.wanted.brokers = 2;
    roll.wanted.is_membership_aligned = false;
    roll.cluster.leader = Some(roll.cluster.brokers[2].node_id);
    roll.set_desired_version("0.2.0");
    roll.crash_broker(0, "the disk is gone");
    roll.advance_time(seconds(60));
    roll.brokers[1].readiness = Readiness::Unready(Timestamp::UNIX_EPOCH);
    // The one that is dead may be replaced; the other one is needed.
    let step = roll.next_step();
    assert_eq!(restarted(&step), "b-0");
    roll.brokers[0].readiness = Readiness::Unready(roll.now);
    roll.brokers[0].version = "0.2.0".to_owned();
    roll.brokers[0].failure = None;
    assert!(!matches!(roll.next_step(), NextStep::Restart { .. }), "{:?}", roll.next_step());
}

#[test]
fn nothing_is_restarted_while_the_membership_changes() {
    let mut roll = upgrade(3, "0.2.0");
    roll.wanted.is_membership_aligned = false;
    assert_eq!(wait_reason(&roll.next_step()), WaitReason::MembershipChanging);
}

#[test]
fn a_spec_change_during_a_rollout_changes_which_brokers_are_outdated() {
    let mut roll = upgrade(3, "0.2.0");
    roll.execute(&roll.next_step());
    roll.make_ready(2);
    roll.advance_time(seconds(10));
    roll.set_desired_version("0.1.0");
    assert_eq!(restarted(&roll.next_step()), "b-2");
    roll.execute(&roll.next_step());
    roll.make_ready(2);
    roll.advance_time(seconds(10));
    assert_eq!(roll.next_step(), NextStep::Done);
}

#[test]
fn the_plan_lists_every_step_with_its_reason_and_the_blocker_of_the_first() {
    let mut roll = upgrade(3, "0.2.0");
    roll.settings.is_paused = true;
    roll.cluster.brokers[2].connections = 4_000;
    let steps = roll.plan();
    let listed: Vec<_> = steps
        .iter()
        .map(|step| {
            format!("{} {} {}", step.action, step.broker.as_deref().unwrap_or("-"), step.reason)
        })
        .collect();
    let expected = [
        "Restart b-2 VersionChanged",
        "Restart b-1 VersionChanged",
        "TransferLeadership b-0 LeaderGoesLast",
        "Restart b-0 VersionChanged",
        "Finish - Compatible",
    ];
    assert_eq!(listed, expected);
    let first =
        "from 0.1.0 to 0.2.0; clients: 4000; about 40s; waiting: spec.rollout.paused is set";
    assert_eq!(steps[0].message, first);
    assert_eq!(steps[4].message, "0.2.0 is compatible with 0.1.0; about 1m 20s in total");
}

#[test]
fn a_new_version_is_planned_before_its_template_is_known() {
    let mut roll = Roll::settled(3);
    roll.wanted.template = String::new();
    assert!(roll.plan().is_empty());
    roll.set_desired_version("0.2.0");
    assert_eq!(roll.plan().len(), 5);
}

#[test]
fn there_is_no_plan_when_nothing_is_out_of_date() {
    let roll = Roll::settled(3);
    assert!(roll.plan().is_empty());
    assert_eq!(roll.observe()[0].status.as_ref().unwrap().raft.role, Role::Leader);
}
