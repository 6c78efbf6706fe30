//! Restoring a backup into a new cluster, and safe rejection of invalid backups.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_admin_api::{BrokerState, ErrorBody, Reason, Restored, Role, path};
use broker_core::state::shard_of;
use broker_integration_spec::RuleRecord;
use broker_policy::{Policy, Record};
use serde_json::{Value, json};
use test_servers::Pki;

use crate::support::broker::Broker;
use crate::support::client::{Client, DISCONNECT, PUBCOMP, PUBLISH, PUBREC, PUBREL, packet};
use crate::support::durable::{self, Publisher, until_flows};
use crate::support::eventually;
use crate::support::process::PROGRAM;

const FOREIGN_ALLOWED: &str = "/v1/cluster/restore?allow_foreign=true";

fn refused(broker: &Broker, path: &str, backup: &[u8]) -> ErrorBody {
    let (code, answer) = broker.call_bytes("POST", path, backup);
    let body: ErrorBody = serde_json::from_slice(&answer)
        .unwrap_or_else(|error| panic!("{code} {}: {error}", String::from_utf8_lossy(&answer)));
    assert_eq!(code, body.reason.http_status());
    body
}

pub(super) fn restored(broker: &Broker, path: &str, backup: &[u8]) -> Restored {
    let (code, answer) = broker.call_bytes("POST", path, backup);
    assert_eq!(code, 200, "{}", String::from_utf8_lossy(&answer));
    serde_json::from_slice(&answer).unwrap()
}

/// A broker with a user, a retained message, and a session with a queued message.
fn full() -> Broker {
    let broker = Broker::founded();
    let (mut away, _) = broker.durable("away");
    away.subscribe("news", 1);
    drop(away);
    let mut publisher = broker.plain("publisher");
    assert_eq!(publisher.publish_acknowledged("news", b"hello"), 0);
    publisher.send(&packet(0x33, b"\x00\x04kept\x00\x01\x00for ever"));
    publisher.expect(crate::support::client::PUBACK);
    broker
}

/// Checks that the broker works and has the state from [`full`].
fn has_all(broker: &Broker) {
    let mut reader = eventually("clients are let in", || broker.try_log_in("reader", "pump"));
    reader.subscribe("kept", 0);
    assert_eq!(reader.message().1, b"for ever");
    let (mut away, was_there) = broker.durable("away");
    assert!(was_there, "the session");
    assert_eq!(away.acknowledged_message(), b"hello");
    assert_eq!(reader.publish_acknowledged("news", b"later"), 0);
    assert_eq!(away.acknowledged_message(), b"later");
}

#[test]
fn a_cluster_bootstrapped_from_a_backup_has_and_persists_all_its_data() {
    let before = full();
    let is_registered = |broker: &Broker, online: bool| {
        let query = format!(r#"{{"search": "sensor", "online": {online}}}"#);
        broker.call("POST", path::DEVICES_LIST, &query).1.contains(r#""client_id":"sensor""#)
    };
    let _sensor = before.plain("sensor");
    eventually("the sensor is registered", || is_registered(&before, true));
    let backup = before.backup();
    let applied = before.status().raft.last_applied_index.unwrap();
    drop(before);
    let mut broker = Broker::start();
    let restored = restored(&broker, path::RESTORE, &backup);
    assert!(restored.backup.contains_secrets && restored.backup.log_index <= applied);
    assert_eq!(restored.backup.written_by, "fleet-0");
    assert_eq!(restored.members.len(), 1);
    let status = broker.status();
    assert_eq!((status.raft.role, status.node_id), (Role::Leader, restored.members[0].node_id));
    eventually("the registry has the sensor, which was connected to the old cluster", || {
        is_registered(&broker, false)
    });
    has_all(&broker);
    broker.process.kill();
    broker.restart();
    eventually("it serves again", || broker.status().state == BrokerState::Serving);
    broker.plain("reader").ping();
}

/// Publishes at QoS 2, and does not release the Packet Identifier.
fn publish_unreleased(client: &mut Client, topic: &[u8; 4], packet_id: u8) {
    client.send(&packet(0x34, &[&[0, 4], &topic[..], &[0, packet_id, 0]].concat()));
    client.expect(PUBREC);
}

#[test]
fn packet_identifiers_from_before_a_restore_do_not_make_new_messages_duplicates() {
    let before = Broker::founded();
    let mut subscribers = ["tolerant", "strict"].map(|id| before.durable(id).0);
    subscribers.iter_mut().for_each(|client| client.subscribe("news", 2));
    publish_unreleased(&mut before.durable("till").0, b"news", 1);
    for client in &mut subscribers {
        client.expect(PUBLISH);
        client.send(&packet(PUBREC << 4, &[0, 1]));
        client.expect(PUBREL);
    }
    let mut broker = Broker::start();
    restored(&broker, path::RESTORE, &before.backup());
    eventually("clients are let in", || broker.try_log_in("probe", "pump"));
    let _connected = broker.durable("tolerant");
    publish_unreleased(&mut broker.durable("till").0, b"news", 1);
    broker.process.kill();
    broker.restart();
    eventually("it serves again", || broker.status().state == BrokerState::Serving);
    let (mut till, _) = broker.durable("till");
    let resume = |client_id| {
        let (mut client, _) = broker.durable(client_id);
        assert_eq!(client.expect(PUBREL).body[..2], [0, 1]);
        client
    };
    // The old cluster may have used the next identifier too.
    let mut tolerant = resume("tolerant");
    assert_eq!(tolerant.expect(PUBREL).body[..2], [0, 2]);
    tolerant.send(&packet(PUBCOMP << 4, &[0, 2]));
    tolerant.expect(PUBLISH);
    tolerant.ping();
    // A client that disconnects on such a PUBREL gets no more of them.
    let mut strict = resume("strict");
    strict.expect(PUBREL);
    strict.send(&packet(DISCONNECT << 4, &[]));
    strict.until_closed();
    let mut strict = resume("strict");
    strict.expect(PUBLISH);
    publish_unreleased(&mut till, b"news", 2);
    strict.expect(PUBLISH);
}

#[test]
fn a_backup_taken_during_publishing_is_consistent_across_all_sessions() {
    let sessions = ["away-0", "away-1", "away-2"];
    let shards = sessions.map(shard_of);
    assert!(shards[0] != shards[1] && shards[1] != shards[2], "they are in several shards");
    let before = Broker::founded();
    for client_id in sessions {
        before.durable(client_id).0.subscribe("news", 1);
    }
    let stop = Arc::<AtomicBool>::default();
    let places = vec![before.process.listener("plain")];
    let role = durable::Role::new("publisher", Some("pump"), places, &stop);
    let publisher = Publisher::start(role, "news", 1);
    let come = || publisher.acknowledged.load(Ordering::Relaxed);
    eventually("messages come", || come() > 100);
    let backups: Vec<Vec<u8>> = (0..4)
        .map(|_| {
            let backup = before.backup();
            until_flows(&[&publisher.acknowledged]);
            backup
        })
        .collect();
    stop.store(true, Ordering::Relaxed);
    publisher.finish();
    drop(before);
    let mut last_of_all = 0;
    for backup in backups {
        let broker = Broker::start();
        restored(&broker, path::RESTORE, &backup);
        let mut marker = eventually("clients are let in", || broker.try_log_in("marker", "pump"));
        assert_eq!(marker.publish_acknowledged("news", b"end"), 0);
        let lasts = sessions.map(|client_id| last_of(&broker, client_id));
        assert!(lasts[0] > 100 && lasts.iter().all(|last| *last == lasts[0]), "{lasts:?}");
        // Messages arrived between the backups, so each captures a different moment.
        assert!(lasts[0] > last_of_all, "{lasts:?} behind {last_of_all}");
        last_of_all = lasts[0];
    }
}

/// Counts a session's messages, which must be numbered consecutively.
fn last_of(broker: &Broker, client_id: &str) -> u64 {
    let (mut client, was_there) = broker.durable(client_id);
    assert!(was_there, "the session");
    for last in 0.. {
        let payload = client.acknowledged_message();
        if payload == b"end" {
            return last;
        }
        assert_eq!(payload, (last + 1_u64).to_be_bytes());
    }
    0
}

#[test]
fn a_backup_from_a_learner_is_the_same_and_bootstraps_a_cluster_that_grows() {
    let brokers = Broker::cluster_with_voters(4, 3);
    brokers[0].plain("publisher").publish_acknowledged("news", b"x");
    let applied = |broker: &Broker| broker.status().raft.last_applied_index;
    eventually("the learner has all", || applied(&brokers[3]) == applied(&brokers[0]));
    let backup = brokers[3].backup();
    let revision = brokers[0].status().policy.applied_revision;
    drop(brokers);
    let next = Broker::cluster_founded_by(3, |first| {
        assert_eq!(restored(first, path::RESTORE, &backup).backup.written_by, "fleet-3");
    });
    for broker in &next {
        eventually("each has the rights of before", || {
            broker.status().policy.enforced_revision == revision
        });
    }
}

#[test]
fn an_unrestorable_backup_is_refused_and_the_broker_stays_empty() {
    let whole = full().backup();
    let empty = Broker::start();
    let cut = &whole[..whole.len() - 40];
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    let mut newer = whole.clone();
    newer[14] = 9;
    for (wrong, said) in [
        (cut, "its end is missing"),
        (&flipped[..], "damaged"),
        (&newer[..], "format 9"),
        (b"{}", "not a backup"),
        (b"", "not a backup"),
    ] {
        let body = refused(&empty, path::RESTORE, wrong);
        assert_eq!(body.reason, Reason::InvalidBackup);
        assert!(body.message.contains(said), "{}", body.message);
        assert_eq!(empty.status().state, BrokerState::Uninitialised);
    }
    let body = refused(&empty, "/v1/cluster/restore?allow_foregin=true", &whole);
    assert!(body.message.contains("allow_foregin"), "{}", body.message);
    let body = refused(&empty, path::BACKUP, b"");
    assert_eq!(body.reason, Reason::MethodNotAllowed);
    // It can still be bootstrapped; a restore would then overwrite its state.
    empty.found();
    let body = refused(&empty, path::RESTORE, &whole);
    assert_eq!(body.reason, Reason::AlreadyInitialised);
    assert!(body.message.contains("foundedFrom"), "{}", body.message);
}

#[test]
fn a_backup_of_another_cluster_is_restored_only_on_explicit_request() {
    let backup = full().backup();
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(dir.path(), 1);
    let other = Broker::stranger(Path::new(PROGRAM), dir, pki, 0, "01KANOTHER", &[]);
    let body = refused(&other, path::RESTORE, &backup);
    assert_eq!(body.reason, Reason::ForeignBackup);
    assert!(body.message.contains("01KANOTHER") && body.message.contains("allow_foreign=true"));
    assert_eq!(other.status().state, BrokerState::Uninitialised);
    restored(&other, FOREIGN_ALLOWED, &backup);
    assert_eq!(other.status().cluster_id, "01KANOTHER");
    has_all(&other);
}

#[test]
fn a_broker_that_belongs_to_no_cluster_has_no_backup() {
    let empty = Broker::start();
    let body = refused_get(&empty);
    assert_eq!(body.reason, Reason::Unavailable);
    assert!(body.message.contains("try another broker"), "{}", body.message);
}

fn refused_get(broker: &Broker) -> ErrorBody {
    let (code, answer) = broker.call_bytes("GET", path::BACKUP, b"");
    assert_eq!(code, 503);
    serde_json::from_slice(&answer).unwrap()
}

#[test]
fn status_requests_never_block_a_restore() {
    let backup = full().backup();
    // A request rarely coincides with the installation of the state.
    for _ in 0..60 {
        let broker = Broker::start();
        std::thread::scope(|threads| {
            let restore = Arc::new(threads.spawn(|| restored(&broker, path::RESTORE, &backup)));
            for restore in [Arc::clone(&restore), Arc::clone(&restore), restore] {
                let broker = &broker;
                threads.spawn(move || {
                    while !restore.is_finished() {
                        broker.status();
                    }
                });
            }
        });
        assert_eq!(broker.status().raft.role, Role::Leader);
    }
}

/// Adds or replaces an ordered rule with one action.
fn set_rule(broker: &Broker, before: &Policy, action: &Value) -> Policy {
    let sql = r#"SELECT * FROM "in""#;
    let spec = json!({"name": "r", "sql": sql, "ordered": true, "actions": [action]});
    let record = Record::of(&RuleRecord(serde_json::from_value(spec).unwrap())).unwrap();
    let after = broker.upsert(before, vec![record]);
    broker.until_enforced(&after.revision().to_string());
    after
}

#[test]
fn the_queue_of_a_rule_outlives_a_restore_and_reaches_brokers_that_join() {
    let has_queued = |broker: &Broker, count| {
        let queue = || broker.status().integrations.first()?.queue;
        eventually("the messages wait", || queue().filter(|queue| queue.messages == count));
    };
    let before = Broker::founded();
    let policy = crate::support::node::policy(&["pump"]);
    let policy = set_rule(&before, &policy, &json!({"sink": {"name": "missing"}}));
    has_queued(&before, 0);
    let mut pump = before.plain("pump");
    (0..40).for_each(|n| assert_eq!(pump.publish_acknowledged("in", &[n]), 0));
    let backup = before.backup();
    drop(before);
    let next = Broker::cluster_founded_by(3, |first| drop(restored(first, path::RESTORE, &backup)));
    next.iter().for_each(|broker| has_queued(broker, 40));
    let mut reader = next[2].plain("reader");
    reader.subscribe("out", 0);
    set_rule(&next[1], &policy, &json!({"republish": {"topic": "out", "payload": "${payload}"}}));
    (0..40).for_each(|n| assert_eq!(reader.message().1, [n]));
    has_queued(&next[0], 0);
}
