//! Integration queues (feeds) across cluster nodes.

use std::time::Duration;

use broker_cluster::SupportedVersions;
use broker_cluster::feeds::{Feeds, Member};
use broker_cluster::raft::RaftTiming;
use broker_core::cluster_state::Command;
use broker_core::feed::{FeedError, FeedMember, FeedSpec, Publication, PublishOutcome, Stamp};
use broker_core::types::Millis;
use test_kit::soon;

use super::node::{Cluster, DEADLINE, Node};
use super::raft::{found, propose, three};
use super::retained::retain;

pub(super) fn bridge() -> Vec<FeedSpec> {
    vec![FeedSpec {
        name: "f".into(),
        filters: vec!["t/#".into(), "t/+".into()],
        messages_max: 99,
        bytes_max: 1 << 20,
        is_ordered: true,
        wants_retained: true,
        ..FeedSpec::default()
    }]
}

pub(super) async fn feeds_of(node: &Node) -> Feeds {
    soon("the level rises", || node.raft.state().has_reached_floor()).await;
    Feeds::new(node.raft.clone())
}

fn publication(topic: &str, bytes: usize) -> Publication {
    let Command::Retain(change) = retain(topic, &vec![7; bytes], Millis::NEVER) else {
        unreachable!()
    };
    Publication { feed: None, stamp: Stamp::default(), message: change.message.unwrap() }
}

/// Waits for the member's turn and its next message.
async fn next(member: &Member) -> (u64, String) {
    let read = async {
        member.turn().await?;
        member.read(1, 1).await
    };
    let read = tokio::time::timeout(DEADLINE, read).await.unwrap().unwrap();
    (read[0].number, read[0].message.topic().to_owned())
}

#[tokio::test]
async fn an_ordered_feed_starts_with_retained_messages_and_moves_when_a_broker_leaves_or_dies() {
    let cluster = Cluster::new(3);
    let [a, b, c] = three(&cluster).await;
    propose(&a, retain("t/retained", b"x", Millis::NEVER)).await;
    let feeds = feeds_of(&a).await;
    feeds.declare(1, bridge()).await.unwrap();
    let first = feeds_of(&c).await.join("f").await.unwrap();
    let second = feeds_of(&b).await.join("f").await.unwrap();
    let third = feeds.join("f").await.unwrap();
    let (number, topic) = next(&first).await;
    assert_eq!(topic, "t/retained");
    first.acknowledge(&[number]);
    first.leave().await;

    let sent = [publication("t/1", 1), publication("t/huge", 9 << 20), publication("t/2", 1)];
    let (accepted, events) = (tokio::spawn(feeds.publish(&sent)), a.raft.session_events());
    let unacknowledged = next(&second).await;
    assert!(!accepted.is_finished());
    soon("the answer waits for a worker", || !events.take().routed.is_empty()).await;
    assert_eq!(
        accepted.await.unwrap().unwrap(),
        [PublishOutcome::Yes, PublishOutcome::Invalid, PublishOutcome::Yes]
    );
    assert_eq!(unacknowledged.1, "t/1");
    b.kill().await;
    assert_eq!(next(&third).await, unacknowledged);
    assert_eq!(next(&third).await.1, "t/2");
    tokio::time::timeout(DEADLINE, second.lost()).await.unwrap();

    feeds.declare(2, Vec::new()).await.unwrap();
    assert_eq!(third.read(1, 1).await, Err(FeedError::Lost));
}

async fn alone(cluster: &Cluster) -> (Node, Feeds) {
    let node = cluster.start_speaking(0, SupportedVersions::default()).await;
    found(&node).await;
    let feeds = feeds_of(&node).await;
    feeds.declare(1, bridge()).await.unwrap();
    (node, feeds)
}

#[tokio::test]
async fn an_abandoned_publication_does_not_make_the_state_grow() {
    let cluster = Cluster::new(1);
    let (node, feeds) = alone(&cluster).await;
    drop(feeds.publish(&[publication("t/1", 1)]));
    let mut sizes = Vec::new();
    for _ in 0..100 {
        feeds.remove("f", &[1]).await.unwrap();
        let mut state = Vec::new();
        node.raft.copy_state().unwrap().write(&mut state).unwrap();
        sizes.push(state.len());
    }
    assert!(sizes[99] < sizes[0] + 100, "{sizes:?}");
}

#[tokio::test]
async fn a_nearly_full_disk_takes_a_few_dead_letters_each_time_but_nothing_from_a_bridge() {
    let cluster = Cluster::new(1);
    let (node, feeds) = alone(&cluster).await;
    let letter = [Publication { feed: Some("f".into()), ..publication("t/1", 900 << 10) }];
    let mut arrival = [publication("t/1", 1)];
    arrival[0].stamp.from_bridge = true;
    for _ in 0..2 {
        node.raft.state().set_disk_low(true);
        assert_eq!(feeds.publish(&arrival).await, Err(FeedError::DiskFull));
        for _ in 0..4 {
            feeds.publish(&letter).await.unwrap();
        }
        assert_eq!(feeds.publish(&letter).await, Err(FeedError::DiskFull));
        node.raft.state().set_disk_low(false);
        feeds.publish(&letter).await.unwrap();
    }
}

/// Whether a file in this subdirectory of any node contains a long run of `byte`.
fn is_on_disk(cluster: &Cluster, directory: &str, byte: u8) -> bool {
    let files = (0..3).flat_map(|at| cluster.path(at).join(directory).read_dir().unwrap());
    let mut contents = files.filter_map(|file| std::fs::read(file.ok()?.path()).ok());
    contents.any(|content| content.chunks(512).any(|chunk| chunk == [byte; 512]))
}

#[tokio::test]
async fn removed_payloads_leave_every_file_of_an_idle_cluster() {
    let reclaim_delay = Duration::from_millis(20);
    let cluster = Cluster::with_timing(3, RaftTiming { reclaim_delay, ..RaftTiming::default() });
    let [a, _b, _c] = three(&cluster).await;
    let feeds = feeds_of(&a).await;
    feeds.declare(1, vec![FeedSpec { bytes_max: 9 << 20, ..bridge().remove(0) }]).await.unwrap();
    // The removed message is a tiny part of its segment.
    for (byte, length) in [(1, 2_000), (2, 2 << 20)] {
        let Command::Retain(change) = retain("t/1", &vec![byte; length], Millis::NEVER) else {
            unreachable!()
        };
        let (feed, message) = (Some("f".into()), change.message.unwrap());
        feeds.publish(&[Publication { feed, stamp: Stamp::default(), message }]).await.unwrap();
    }
    propose(&a, retain("other", &[1; 2_000], Millis::NEVER)).await;
    let places = |byte| ["log", "snapshots", "segments"].map(|it| is_on_disk(&cluster, it, byte));
    soon("the payloads move out of the log", || places(1) == [false, true, true]).await;
    feeds.remove("f", &[feeds.peek("f", 0, 1).unwrap()[0].number]).await.unwrap();
    propose(&a, retain("other", b"replaced", Millis::NEVER)).await;
    soon("no copy is left", || places(1) == [false; 3]).await;
    assert!(feeds.peek("f", 0, 1).unwrap()[0].message.bytes() > 2 << 20);
}
