//! Per-node `$SYS` topics with Mosquitto's names.
//!
//! Layer: above node and the core, below run. IO: a main-thread task periodically reads the other
//! threads' counters and sends changed values to the workers. An interval of 0 disables it.

mod load_averages;
mod retained_overlay;
mod values;

use std::sync::Arc;
use std::time::Duration;

use broker_core::engine::{Counters, SysValue};
use tokio::time::{Instant, MissedTickBehavior, interval};

use broker_cluster::inter_thread::{ListenerCounters, ToWorker, WorkerHandle};
use broker_cluster::raft::RaftGroup;
use broker_services::cluster_stats::Totals;

pub use retained_overlay::SysTree;
use values::{ClusterReading, Reading, Values};

/// The task's dependencies.
pub struct SysParts {
    /// The sampling interval; not zero.
    pub interval: Duration,
    /// The binary's version.
    pub version: &'static str,
    /// When the process started.
    pub started: std::time::Instant,
    /// The Raft group, for retained messages.
    pub raft: RaftGroup,
    /// Cluster-wide totals.
    pub totals: Totals,
    /// Whether this broker is a cluster member. A stand-alone broker omits the cluster topics.
    pub is_member: bool,
    /// The workers.
    pub workers: Arc<[WorkerHandle]>,
    /// The listeners.
    pub listeners: Vec<Arc<ListenerCounters>>,
    /// The current values, for new subscriptions.
    pub tree: Arc<SysTree>,
}

/// Publishes the values immediately and then at each interval, until dropped.
pub async fn run(parts: SysParts) {
    let mut values = Values::new(parts.version, parts.interval);
    let mut ticks = interval(parts.interval);
    // Do not catch up on missed ticks.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = None;
    loop {
        let now = ticks.tick().await;
        let passed = last.replace(now).map(|last: Instant| now.duration_since(last));
        let changed = values.update(&parts.read(), passed.unwrap_or_default());
        parts.tree.set(&changed);
        let changed: Arc<[SysValue]> = changed.into();
        for worker in parts.workers.iter() {
            // Worker exits are detected elsewhere.
            let _ = worker.inbox.send(ToWorker::Sys(Arc::clone(&changed))).await;
        }
    }
}

impl SysParts {
    fn read(&self) -> Reading {
        let retained = self.raft.retained().totals();
        let workers = self.workers.iter().map(|worker| worker.counters.read().engine);
        Reading {
            uptime: self.started.elapsed(),
            retained_messages: retained.messages,
            retained_bytes: retained.bytes,
            sockets: self.listeners.iter().map(|listener| listener.read().accepted).sum(),
            durable: self.raft.state().totals(),
            cluster: self.is_member.then(|| self.read_cluster()),
            engine: workers.fold(Counters::default(), |sum, one| sum_counters(&sum, &one)),
        }
    }

    fn read_cluster(&self) -> ClusterReading {
        let members = self.raft.status().members.len() as u64;
        ClusterReading { members, totals: self.totals.cluster() }
    }
}

/// Sums the counters used by `$SYS`; other fields are copied from `a`.
fn sum_counters(a: &Counters, b: &Counters) -> Counters {
    let mut sum = *a;
    for qos in 0..3 {
        sum.publishes_received[qos] += b.publishes_received[qos];
        sum.publishes_sent[qos] += b.publishes_sent[qos];
    }
    sum.bytes_received += b.bytes_received;
    sum.bytes_sent += b.bytes_sent;
    sum.payload_bytes_received += b.payload_bytes_received;
    sum.payload_bytes_sent += b.payload_bytes_sent;
    sum.other_packets_received += b.other_packets_received;
    sum.other_packets_sent += b.other_packets_sent;
    sum.dropped.queue_full += b.dropped.queue_full;
    sum.dropped.slow_consumer += b.dropped.slow_consumer;
    sum.connects_received += b.connects_received;
    sum.connects_accepted += b.connects_accepted;
    sum.sessions += b.sessions;
    sum.sessions_expired += b.sessions_expired;
    sum.clients_connected += b.clients_connected;
    sum.subscriptions += b.subscriptions;
    sum.shared_subscriptions += b.shared_subscriptions;
    sum.queued_messages += b.queued_messages;
    sum.queued_bytes += b.queued_bytes;
    sum.output_packets += b.output_packets;
    sum.output_bytes += b.output_bytes;
    sum
}
