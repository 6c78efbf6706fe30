//! Offline session queues that exceed the memory limit and spill to disk.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;

use crate::support::broker::Broker;
use crate::support::client::{Client, publish_qos1};
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::standalone::Standalone;

const SESSIONS: usize = 20;
const MESSAGES: usize = 200;
const BYTES: usize = 1000;

/// A client with a persistent session and an empty queue.
fn returning(broker: &Standalone, client_id: &str) -> Client {
    let mut client = broker.resume(client_id);
    client.ping();
    client
}

fn payload(session: usize, message: usize) -> Vec<u8> {
    format!("{session} {message} ").into_bytes().into_iter().chain([b'.'; BYTES]).collect()
}

/// Publishes to all sessions; waits for all acknowledgements at the end.
fn fill(publisher: &mut Client, messages: std::ops::Range<usize>) {
    for message in messages {
        for session in 0..SESSIONS {
            let topic = format!("t/{session}");
            publisher.send(&publish_qos1(&topic, &payload(session, message), false));
        }
        for _ in 0..SESSIONS {
            assert_eq!(publisher.puback_reason(), 0);
        }
    }
}

/// Takes the next messages of a session.
fn fetch(client: &mut Client, session: usize, messages: std::ops::Range<usize>) {
    for message in messages {
        assert!(client.acknowledged_message() == payload(session, message), "{session} {message}");
    }
}

#[test]
fn messages_on_the_disk_come_in_order_and_survive_kill_9() {
    let cache = "[sessions]\ndurable_cache_bytes = 300000";
    let mut broker = Standalone::new(cache);
    broker.start();
    for session in 0..SESSIONS {
        let mut client = returning(&broker, &format!("s-{session}"));
        client.subscribe(&format!("t/{session}"), 1);
    }
    let mut publisher = returning(&broker, "publisher");
    fill(&mut publisher, 0..MESSAGES);
    let metric = |name: &str| number(broker.metrics, name);
    eventually("the cache is within its limit", || metric("durable_cache_bytes") <= 300_000);
    assert!(metric("durable_spilled_bytes_total") > 3_000_000);
    // Some of them at once, from the files.
    let mut client = broker.resume("s-3");
    fetch(&mut client, 3, 0..MESSAGES / 2);
    client.ping_behind_messages();
    drop(client);
    // Acknowledgements are persisted shortly afterwards; until then messages can be redelivered.
    let waiting = (SESSIONS * MESSAGES - MESSAGES / 2) as u64;
    eventually("the acknowledgements are kept", || {
        metric("durable_queued{unit=\"messages\"}") == waiting
    });

    broker.kill();
    broker.start();
    let mut client = broker.resume("s-3");
    fetch(&mut client, 3, MESSAGES / 2..MESSAGES);
    for session in (0..SESSIONS).filter(|session| *session != 3) {
        let mut client = broker.resume(&format!("s-{session}"));
        fetch(&mut client, session, 0..MESSAGES);
    }
    let mut publisher = returning(&broker, "publisher");
    fill(&mut publisher, MESSAGES..MESSAGES + 3);
    fetch(&mut client, 3, MESSAGES..MESSAGES + 3);
}

#[test]
fn a_stand_alone_broker_repairs_a_recent_message_from_its_raft_log() {
    let mut broker = Standalone::new("[sessions]\ndurable_cache_bytes = 1");
    broker.start();
    let mut client = returning(&broker, "s-0");
    client.subscribe("t/0", 1);
    drop(client);
    let mut publisher = returning(&broker, "publisher");
    publisher.publish_acknowledged("t/0", &payload(0, 0));
    let dir = broker.path("data/segments");
    let file = eventually("the message is on the disk", || {
        let file = fs::read_dir(&dir).ok()?.next()?.ok()?.path();
        (fs::metadata(&file).ok()?.len() > BYTES as u64).then_some(file)
    });
    eventually("it has left the memory", || number(broker.metrics, "durable_cache_bytes") == 0);
    let mut bytes = fs::read(&file).unwrap();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    fs::write(&file, bytes).unwrap();
    let mut client = broker.resume("s-0");
    fetch(&mut client, 0, 0..1);
}

fn segments(broker: &Broker) -> BTreeSet<OsString> {
    let files = fs::read_dir(broker.raw.data_dir.join("segments")).unwrap();
    files.map(|file| file.unwrap().file_name()).collect()
}

pub(super) fn backend(broker: &Broker) -> Client {
    broker.resume("backend").0
}

#[test]
fn a_broker_that_missed_a_snapshot_gets_the_segments_and_serves_from_them_after_kill_9() {
    // More than the Raft log retains after a snapshot.
    const COUNT: u8 = 160;
    let large = |number: u8| vec![number; 1_000_000];
    let mut brokers = Broker::cluster_with(3, |raw| raw.sessions.queued_bytes_max = 1 << 30);
    backend(&brokers[0]).subscribe("kept", 1);
    brokers[2].process.stop();
    let mut publisher = brokers[0].plain("publisher");
    for number in 0..COUNT {
        eventually("it is kept", || publisher.publish_acknowledged("kept", &large(number)) == 0);
    }
    for broker in &brokers[..2] {
        let first = broker.raw.data_dir.join("log/0000000000000001.log");
        eventually("the log is cut", || !first.exists());
        let snapshot = fs::metadata(broker.raw.data_dir.join("snapshots/0.snapshot")).unwrap();
        assert!(snapshot.len() < 100_000, "it has no bodies");
    }
    brokers[2].restart();
    let queued = r#"durable_queued{unit="messages"}"#;
    eventually("it has caught up", || brokers[2].metric(queued) >= u64::from(COUNT));
    assert!(brokers[..2].iter().any(|peer| !segments(peer).is_disjoint(&segments(&brokers[2]))));
    brokers[2].process.kill();
    brokers[2].restart();
    let mut client = backend(&brokers[2]);
    // One that was published twice may come twice.
    (0..COUNT).for_each(|number| while client.acknowledged_message() != large(number) {});
    eventually("the room comes back", || brokers[2].metric("durable_spill_bytes") < 140_000_000);
}
