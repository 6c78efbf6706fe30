//! Queued messages of sessions in damaged segments.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use broker_admin_api::{RepairState, path};
use serde_json::json;

use super::failed_sync::program;
use super::queues_on_disk::backend;
use crate::support::admin::until_erased;
use crate::support::broker::Broker;
use crate::support::client::publish_qos1;
use crate::support::eventually;

const COUNT: u64 = 9;
const QUEUED: &str = r#"durable_queued{unit="messages"}"#;

pub(crate) fn payload(number: u64) -> Vec<u8> {
    format!("<message {number}>").into_bytes()
}

/// The segment that contains a message, and the offset of its payload.
pub(crate) fn locate(data: &Path, number: u64) -> Option<(PathBuf, u64)> {
    let payload = payload(number);
    fs::read_dir(data.join("segments")).unwrap().find_map(|file| {
        let file = file.ok()?.path();
        let at = fs::read(&file).ok()?.windows(payload.len()).position(|it| it == payload)?;
        Some((file, at as u64))
    })
}

/// Changes one byte of a message, and returns its segment.
pub(crate) fn corrupt(data: &Path, number: u64) -> PathBuf {
    let (file, at) = locate(data, number).unwrap();
    File::options().write(true).open(&file).unwrap().write_all_at(b"!", at).unwrap();
    file
}

/// Queues messages for an offline session, and has every broker write a snapshot.
fn fill(brokers: &[Broker]) {
    fill_through(brokers, "kept");
}

fn fill_through(brokers: &[Broker], filter: &str) {
    backend(&brokers[0]).subscribe(filter, 1);
    let mut publisher = brokers[0].plain("publisher");
    for number in 1..=COUNT {
        eventually("it is kept", || publisher.publish_acknowledged("kept", &payload(number)) == 0);
    }
    // An erasure causes a snapshot.
    until_erased(json!({"username": "nobody"}), |path, body| brokers[0].call("POST", path, body));
    brokers.iter().for_each(|broker| drop(broker.process.log("snapshot written")));
}

fn expect(broker: &Broker, numbers: impl Iterator<Item = u64>) {
    let (mut client, mut last) = (backend(broker), Vec::new());
    for number in numbers {
        // A message that was published twice may arrive twice.
        last = std::iter::repeat_with(|| client.acknowledged_message())
            .find(|it| *it != last)
            .unwrap();
        assert_eq!(last, payload(number));
    }
    eventually("the queue is empty", || broker.metric(QUEUED) == 0);
}

fn reports(broker: &Broker, state: RepairState) -> Vec<String> {
    let repairs = broker.status().health.repairs.into_iter();
    repairs.filter(|it| it.part == "segment" && it.state == state).map(|it| it.detail).collect()
}

#[test]
fn a_member_repairs_queued_messages_at_startup_for_a_backup_and_during_delivery() {
    let mut brokers = Broker::cluster(3);
    fill(&brokers);
    let broker = &mut brokers[2];
    let data = broker.raw.data_dir.clone();
    let harms: [fn(&Path, u64) -> std::io::Result<()>; 3] = [
        |file, at| File::options().write(true).open(file)?.write_all_at(&vec![0; at as usize], 0),
        |file, at| File::options().write(true).open(file)?.set_len(at),
        |file, _| fs::remove_file(file),
    ];
    for harm in harms {
        broker.process.kill();
        let (file, at) = locate(&data, 5).unwrap();
        harm(&file, at).unwrap();
        broker.restart();
        broker.process.log("snapshot written");
        eventually("the segment is replaced", || !file.exists() && locate(&data, 5).is_some());
    }
    let file = corrupt(&data, 3);
    let (_, backup) = eventually("a backup succeeds", || {
        Some(broker.call_bytes("GET", path::BACKUP, b"")).filter(|(code, _)| *code == 200)
    });
    assert!(backup.windows(payload(3).len()).any(|it| it == payload(3)));
    eventually("the segment is replaced", || !file.exists());
    corrupt(&data, 7);
    expect(broker, 1..=COUNT);
    assert!(!reports(broker, RepairState::Repaired).is_empty());
    assert!(reports(broker, RepairState::Lost).is_empty());
}

#[test]
fn a_single_broker_loses_only_the_damaged_messages_and_lists_them() {
    let mut broker = Broker::founded();
    fill(std::slice::from_ref(&broker));
    broker.process.kill();
    let data = broker.raw.data_dir.clone();
    let [file, ..] = [3, 4, 8].map(|number| corrupt(&data, number));
    File::options().write(true).open(&file).unwrap().write_all_at(b"no table", 8).unwrap();
    broker.restart();
    let quarantined = data.join("damaged-1").join(file.file_name().unwrap());
    eventually("the segment is quarantined", || quarantined.exists());
    let lost = [
        r#"session "backend" lost 2 messages, sequence numbers 3 to 4"#,
        r#"session "backend" lost 1 message, sequence number 8"#,
    ];
    assert_eq!(reports(&broker, RepairState::Lost), lost);
    let (_, backup) = broker.call_bytes("GET", path::BACKUP, b"");
    let restored = Broker::cluster_founded_by(1, |first| {
        assert_eq!(first.call_bytes("POST", path::RESTORE, &backup).0, 200);
    });
    broker.process.kill();
    broker.restart();
    for broker in [&broker, &restored[0]] {
        expect(broker, [1, 2, 5, 6, 7, 9].into_iter());
    }
}

#[test]
fn a_backup_without_a_quorum_omits_damaged_messages_that_a_returning_peer_still_repairs() {
    let mut brokers = Broker::cluster(3);
    fill(&brokers);
    brokers[1..].iter_mut().for_each(|broker| broker.process.kill());
    (3..=4).for_each(|number| drop(corrupt(&brokers[0].raw.data_dir, number)));
    brokers[0].restart();
    let (_, backup) = brokers[0].call_bytes("GET", "/v1/backup?allow_stale=true", b"");
    let omissions = brokers[0].status().health.backup_omissions;
    assert!(omissions.concat().contains(r#""backend" lost 2 messages"#), "{omissions:?}");
    let restored = Broker::cluster_founded_by(1, |first| {
        assert_eq!(first.call_bytes("POST", path::RESTORE, &backup).0, 200);
    });
    expect(&restored[0], (1..=2).chain(5..=COUNT));
    brokers[1..].iter_mut().for_each(Broker::restart);
    expect(&brokers[0], 1..=COUNT);
}

/// Ends a session whose fifth message is damaged, and expects the group's in-memory member to
/// receive these messages.
fn reassign_damaged(brokers: &[Broker], numbers: impl Iterator<Item = u64>) {
    fill_through(brokers, "$share/workers/kept");
    corrupt(&brokers[0].raw.data_dir, 5);
    let mut member = brokers[0].plain("member");
    member.subscribe("$share/workers/kept", 1);
    let _clean_start = brokers[0].plain("backend");
    let mut missing = BTreeSet::from_iter(numbers.map(payload));
    while !missing.is_empty() {
        missing.remove(&member.acknowledged_message());
    }
}

#[test]
fn a_message_that_was_reassigned_to_an_in_memory_session_is_repaired_from_a_peer() {
    let brokers = Broker::cluster(3);
    reassign_damaged(&brokers, 1..=COUNT);
    assert!(reports(&brokers[0], RepairState::Lost).is_empty());
}

#[test]
fn a_single_broker_reports_the_loss_of_a_reassigned_message() {
    let brokers = [Broker::founded()];
    reassign_damaged(&brokers, (1..=COUNT).filter(|number| *number != 5));
    let losses = || reports(&brokers[0], RepairState::Lost);
    eventually("the loss is reported", || losses().iter().any(|it| it.contains("lost 1 ")));
}

/// A broker with queued messages, whose system calls fail as the returned file specifies.
fn with_failing_disk(dir: &Path) -> (Broker, PathBuf) {
    let switch = dir.join("fails");
    let failing = program(dir, &switch);
    let mut broker = Broker::founded();
    fill(std::slice::from_ref(&broker));
    broker.process.stop();
    broker.process.binary = failing;
    (broker, switch)
}

#[test]
fn an_unreadable_sector_costs_a_single_broker_only_its_message() {
    let dir = tempfile::tempdir().unwrap();
    let (mut broker, switch) = with_failing_disk(dir.path());
    let (file, at) = locate(&broker.raw.data_dir, 5).unwrap();
    fs::write(switch, format!("{} {at}", file.file_name().unwrap().display())).unwrap();
    broker.restart();
    expect(&broker, (1..=COUNT).filter(|number| *number != 5));
}

#[test]
fn a_failed_fsync_of_a_segment_stops_the_broker_and_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (mut broker, switch) = with_failing_disk(dir.path());
    fs::write(&switch, ".segment").unwrap();
    broker.raw.sessions.durable_cache_bytes = 1;
    broker.restart();
    let mut publisher = eventually("it serves", || broker.try_log_in("publisher", "pump"));
    // Enough for an fsync, but not for a snapshot.
    for _ in 0..12 {
        let _ = publisher.try_send(&publish_qos1("kept", &vec![0; 1_000_000], false));
    }
    assert_eq!(broker.process.wait().code(), Some(1));
    fs::remove_file(switch).unwrap();
    broker.restart();
    let mut client = backend(&broker);
    (1..=COUNT).for_each(|number| assert_eq!(client.acknowledged_message(), payload(number)));
    (0..8).for_each(|_| assert_eq!(client.acknowledged_message().len(), 1_000_000));
}
