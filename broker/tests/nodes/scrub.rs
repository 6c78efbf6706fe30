//! Damage to the files of a running node.

use std::fs;
use std::time::Duration;

use broker_admin_api::RepairState;
use broker_cluster::raft::{RaftPhase, RaftTiming};
use broker_core::types::Millis;
use test_kit::soon;

use super::node::{Cluster, Node};
use super::raft::{propose, three};
use super::retained::{payload_of, retain};

async fn snapshot(node: &Node) {
    let index = node.raft.status().last_applied_index;
    node.raft.messages().request_snapshot();
    node.wait_for("a purged log", |status| status.purged_index >= index).await;
}

#[tokio::test]
async fn the_scrub_rewrites_damaged_files_from_memory_before_a_restart_needs_them() {
    let cluster = Cluster::with_timing(1, RaftTiming { kept_entries: 0, ..RaftTiming::default() });
    let node = cluster.start(0).await;
    node.raft.bootstrap().await.unwrap();
    propose(&node, retain("a", b"1", Millis::NEVER)).await;
    snapshot(&node).await;
    propose(&node, retain("b", b"2", Millis::NEVER)).await;
    propose(&node, retain("large", &[7; 100_000], Millis::NEVER)).await;
    node.raft.scrub_files(u64::MAX).await;
    assert_eq!(node.raft.health().report().repairs, []);
    let files = ["checkpoint", "identity.json", "starts", "snapshots/0.snapshot"];
    files.iter().for_each(|name| fs::write(cluster.path(0).join(name), [7; 600]).unwrap());
    let log = cluster.path(0).join("log/0000000000000001.log");
    fs::File::options().write(true).open(log).unwrap().set_len(90_000).unwrap();
    node.raft.scrub_files(u64::MAX).await;
    soon("each repair is reported", || {
        let repairs = node.raft.health().report().repairs;
        repairs.len() > files.len() && repairs.iter().all(|it| it.state == RepairState::Repaired)
    })
    .await;
    node.kill().await;
    let node = cluster.start(0).await;
    soon("both", || ["a", "b"].iter().all(|topic| payload_of(&node, topic).is_some())).await;
    assert_eq!(node.raft.health().report().repairs, []);
}

#[tokio::test]
async fn a_leader_never_sends_a_damaged_snapshot_and_replaces_a_followers_lost_one() {
    let scrub_interval = Duration::from_secs(3_600);
    let timing = RaftTiming { kept_entries: 0, scrub_interval, ..RaftTiming::default() };
    let cluster = Cluster::with_timing(3, timing);
    let mut nodes = Vec::from_iter(three(&cluster).await);
    nodes.remove(2).kill().await;
    propose(&nodes[0], retain("a", b"intact", Millis::NEVER)).await;
    for (ordinal, node) in nodes.iter().enumerate() {
        soon("it is applied", || payload_of(node, "a").is_some()).await;
        snapshot(node).await;
        let path = cluster.path(ordinal).join("snapshots/0.snapshot");
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(6).position(|window| window == b"intact").unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    let node = cluster.start(2).await;
    node.wait_for("serving", |status| status.phase == RaftPhase::Serving).await;
    assert_eq!(payload_of(&node, "a").unwrap(), b"intact");

    // The log is purged, so only the leader can replace this node's snapshot.
    node.kill().await;
    fs::remove_file(cluster.path(2).join("snapshots/0.snapshot")).unwrap();
    let node = cluster.start(2).await;
    assert!(node.raft.is_abstaining());
    node.wait_for("serving", |status| status.phase == RaftPhase::Serving).await;
    assert_eq!(payload_of(&node, "a").unwrap(), b"intact");
}
