//! Damaged segments that a rule, the scrub, compaction or a snapshot transfer finds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use broker_cluster::raft::RaftTiming;
use broker_cluster::storage::{GroupId, SnapshotStore};
use broker_core::cluster_state::Command;
use broker_core::feed::{FeedMember, Publication, Queued};
use broker_core::types::Millis;
use test_kit::soon;

use super::feeds::{bridge, feeds_of};
use super::node::{Cluster, DEADLINE, Node};
use super::raft::{found, join, leads, three};
use super::retained::retain;
use crate::storage::damaged_segments::{corrupt, locate, payload};

fn cluster(size: usize, scrub_interval: Duration) -> Cluster {
    Cluster::with_timing(
        size,
        RaftTiming { kept_entries: 0, scrub_interval, ..RaftTiming::default() },
    )
}

/// Queues messages 1 to 9 in a feed, and leaves them only in segments. Returns their IDs.
async fn fill(nodes: &[&Node]) -> Vec<u64> {
    let feeds = feeds_of(nodes[0]).await;
    feeds.declare(1, bridge()).await.unwrap();
    let publication = |number| {
        let Command::Retain(change) = retain("t/a", &payload(number), Millis::NEVER) else {
            unreachable!()
        };
        Publication {
            feed: Some("f".into()),
            stamp: Default::default(),
            message: change.message.unwrap(),
        }
    };
    let _publishing = feeds.publish(&Vec::from_iter((1..=9).map(publication)));
    for node in nodes {
        soon("they are queued", || node.raft.state().feeds().totals().0 == 9).await;
        node.raft.messages().request_snapshot();
    }
    for node in nodes {
        node.wait_for("the log is purged", |status| status.purged_index.is_some()).await;
    }
    feeds.peek("f", 0, 9).unwrap().iter().map(|queued| queued.number).collect()
}

/// Reads the feed as a rule does.
async fn expect(node: &Node, numbers: impl IntoIterator<Item = u64>) {
    let member = feeds_of(node).await.join("f").await.unwrap();
    let read = tokio::time::timeout(DEADLINE, member.read(99, 1 << 20)).await.unwrap().unwrap();
    let text = |queued: &Queued| queued.message.as_publish().unwrap().payload.to_vec();
    assert_eq!(
        Vec::from_iter(read.iter().map(text)),
        Vec::from_iter(numbers.into_iter().map(payload))
    );
    member.leave().await;
}

#[tokio::test]
async fn a_rule_waits_for_the_only_intact_copy_and_skips_a_message_without_one() {
    let cluster = cluster(3, DEADLINE * 99);
    let [a, b, c] = three(&cluster).await;
    let ids = fill(&[&a, &b, &c]).await;
    c.kill().await;
    for (ordinal, number) in [(0, 2), (1, 2), (0, 5), (1, 5), (2, 5)] {
        corrupt(&cluster.path(ordinal), number);
    }
    let returns = async {
        soon("the peer finds its damage", || !b.raft.health().report().repairs.is_empty()).await;
        cluster.start(2).await
    };
    let ((), c) = tokio::join!(expect(&a, [1, 2, 3, 4, 6, 7, 8, 9]), returns);
    soon("it leaves the queue", || c.raft.state().feeds().totals().0 == 8).await;
    let mut reports = [&a, &b, &c].into_iter().flat_map(|it| it.raft.health().report().repairs);
    assert!(reports.any(|it| it.detail == format!("queue \"f\" lost 1 message, ID {}", ids[4])));
}

#[tokio::test]
async fn the_scrub_finds_corrupt_and_deleted_segments_without_a_reader() {
    let cluster = cluster(3, Duration::from_millis(200));
    let [a, b, c] = three(&cluster).await;
    fill(&[&a, &b, &c]).await;
    let file = corrupt(&cluster.path(0), 5);
    std::fs::remove_file(locate(&cluster.path(1), 5).unwrap().0).unwrap();
    let has_it = |ordinal| locate(&cluster.path(ordinal), 5).is_some();
    soon("both are replaced", || !file.exists() && has_it(0) && has_it(1)).await;
}

#[tokio::test]
async fn damage_stops_neither_a_snapshot_transfer_nor_compaction() {
    let cluster = cluster(3, DEADLINE * 99);
    let (a, b, c) = (cluster.start(0).await, cluster.start(1).await, cluster.start(2).await);
    found(&a).await;
    join(&a, &b).await;
    let ids = fill(&[&a, &b]).await;
    corrupt(&cluster.path(0), 5);
    join(&a, &c).await;
    expect(&c, 1..=9).await;

    let file = corrupt(&cluster.path(1), 9);
    feeds_of(&b).await.remove("f", &ids[..7]).await.unwrap();
    b.raft.messages().request_snapshot();
    soon("it is repaired", || !file.exists() && locate(&cluster.path(1), 9).is_some()).await;
    expect(&b, 8..=9).await;
}

#[tokio::test]
async fn an_intact_record_in_the_place_of_another_is_not_delivered() {
    let cluster = cluster(3, DEADLINE * 99);
    let [a, b, c] = three(&cluster).await;
    fill(&[&a, &b, &c]).await;
    let [(file, third), (_, fourth)] = [3, 4].map(|it| locate(&cluster.path(0), it).unwrap());
    // The records have equal sizes, and end with their payloads.
    let [start, end] = [third, fourth].map(|at| at as usize + payload(0).len());
    let mut bytes = std::fs::read(&file).unwrap();
    bytes.copy_within(start..end, end);
    std::fs::write(file, bytes).unwrap();
    expect(&a, 1..=9).await;
}

/// Rewrites a snapshot's manifest as version 0.2.0 reads and writes it.
fn remove_slot_tables(data: &Path) {
    type Manifest = (BTreeMap<u64, u64>, BTreeSet<u64>, Vec<(u64, u64)>);
    let store = SnapshotStore::new(&data.join("snapshots").as_path().into());
    let old = store.read(GroupId::META).unwrap().unwrap();
    let bytes = old.content.range().read(0, usize::MAX).unwrap();
    let (bytes, length) = bytes.split_last_chunk().unwrap();
    let (state, manifest) = bytes.split_at(bytes.len() - u64::from_le_bytes(*length) as usize);
    let manifest = postcard::to_vec(&postcard::from_bytes::<Manifest>(manifest).unwrap()).unwrap();
    let mut new = store.begin(GroupId::META, &old.meta).unwrap();
    new.write_all(&[state, &manifest, &(manifest.len() as u64).to_le_bytes()].concat()).unwrap();
    new.finish().unwrap().make_current().unwrap();
}

#[tokio::test]
async fn a_single_broker_with_an_older_snapshot_starts_without_a_segment() {
    let cluster = cluster(1, DEADLINE * 99);
    let node = cluster.start(0).await;
    found(&node).await;
    let ids = fill(&[&node]).await;
    node.stop().await;
    remove_slot_tables(&cluster.path(0));
    std::fs::remove_file(locate(&cluster.path(0), 5).unwrap().0).unwrap();
    let node = cluster.start(0).await;
    node.wait_for("it serves", leads).await;
    soon("the queue is empty", || node.raft.state().feeds().lag("f").unwrap().messages == 0).await;
    let lost = format!("queue \"f\" lost 9 messages, IDs {} to {}", ids[0], ids[8]);
    assert!(node.raft.health().report().repairs.iter().any(|it| it.detail == lost));
}
