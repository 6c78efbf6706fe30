//! A broker on a full tmpfs. Skipped with a notice if none can be mounted.

use broker_admin_api::{Role, TransferRequest, path};

use crate::support::broker::Broker;
use crate::support::client::{Client, connect};
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::standalone::Standalone;

#[test]
fn a_full_disk_refuses_only_durable_writes_until_space_is_freed() {
    let mut broker = Standalone::new("");
    let data = broker.path("data");
    let Some(disk) = SmallDisk::mount(&data) else { return };
    broker.start();
    let mut durable = broker.resume("durable");
    durable.subscribe("kept", 1);
    durable.ping();
    drop(durable);
    let mut live = Client::accepted(broker.address, &connect("live", None, b"", true));
    live.subscribe("live", 0);
    let mut publisher = broker.resume("publisher");
    let mut kept = Vec::new();
    let mut number_of = 0..;
    let mut publish = |publisher: &mut Client| {
        let payload = format!("message {}", number_of.next().unwrap()).into_bytes();
        let reason_code = publisher.publish_acknowledged("kept", &payload);
        if reason_code == 0 {
            kept.push(payload);
        }
        reason_code
    };
    assert_eq!(publish(&mut publisher), 0);
    let metric = |name: &str| number(broker.metrics, name);
    assert_eq!(metric("disk_low"), 0);

    disk.fill();
    eventually("what must be kept is refused", || publish(&mut publisher) == 0x97);
    assert_eq!(metric("disk_low"), 1);
    eventually("it is counted", || metric("messages_dropped_total{reason=\"disk_full\"}") > 0);
    assert_eq!(publisher.publish_acknowledged("live", b"on"), 0);
    assert_eq!(live.message(), ("live".to_owned(), b"on".to_vec()));
    // A session can still be resumed, and its messages acknowledged.
    let mut durable = broker.resume("durable");
    assert_eq!(durable.acknowledged_message(), b"message 0");
    durable.ping_behind_messages();
    drop(durable);

    disk.empty();
    eventually("messages are kept again", || publish(&mut publisher) == 0);
    assert_eq!(publish(&mut publisher), 0);
    assert_eq!(metric("disk_low"), 0);
    broker.kill();
    broker.start();
    let mut durable = broker.resume("durable");
    for payload in &kept[1..] {
        assert_eq!(durable.acknowledged_message(), *payload);
    }
    durable.ping();
    broker.kill();
}

fn leader(brokers: &[Broker]) -> Option<usize> {
    brokers.iter().position(|broker| broker.status().raft.role == Role::Leader)
}

#[test]
fn a_leader_with_a_full_disk_transfers_leadership_and_the_others_keep_acknowledging() {
    let mut brokers = Broker::cluster(3);
    let data = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::under(&mut brokers[0], data.path()) else { return };
    let to = brokers[0].status().node_id;
    let request = serde_json::to_string(&TransferRequest { to: Some(to) }).unwrap();
    eventually("it leads", || {
        let ordinal = leader(&brokers)?;
        if ordinal != 0 {
            brokers[ordinal].call("POST", path::TRANSFER, &request);
        }
        (ordinal == 0).then_some(())
    });
    let (mut durable, _) = brokers[1].durable("durable");
    durable.subscribe("kept", 1);

    disk.fill();
    let mut publisher = brokers[2].plain("publisher");
    let mut kept = Vec::new();
    let mut numbers = 0u32..;
    let mut publish = |kept: &mut Vec<Vec<u8>>| {
        let payload = numbers.next().unwrap().to_be_bytes().to_vec();
        let is_kept = publisher.publish_acknowledged("kept", &payload) < 0x80;
        if is_kept {
            kept.push(payload);
        }
        is_kept
    };
    eventually("another broker leads and acknowledges", || {
        let is_kept = publish(&mut kept);
        (is_kept && leader(&brokers)? != 0).then_some(())
    });
    for _ in 0..20 {
        assert!(publish(&mut kept));
    }
    assert_eq!(brokers[0].metric("disk_low"), 1);

    disk.empty();
    eventually("it follows again", || {
        let status = brokers[0].status();
        status.raft.caught_up && brokers[0].metric("disk_low") == 0
    });
    for payload in &kept {
        // An unacknowledged message may also arrive.
        while durable.acknowledged_message() != *payload {}
    }
}
