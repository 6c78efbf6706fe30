//! Cluster-wide statistics: each broker periodically sends its counters to its peers, and sums the
//! ones that it receives.
//!
//! Layer: above links and workers, below `$SYS` and metrics. It sends one small frame per peer and
//! interval, and none when stand-alone. A silent peer is excluded after [`STALE_AFTER`].

mod wire;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::types::NodeId;
use bytes::Bytes;
use tokio::time::{Instant, MissedTickBehavior, interval};

use broker_cluster::inter_thread::WorkerHandle;
use broker_cluster::{FrameKind, LinkEvent, Links, PeerHandler, Replier};
use broker_process::poison_free_lock::lock;

pub use wire::NodeTotals;

/// The interval between reports.
pub const TELL_INTERVAL: Duration = Duration::from_secs(5);

/// How long a peer's report stays valid. Three reports may be lost.
pub const STALE_AFTER: Duration = Duration::from_secs(20);

/// The summed statistics of all reporting brokers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClusterTotals {
    /// The number of reporting brokers, including this one.
    pub nodes: u64,
    /// The sums.
    pub sum: NodeTotals,
}

/// This broker's view of all brokers' statistics. Clones share the data.
#[derive(Clone)]
pub struct Totals {
    workers: Arc<[WorkerHandle]>,
    peer_reports: Arc<Mutex<PeerReports>>,
}

impl Totals {
    /// Collects from the local workers and from peers. `links` must not be started yet.
    #[must_use]
    pub fn new(workers: Arc<[WorkerHandle]>, links: &Links) -> Self {
        let peer_reports = Arc::<Mutex<PeerReports>>::default();
        links.register_handler(
            FrameKind::TOTALS..=FrameKind::TOTALS,
            Arc::new(ReportReceiver(Arc::clone(&peer_reports))),
        );
        Self { workers, peer_reports }
    }

    /// This broker's current statistics.
    #[must_use]
    pub fn local(&self) -> NodeTotals {
        let workers = self.workers.iter().map(|worker| worker.counters.read().engine);
        workers.fold(NodeTotals::default(), |sum, worker| {
            sum.plus(&NodeTotals::from_counters(&worker))
        })
    }

    /// The summed statistics of all reporting brokers.
    #[must_use]
    pub fn cluster(&self) -> ClusterTotals {
        lock(&self.peer_reports).sum_with(self.local(), Instant::now())
    }
}

/// Reports to the peers immediately and then periodically, until dropped.
pub async fn run(totals: Totals, links: Links) {
    let mut ticks = interval(TELL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let body = totals.local().encode();
        for node in links.outbound_nodes() {
            // A lost report is replaced by the next one.
            let _ = links.send_droppable(node, FrameKind::TOTALS, &body);
        }
    }
}

/// Each peer's latest report and its arrival time.
#[derive(Debug, Default)]
struct PeerReports(BTreeMap<NodeId, (NodeTotals, Instant)>);

impl PeerReports {
    fn sum_with(&self, own: NodeTotals, now: Instant) -> ClusterTotals {
        let fresh = self.0.values().filter(|(_, at)| now.duration_since(*at) < STALE_AFTER);
        let own = ClusterTotals { nodes: 1, sum: own };
        fresh.fold(own, |all, (totals, _)| ClusterTotals {
            nodes: all.nodes + 1,
            sum: all.sum.plus(totals),
        })
    }
}

/// Receives the peers' reports.
struct ReportReceiver(Arc<Mutex<PeerReports>>);

impl PeerHandler for ReportReceiver {
    fn peer_frame(&self, from: NodeId, _kind: u8, body: Bytes, _replier: Replier) {
        if let Some(totals) = NodeTotals::decode(&body) {
            lock(&self.0).0.insert(from, (totals, Instant::now()));
        }
    }

    fn link_event(&self, event: &LinkEvent) {
        if let LinkEvent::AcceptedClosed { node, .. } = event {
            lock(&self.0).0.remove(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients(clients_connected: u64) -> NodeTotals {
        NodeTotals { clients_connected, ..NodeTotals::default() }
    }

    #[test]
    fn peer_stats_are_summed_until_they_are_stale() {
        let told = Instant::now();
        let mut heard = PeerReports::default();
        heard.0.insert(NodeId(2), (clients(20), told));
        heard.0.insert(NodeId(3), (clients(300), told + Duration::from_secs(1)));
        let all = |now| {
            let all = heard.sum_with(clients(1), now);
            (all.nodes, all.sum.clients_connected)
        };
        assert_eq!(all(told + Duration::from_secs(1)), (3, 321));
        assert_eq!(all(told + STALE_AFTER), (2, 301));
        assert_eq!(all(told + STALE_AFTER * 2), (1, 1));
    }

    #[tokio::test]
    async fn a_disconnected_peer_is_excluded_immediately() {
        let heard = Arc::<Mutex<PeerReports>>::default();
        let ear = ReportReceiver(Arc::clone(&heard));
        let told = Bytes::from(clients(7).encode());
        ear.peer_frame(NodeId(2), FrameKind::TOTALS, told, Replier::one_way());
        let count = || lock(&heard).sum_with(clients(1), Instant::now()).sum.clients_connected;
        assert_eq!(count(), 8);
        // Undecodable input changes nothing.
        let damaged = Bytes::from_static(&[9]);
        ear.peer_frame(NodeId(2), FrameKind::TOTALS, damaged, Replier::one_way());
        assert_eq!(count(), 8);
        ear.link_event(&LinkEvent::AcceptedClosed { node: NodeId(2), name: "b".to_owned() });
        assert_eq!(count(), 1);
    }
}
