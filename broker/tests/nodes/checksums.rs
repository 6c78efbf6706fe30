//! State checksums, and the rebuild of a diverged replica.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_cluster::raft::{RaftPhase, RaftTiming};
use broker_core::cluster_state::{
    ClusterState, Command, CommandBatch, RecordsCommand, StateSnapshot,
};
use broker_core::message_store::Cache;
use broker_core::state::{
    ApplyContext, AttachForm, BatchOrigin, MessageForm, Operation, SessionBatch, SessionRef,
};
use broker_core::time::TimeMark;
use broker_core::types::{Millis, NodeId, QoS};
use broker_policy::{Client, DefaultAccess, Group, Policy, Record, Settings};
use broker_records::audit::{PendingAuditEntry, TrailChange};
use broker_records::{Actor, Edit, Owner, Via};
use test_kit::soon;

use super::node::{Cluster, DEADLINE};
use super::raft::{add_user, propose, three};
use super::retained::retain;
use crate::storage::damage_matrix::{paths, read_all, roll_back};

/// Creates a session with one queued message.
fn session(payload: &[u8]) -> SessionBatch {
    let Command::Retain(change) = retain("t", payload, Millis::NEVER) else { unreachable!() };
    let (username, worker, clean_start, will, subscriptions) = Default::default();
    let (client_id, expiry_seconds, mut operations) = ("device", 3_600, Vec::new());
    let form = AttachForm {
        client_id,
        username,
        worker,
        clean_start,
        expiry_seconds,
        will,
        subscriptions,
    };
    let deliver = Operation::Deliver {
        session: SessionRef { client_id, attachment: 1 },
        qos: QoS::AtLeastOnce,
        retain: false,
        subscription_id: None,
        message: MessageForm::of(change.message.as_ref().unwrap()),
    };
    assert!([Operation::Attach(form), deliver].iter().all(|it| it.encode(&mut operations)));
    let origin = BatchOrigin { node: NodeId(1), start: 1, seq: 1, settled: 1 };
    SessionBatch {
        origin,
        now: Millis(1),
        limits: Default::default(),
        teams: Default::default(),
        operations: operations.into(),
    }
}

fn state(seed: u64, [user, retained, queued]: [&str; 3]) -> StateSnapshot {
    let user = Record::Client(Client { username: user.into(), ..Client::default() });
    let default_access = DefaultAccess { publish_client_receive: true, ..DefaultAccess::default() };
    let anonymous_group = Some("anyone".to_owned());
    let settings =
        Record::Settings(Settings { default_access, anonymous_group, ..Settings::default() });
    let group = Record::Group(Group { name: "anyone".into(), ..Group::default() });
    let commands = [
        Command::ApplyPolicy(
            Policy::default().change(vec![user, settings, group], Vec::new()).unwrap(),
        ),
        Command::RaiseFeatureLevel { level: 10 },
        retain("r", retained.as_bytes(), Millis::NEVER),
        Command::Sessions(session(queued.as_bytes())),
    ];
    after(seed, &commands)
}

fn after(seed: u64, commands: &[Command]) -> StateSnapshot {
    let encoded = Vec::from_iter(commands.iter().map(|it| it.encode().unwrap()));
    let batch = CommandBatch::new(Default::default(), &encoded);
    let mut state = ClusterState::new(seed, Arc::new(Cache::default()));
    state.apply(1, &batch).unwrap();
    state.snapshot()
}

#[test]
fn the_checksum_depends_only_on_the_replicated_state() {
    // Brokers of different versions compare this value: change it only with the feature level.
    const AT_LEVEL_10: u64 = 1_576_899_410_307;
    let mut written = Vec::new();
    state(2, ["a"; 3]).write(&mut written).unwrap();
    let mut restored = ClusterState::default();
    restored.install(StateSnapshot::read(&written.into()).unwrap());
    assert_eq!([state(1, ["a"; 3]).checksum(), restored.snapshot().checksum()], [AT_LEVEL_10; 2]);
    let states = [["a"; 3], ["b", "a", "a"], ["a", "b", "a"], ["a", "a", "longer"]];
    assert_eq!(BTreeSet::from(states.map(|it| state(1, it).checksum())).len(), states.len());
}

#[test]
fn the_checksum_covers_record_owners_the_audit_trail_and_the_calendar() {
    let checksum = |(owner, detail, offset): (Owner, &str, i64)| {
        let upserts = vec![Record::Client(Client { username: "a".into(), ..Client::default() })];
        let edit = Edit { owner, upserts, removals: Vec::new(), origins: Default::default() };
        let notes =
            vec![PendingAuditEntry::action(Actor::new(Via::AdminApi, "ann"), detail.into())];
        let (edit, trail) = (Some((1, edit)), TrailChange { notes, erasures: Vec::new() });
        let commands = [
            Command::RaiseFeatureLevel { level: 10 },
            Command::Records(Box::new(RecordsCommand { id: 1, time_millis: 1, edit, trail })),
            Command::MarkTime(TimeMark { offset, ..TimeMark::default() }),
        ];
        let (state, mut written) = (after(1, &commands), Vec::new());
        state.write(&mut written).unwrap();
        assert_eq!(StateSnapshot::read(&written.into()).unwrap().checksum(), state.checksum());
        state.checksum()
    };
    let (one, other) = (Owner::Console, Owner::Dynsec);
    let states = [(one, "a", 0), (other, "a", 0), (one, "b", 0), (one, "a", 9)];
    // As above, this value may change only with the feature level.
    assert_eq!(checksum(states[0]), 933_802_306_056);
    assert_eq!(BTreeSet::from(states.map(checksum)).len(), states.len());
}

#[tokio::test]
async fn a_diverged_leader_stops_serving_and_is_rebuilt_while_the_others_continue() {
    let checksum_interval = Duration::from_millis(300);
    let cluster =
        Cluster::with_timing(3, RaftTiming { checksum_interval, ..RaftTiming::default() });
    let [a, b, c] = three(&cluster).await;
    let (policy, retain) = (&Policy::default(), &mut |_| true);
    let context = ApplyContext { log_index: 1, policy, retain, is_retained: None };
    let _ = a.raft.state().apply(&session(b"never proposed"), context);
    tokio::time::timeout(DEADLINE, a.raft.wait_for_failure()).await.unwrap();
    assert_ne!(a.raft.status().phase, RaftPhase::Serving);
    assert_eq!(a.raft.health().report().repairs[0].part, "state");
    a.kill().await;
    let a = cluster.start(0).await;
    add_user("later", &b, &[&a, &b, &c]).await;
    a.wait_for("it serves again", |status| status.phase == RaftPhase::Serving).await;
    soon("the states are equal", || a.raft.state_checksum() == b.raft.state_checksum()).await;
    assert!([b, c].iter().all(|node| node.raft.health().report().repairs.is_empty()));
}

#[tokio::test]
async fn a_snapshot_does_not_silently_replace_committed_entries_that_the_leader_lacks() {
    let timing = RaftTiming { snapshot_entries: 100, kept_entries: 0, ..RaftTiming::default() };
    let cluster = Cluster::with_timing(3, timing);
    let [a, b, c] = three(&cluster).await;
    add_user("common", &a, &[&a, &b, &c]).await;
    tokio::join!(b.kill(), c.kill());
    let earlier = read_all(paths(&cluster.path(1)));
    let b = cluster.start(1).await;
    add_user("forgotten", &a, &[&a]).await;
    b.kill().await;
    let last = a.raft.status();
    a.stop().await;
    roll_back(&cluster.path(1), &earlier);
    let (b, c) = loop {
        let (b, c) = tokio::join!(cluster.start(1), cluster.start(2));
        c.wait_for("a leader", |status| status.phase == RaftPhase::Serving).await;
        if c.raft.status().term > last.term {
            break (b, c);
        }
        tokio::join!(b.kill(), c.kill());
    };
    while [&b, &c].iter().any(|it| it.raft.status().purged_index <= last.last_log_index) {
        propose(&c, retain("r", b"later", Millis::NEVER)).await;
    }
    let a = cluster.start(0).await;
    let reason = tokio::time::timeout(DEADLINE, a.raft.wait_for_failure()).await.unwrap();
    assert!(reason.contains("contradicts"), "{reason}");
}
