//! Tests the replicated wills of in-memory sessions.

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::engine::{Effect, EngineConfig, SessionsOutcome};
use crate::state::{Operation, WillOperation, WillStorage};
use crate::types::{ConnectionId, NodeId};

const GONE: &str = r#"PUBLISH will/a q0 "gone""#;

fn device() -> Connect<'static> {
    Connect { will: Some(will("will/a", 0)), ..connect("a") }
}

fn watched(mut rig: Rig) -> (Rig, ConnectionId) {
    rig.store().wills().set_storage(WillStorage::Replicated);
    let watcher = rig.client("watcher");
    rig.subscribe(watcher, "will/#", AtMostOnce);
    (rig, watcher)
}

fn lose_node_2(leader: &mut Rig) {
    leader.commit(&Operation::NodeGone { node: NodeId(2), start: 1 });
    leader.commit(&Operation::Will(WillOperation::PublishOrphans));
}

#[test]
fn a_will_survives_broker_failure_and_a_partitioned_broker_closes_the_connection() {
    let (mut leader, watcher) = watched(Rig::durable());
    let (mut other, watcher_there) = watched(leader.peer(2));
    other.store().set_disk_low(true);
    let a = other.connect(device());
    lose_node_2(&mut leader);
    assert_eq!(leader.received(watcher), [GONE]);
    other.hear_from(&mut leader);
    assert!(other.is_closed(a) && !other.is_closed(watcher_there));
    assert_eq!(other.received(watcher_there), [""; 0]);
}

#[test]
fn reconnecting_with_any_session_type_cancels_the_will() {
    for (back, dies) in
        [device(), connect("a"), returning("a")].iter().flat_map(|it| [(it, true), (it, false)])
    {
        let (mut leader, watcher) = watched(Rig::durable());
        let (mut other, watcher_there) = watched(leader.peer(2));
        let old = other.connect(device());
        leader.connect(*back);
        if dies {
            lose_node_2(&mut leader)
        } else {
            other.lose(old)
        }
        assert_eq!([leader.received(watcher), other.received(watcher_there)], [[""; 0]; 2]);
    }
}

#[test]
fn a_will_cancellation_is_retried_until_committed() {
    let (mut rig, watcher) = watched(Rig::durable());
    let a = rig.connect(device());
    rig.answers.sessions = false;
    rig.send(a, &Packet::Disconnect(Disconnect::default()));
    rig.answer_held(&SessionsOutcome::Unavailable);
    rig.wait(1000);
    rig.commit_held();
    assert_eq!((rig.store().wills().totals(), rig.received(watcher).len()), ((0, 0), 0));
}

#[test]
fn a_will_is_published_once_and_its_claim_is_held_until_then() {
    let (mut rig, watcher) = watched(Rig::durable());
    let a = rig.connect(device());
    rig.answers.sessions = false;
    rig.lose(a);
    let is_free = |rig: &Rig| rig.effects.iter().any(|it| matches!(it, Effect::Release { .. }));
    assert!(!is_free(&rig));
    rig.commit_held_unheard();
    assert!(is_free(&rig));
    rig.wait(1000);
    rig.commit_held();
    assert_eq!(rig.received(watcher), [GONE]);
}

#[test]
fn connack_waits_for_the_will_and_a_refused_client_leaves_none() {
    let (mut rig, watcher) = watched(Rig::durable());
    rig.answers.sessions = false;
    let a = rig.open();
    rig.send(a, &Packet::Connect(device()));
    assert_eq!(rig.received(a), [""; 0]);
    rig.commit_held_unheard();
    assert!(rig.is_closed(a));
    rig.commit_held();
    assert_eq!((rig.store().wills().totals(), rig.received(watcher).len()), ((0, 0), 0));
}

#[test]
fn a_client_without_a_will_proposes_nothing() {
    let (mut rig, _) = watched(Rig::durable());
    let a = rig.client("a");
    rig.lose(a);
    assert_eq!(rig.store().totals().operations, 0);
}

#[test]
fn a_will_stays_local_when_standalone_or_partitioned() {
    let cases: [fn(&Rig); 2] = [
        |rig| rig.store().wills().set_storage(WillStorage::StandAlone),
        |rig| rig.store().wills().set_storage(WillStorage::CutOff),
    ];
    for (prepare, counted) in cases.into_iter().zip([0, 1]) {
        let (mut rig, watcher) = watched(Rig::durable());
        prepare(&rig);
        let a = rig.connect(device());
        rig.lose(a);
        assert_eq!(rig.received(watcher), [GONE]);
        assert_eq!(
            (rig.store().totals().operations, rig.engine.counters().limits.wills),
            (0, counted)
        );
    }
}

#[test]
fn a_will_beyond_the_limit_stays_with_its_broker() {
    let config = EngineConfig::default().with(|it| it.sessions.queued_bytes_total_max = 800);
    let (mut rig, watcher) = watched(Rig::durable_with(config));
    rig.connect(Connect { will: Some(will("will/b", 0)), ..connect("b") });
    let a = rig.connect(device());
    assert_eq!((rig.store().wills().totals().0, rig.engine.counters().limits.wills), (1, 1));
    rig.lose(a);
    assert_eq!(rig.received(watcher), [GONE]);
}

#[test]
fn a_broker_without_a_quorum_publishes_a_will_once_to_its_local_subscribers() {
    let (mut rig, watcher) = watched(Rig::durable());
    let a = rig.connect(device());
    rig.answers.sessions = false;
    rig.store().wills().set_storage(WillStorage::CutOff);
    rig.lose(a);
    assert_eq!(rig.received(watcher), [GONE]);
    rig.commit_held();
    assert_eq!((rig.store().wills().totals(), rig.received(watcher).len()), ((0, 0), 0));
}

#[test]
fn a_reconnect_aborted_before_connack_still_publishes_a_will() {
    let (mut leader, watcher) = watched(Rig::durable());
    leader.peer(2).connect(device());
    leader.answers.sessions = false;
    let a = leader.open();
    leader.send(a, &Packet::Connect(device()));
    leader.lose(a);
    leader.commit_held();
    lose_node_2(&mut leader);
    assert_eq!(leader.received(watcher), [GONE]);
}

#[test]
fn a_durable_client_that_reconnects_from_an_unreachable_broker_publishes_no_will() {
    for (back, is_unreachable) in
        [(returning("a"), true), (connect("a"), true), (returning("a"), false)]
    {
        let (mut leader, watcher) = watched(Rig::durable());
        leader.peer(2).connect(Connect { will: Some(will("will/a", 0)), ..returning("a") });
        leader.store().sessions().set_unreachable(NodeId(2), is_unreachable);
        let a = leader.open();
        leader.send(a, &Packet::Connect(back));
        lose_node_2(&mut leader);
        assert_eq!(leader.received(watcher).len(), usize::from(!is_unreachable));
    }
}

#[test]
fn after_a_snapshot_a_worker_finds_the_published_wills_of_its_clients_in_slices() {
    let (mut leader, _) = watched(Rig::durable());
    let mut other = leader.peer(2);
    for number in 0..TIMERS_PER_CALL_MAX + 5 {
        other.connect(Connect { will: Some(will("unheard", 0)), ..connect(&number.to_string()) });
    }
    (0..2).for_each(|_| lose_node_2(&mut leader));
    other.engine.wake_sessions(other.now, None);
    other.settle();
    assert_eq!(other.closed.len(), TIMERS_PER_CALL_MAX);
    other.wait(1);
    assert_eq!(other.closed.len(), TIMERS_PER_CALL_MAX + 5);
}

/// [MQTT-3.1.2-8]
#[test]
fn a_will_does_not_wait_for_its_delay_when_its_session_ends_with_the_connection() {
    let resumes = Connect { clean_start: false, ..connect("a") };
    for next in [None, Some(connect("a")), Some(resumes), Some(returning("a"))] {
        let (mut rig, watcher) = watched(Rig::durable());
        let a = rig.connect(Connect { will: Some(will("will/a", 60)), ..connect("a") });
        match next {
            Some(next) => _ = rig.connect(next),
            None => rig.lose(a),
        }
        assert_eq!(rig.received(watcher), [GONE], "{next:?}");
    }
}

#[test]
fn a_group_member_gets_each_of_the_wills_that_one_entry_publishes() {
    let (mut leader, watcher) = watched(Rig::durable());
    let member = leader.client("member");
    leader.subscribe(member, "$share/g/will/#", AtMostOnce);
    let (mut other, _) = watched(leader.peer(2));
    for (name, topic) in [("a", "will/a"), ("b", "will/b"), ("c", "will/c")] {
        other.connect(Connect { will: Some(will(topic, 0)), ..connect(name) });
    }
    lose_node_2(&mut leader);
    let wills = leader.received(watcher);
    assert_eq!((wills.len(), leader.received(member)), (3, wills));
}
