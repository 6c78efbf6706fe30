//! Invariant: cluster time follows true time, whatever one system clock says. See ADR 27.

use std::time::Duration;

use broker_cluster::raft::RaftPhase;

use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};

/// The uncertainty of reading a clock over slow links, in milliseconds.
const MARGIN: i64 = 2_000;

/// When a majority restarts, time may resume from the last record, which is made each minute.
const BACKWARD_MAX: i64 = 90_000;

/// Compares each serving broker's cluster time with the furthest that any broker has been ahead.
pub(crate) async fn watch_time(cluster: Cluster) {
    let forward_max = cluster.clocks_apart().as_millis() as i64 + MARGIN;
    let mut highest = None;
    loop {
        sleep(Duration::from_millis(500)).await;
        for node in cluster.nodes().iter().filter(|it| it.raft.status().phase == RaftPhase::Serving)
        {
            let origin = node.raft.now().0 as i64 - elapsed().as_millis() as i64;
            let jump = origin - highest.unwrap_or(origin);
            highest = highest.max(Some(origin));
            if !(-BACKWARD_MAX..=forward_max).contains(&jump) {
                cluster
                    .history
                    .violate(format!("steady_time: {} has jumped by {jump} ms", node.id));
            }
        }
    }
}
