//! Torn writes at the end of the Raft log.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use broker_admin_api::Role;
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::client::{Client, PUBACK, packet};
use crate::support::eventually;
use crate::support::node::policy;

/// The magic bytes of a log record, and its header length.
const MAGIC: &[u8] = b"DREC";
const HEADER_BYTES: usize = 20;
/// Records start at multiples of this.
const ALIGNMENT: usize = 8;

/// The last segment of a broker's log, with its last record.
struct Tail {
    path: PathBuf,
    record: Vec<u8>,
    /// Where the record starts.
    start: usize,
    /// Where the next one would start.
    end: usize,
}

fn tail(broker: &Broker) -> Tail {
    let segments = fs::read_dir(broker.raw.data_dir.join("log")).unwrap();
    let segments = segments.map(|file| file.unwrap().path());
    let path = segments.filter(|path| path.extension().is_some_and(|e| e == "log")).max().unwrap();
    let content = fs::read(&path).unwrap();
    let is_start = |at: &usize| content[*at..].starts_with(MAGIC);
    let start = (0..content.len()).step_by(ALIGNMENT).rfind(is_start).unwrap();
    let body = u32::from_le_bytes(content[start + 4..start + 8].try_into().unwrap());
    let bytes = HEADER_BYTES + usize::try_from(body).unwrap();
    let record = content[start..start + bytes].to_vec();
    Tail { path, record, start, end: start + bytes.next_multiple_of(ALIGNMENT) }
}

fn kill(broker: &mut Broker) {
    broker.process.kill();
}

/// The log line that reports the truncation.
fn cut(broker: &Broker) -> Value {
    let line = broker
        .process
        .log("truncated an incomplete batch from the log; it had not been acknowledged");
    assert_eq!(line["level"], "WARN");
    line
}

#[test]
fn a_partial_trailing_record_is_truncated_and_reported_and_the_broker_catches_up() {
    let mut brokers = Broker::cluster(3);
    let torn = brokers.iter().position(|broker| broker.status().raft.role != Role::Leader).unwrap();
    kill(&mut brokers[torn]);
    let (before, wanted) = (policy(&["pump"]), policy(&["pump", "valve"]));
    brokers[(torn + 1) % 3].change_policy(&before, &wanted);

    let tail = tail(&brokers[torn]);
    let half = &tail.record[..tail.record.len() / 2];
    let file = OpenOptions::new().write(true).open(&tail.path).unwrap();
    file.write_all_at(half, tail.end as u64).unwrap();
    brokers[torn].restart();
    let line = cut(&brokers[torn]);
    // Trailing zeros are indistinguishable from unwritten space.
    let written = half.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    assert_eq!((&line["offset"], &line["cut_bytes"]), (&tail.end.into(), &written.into()));
    assert_eq!(line["path"], tail.path.to_str().unwrap());

    brokers[torn].until_enforced(&wanted.revision().to_string());
    let mut valve = Client::plain(brokers[torn].process.listener("plain"));
    assert_eq!(valve.connect("valve", Some("valve"), b"secret"), 0);
    let mut subscriber = brokers[(torn + 1) % 3].plain("subscriber");
    subscriber.subscribe("news", 0);
    valve.publish("news", b"back");
    assert_eq!(subscriber.message().1, b"back");
}

#[test]
fn two_brokers_elect_a_leader_after_a_power_loss_that_tore_every_log() {
    let mut brokers = Broker::cluster(3);
    brokers.iter_mut().for_each(kill);
    for broker in &mut brokers[..2] {
        let Tail { path, record, end, .. } = tail(broker);
        let file = OpenOptions::new().write(true).open(path).unwrap();
        file.write_all_at(&record[..record.len() / 2], end as u64).unwrap();
        broker.restart();
    }
    for broker in &brokers[..2] {
        eventually("it serves", || broker.status().ready);
        assert_eq!(broker.status().health.repairs, []);
    }
}

#[test]
fn a_log_that_ends_mid_record_is_truncated_and_the_broker_serves() {
    let mut broker = Broker::founded();
    // A change that may be lost, so that the one that made the user `pump` is not at the end.
    let (before, wanted) = (policy(&["pump"]), policy(&["pump", "valve"]));
    broker.change_policy(&before, &wanted);
    kill(&mut broker);
    let tail = tail(&broker);
    let left = tail.record.len() - 3;
    let file = OpenOptions::new().write(true).open(&tail.path).unwrap();
    file.set_len((tail.start + left) as u64).unwrap();
    broker.restart();
    broker.process.log("quarantined damaged data");

    // QoS 1, retained: the acknowledgement confirms the commit.
    let body = [&[0, 1, b'r'][..], &[0, 7, 0], b"kept"].concat();
    let mut publisher = broker.plain("publisher");
    publisher.send(&packet(0x33, &body));
    publisher.expect(PUBACK);
    // Entries written after the truncation survive a restart.
    kill(&mut broker);
    broker.restart();
    let mut subscriber = broker.plain("subscriber");
    subscriber.subscribe("r", 0);
    assert_eq!(subscriber.message(), ("r".to_owned(), b"kept".to_vec()));
}
