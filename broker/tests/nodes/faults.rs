//! Node crashes and restarts during concurrent Raft proposals.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use broker_cluster::raft::{RaftGroup, RaftPhase, RaftRole, RaftTiming};
use broker_core::types::Millis;
use test_kit::soon;

use super::node::{Cluster, Node};
use super::raft::{propose, three};
use super::retained::{payload_of, retain};

/// Last acknowledged value of each topic.
type Acknowledged = Arc<Mutex<BTreeMap<String, u64>>>;

/// Writes 1, 2, 3 and so on to a topic, awaiting each acknowledgement. Skips values whose outcome
/// is unknown. Stops with the node.
async fn write(raft: RaftGroup, topic: String, acknowledged: Acknowledged, stop: Arc<AtomicBool>) {
    let mut value = acknowledged.lock().unwrap().get(&topic).copied().unwrap_or(0);
    while !stop.load(Ordering::Relaxed) {
        // Skip past values whose outcome is unknown.
        value += 1;
        let command = retain(&topic, &value.to_le_bytes(), Millis::NEVER);
        if raft.propose(&command).await.is_ok() {
            acknowledged.lock().unwrap().insert(topic.clone(), value);
        } else if raft.status().failure.is_some() {
            return;
        }
    }
}

fn value_of(node: &Node, topic: &str) -> u64 {
    let payload = payload_of(node, topic).unwrap_or_default();
    payload.try_into().map_or(0, u64::from_le_bytes)
}

fn is_leader(node: &Node) -> bool {
    node.raft.status().role == RaftRole::Leader
}

#[tokio::test]
async fn acknowledged_writes_are_neither_lost_nor_undone_while_nodes_are_killed() {
    // Frequent enough that snapshots, purges and restarts overlap.
    let timing = RaftTiming { snapshot_entries: 50, kept_entries: 10, ..RaftTiming::default() };
    let cluster = Cluster::with_timing(3, timing);
    let mut nodes: Vec<Option<Node>> = three(&cluster).await.into_iter().map(Some).collect();
    let acknowledged = Acknowledged::default();
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    let start_writers = |node: &Node, writers: &mut Vec<_>| {
        for _ in 0..4 {
            // Each topic has a single writer, because the order among several is undefined.
            let topic = format!("t/{}", writers.len());
            let acknowledged = Arc::clone(&acknowledged);
            let writer = write(node.raft.clone(), topic, acknowledged, Arc::clone(&stop));
            writers.push(tokio::spawn(writer));
        }
    };
    for node in nodes.iter().flatten() {
        start_writers(node, &mut writers);
    }
    for round in 0..6 {
        let before = acknowledged.lock().unwrap().values().sum::<u64>();
        // The leader every other time.
        let leader = nodes.iter().position(|node| node.as_ref().is_some_and(is_leader));
        let victim = if round % 2 == 0 { leader.unwrap_or(0) } else { round * 2 % 3 };
        let node = nodes[victim].take().unwrap();
        node.kill().await;
        soon("progress of the two", || {
            acknowledged.lock().unwrap().values().sum::<u64>() > before + 50
        })
        .await;
        let node = cluster.start(victim).await;
        node.wait_for("serving", |s| s.phase == RaftPhase::Serving).await;
        start_writers(&node, &mut writers);
        nodes[victim] = Some(node);
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    let nodes: Vec<Node> = nodes.into_iter().flatten().collect();
    propose(&nodes[0], retain("end", &1u64.to_le_bytes(), Millis::NEVER)).await;
    let expected = acknowledged.lock().unwrap().clone();
    assert!(expected.len() >= 12);
    for node in &nodes {
        soon("end", || value_of(node, "end") == 1).await;
        for (topic, value) in &expected {
            let found = value_of(node, topic);
            assert!(found >= *value, "{topic}: acknowledged {value}, found {found}");
        }
    }
    let states: Vec<_> = nodes.iter().map(|n| n.raft.retained().totals()).collect();
    assert!(states.iter().all(|totals| *totals == states[0]), "{states:?}");
}
