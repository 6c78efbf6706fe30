//! Record ownership on three nodes.

use broker_cluster::raft::{CheckedState, ProposeError, RaftTiming};
use broker_cluster::records::{Records, RecordsError, SyncError};
use broker_policy::{Client, Edit, Policy, Record, RecordKey, RecordSet};
use broker_records::{Actor, Opaque, Owner, Provenance, Via};
use test_kit::soon;

use super::node::{Cluster, Node, steady};
use super::raft::{found, join};

fn actor() -> Actor {
    Actor::new(Via::Control, "ann")
}

fn user(name: &str) -> Record {
    Record::Client(Client { username: name.into(), ..Client::default() })
}

fn unknown() -> Record {
    let body = r#"{"z": 1.50, "a": null}"#.to_owned();
    Record::Other(Opaque { kind: "of-a-later-version".into(), name: "x".into(), body })
}

async fn records(node: &Node) -> Records {
    soon("the level rises", || node.raft.state().has_reached_floor()).await;
    Records::new(node.raft.clone())
}

async fn put(records: &Records, owner: Owner, record: Record) -> Result<(), RecordsError> {
    records.edit(&actor(), |_| (Edit::new(owner).put(record.clone()), ())).await.map(drop)
}

#[tokio::test]
async fn writers_on_three_nodes_lose_no_update_and_a_node_without_a_quorum_reads_nothing_fresh() {
    let cluster = Cluster::with_timing(3, steady());
    let (a, b, c) = tokio::join!(cluster.start(0), cluster.start(1), cluster.start(2));
    found(&a).await;
    join(&a, &b).await;
    join(&a, &c).await;
    // More edits than attempts: a follower that always lost to the leader would give up.
    let write = async |node| {
        let records = records(node).await;
        for _ in 0..50 {
            let next = |policy: &Policy| {
                (Edit::new(Owner::Dynsec).put(user(&policy.counts().clients.to_string())), ())
            };
            records.edit(&actor(), next).await.unwrap();
        }
    };
    tokio::join!(write(&a), write(&b), write(&c));
    for node in [&a, &b, &c] {
        let records = records(node).await;
        assert_eq!(records.read_latest().await.unwrap().counts().clients, 150);
        assert_eq!(records.watch_audit_trail().borrow().last_number(), 150);
    }
    tokio::join!(a.kill(), b.kill());
    assert_eq!(
        records(&c).await.read_latest().await.unwrap_err(),
        ProposeError::Unavailable.into()
    );
}

#[tokio::test]
async fn an_unknown_kind_survives_a_restart_a_new_member_and_a_backup() {
    let timing = RaftTiming { snapshot_entries: 5, kept_entries: 0, ..RaftTiming::default() };
    let (cluster, elsewhere) = (Cluster::with_timing(2, timing), Cluster::new(1));
    let a = cluster.start(0).await;
    found(&a).await;
    for record in [unknown(), user("a"), user("b"), user("c"), user("d"), user("e")] {
        put(&records(&a).await, Owner::Console, record).await.unwrap();
    }
    let trail = records(&a).await.watch_audit_trail().borrow().clone();
    a.stop().await;
    let (a, b, restored) = tokio::join!(cluster.start(0), cluster.start(1), elsewhere.start(0));
    join(&a, &b).await;
    records(&b).await.read_latest().await.unwrap();
    let (copy, mut bytes) = (b.raft.copy_state().unwrap(), Vec::new());
    copy.write(&mut bytes).unwrap();
    let state = CheckedState::check(copy.log_index, copy.log_term, bytes.into()).unwrap();
    restored.raft.restore(state).await.unwrap();
    for node in [&a, &b, &restored] {
        let records = records(node).await;
        assert_eq!(**records.current().records().get(&unknown().key()).unwrap(), unknown());
        assert_eq!(*records.watch_audit_trail().borrow(), trail);
        let refused = put(&records, Owner::Dynsec, unknown()).await;
        assert!(matches!(refused, Err(RecordsError::Owned(held)) if held.owner == Owner::Console));
    }
    put(&records(&restored).await, Owner::Dynsec, user("later")).await.unwrap();
}

#[tokio::test]
async fn the_operator_compares_and_replaces_only_its_own_records() {
    let cluster = Cluster::new(1);
    let node = cluster.start(0).await;
    found(&node).await;
    let records = records(&node).await;
    put(&records, Owner::Dynsec, user("device")).await.unwrap();
    let towards = |wanted: Vec<Record>| {
        let (policy, wanted) = (records.current(), RecordSet::from_records(wanted).unwrap());
        let keys: Vec<_> = (0..=255).map(|bucket| policy.bucket_keys(bucket)).collect();
        wanted.changes_for(&policy.digests(), &keys, 100).unwrap().remove(0)
    };
    let (mut change, stale) = (towards(vec![user("pump"), unknown()]), towards(vec![user("late")]));
    let object = Provenance { origin: "MqttUser iot/pump".into(), actor: "kubectl".into() };
    change.provenance.insert(RecordKey::client("pump"), object);
    let first = records.sync(&actor(), &change).await.unwrap();
    assert_eq!(records.sync(&actor(), &change).await, Ok(first), "a repetition changes nothing");
    assert!(matches!(records.sync(&actor(), &stale).await, Err(SyncError::Moved { .. })));
    let note = records.watch_audit_trail().borrow().entries_after(1)[1].note.clone();
    assert_eq!(
        (note.actor, &*note.origin),
        (Actor::new(Via::Object, "kubectl"), "MqttUser iot/pump")
    );

    let refused = records.sync(&actor(), &towards(vec![user("device")])).await.unwrap_err();
    assert!(refused.to_string().contains("comes from $CONTROL"), "{refused}");
    let refused = put(&records, Owner::Dynsec, user("pump")).await.unwrap_err();
    assert!(refused.to_string().contains("comes from MqttUser iot/pump"), "{refused}");
    records.sync(&actor(), &towards(Vec::new())).await.unwrap();
    assert!(records.current().records().records().map(|record| &**record).eq([&user("device")]));
}

#[tokio::test]
async fn an_edit_too_large_for_one_command_is_committed_in_steps() {
    let cluster = Cluster::new(1);
    let node = cluster.start(0).await;
    found(&node).await;
    let large = |number: u32| {
        let (username, text_name) = (number.to_string(), "x".repeat(60_000));
        Record::Client(Client { username, text_name, ..Client::default() })
    };
    let (records, wanted) =
        (records(&node).await, RecordSet::from_records((0..150).map(large)).unwrap());
    let edited = records.replace(&actor(), &wanted).await.unwrap();
    let policy = records.current();
    assert_eq!((policy.revision(), policy.serial()), (wanted.revision(), edited.serial));
}

#[tokio::test]
async fn the_first_records_of_a_new_cluster_are_in_the_audit_trail() {
    let feature_interval = std::time::Duration::from_secs(3_600);
    let cluster = Cluster::with_timing(1, RaftTiming { feature_interval, ..RaftTiming::default() });
    let node = cluster.start(0).await;
    found(&node).await;
    let records = Records::new(node.raft.clone());
    let change = records.current().change(vec![user("pump")], Vec::new()).unwrap();
    records.sync(&actor(), &change).await.unwrap();
    assert_eq!(records.watch_audit_trail().borrow().last_number(), 1);
}

#[tokio::test]
async fn disk_pressure_limits_client_writes_but_not_removals_or_administrators() {
    let cluster = Cluster::new(1);
    let node = cluster.start(0).await;
    found(&node).await;
    let (records, state) = (records(&node).await, node.raft.state());
    let body = format!("\"{}\"", "x".repeat(500_000));
    let large = Record::Other(Opaque { kind: "large".into(), name: "x".into(), body });
    let add = Edit::new(Owner::Console).put(large.clone());
    let remove = Edit { removals: vec![large.key()], ..Edit::new(Owner::Console) };
    for (via, edit, error) in [
        (Via::Control, &add, Some(RecordsError::DiskFull)),
        (Via::Broker, &add, Some(RecordsError::DiskFull)),
        (Via::AdminApi, &add, None),
        (Via::Control, &remove, None),
    ] {
        let plan = |_: &Policy| {
            state.measure_allowance(None, 1, 0);
            (edit.clone(), ())
        };
        assert_eq!(records.edit(&Actor::new(via, "ann"), plan).await.err(), error);
        let is_stored = records.current().records().get(&large.key()).is_some();
        soon("the reserve covers the records", || (state.metadata_bytes() > 500_000) == is_stored)
            .await;
    }
}
