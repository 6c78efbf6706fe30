//! The hub, which coordinates a broker's workers with each other and with its peers.
//!
//! Layer: above Raft and inter-thread messages, below the admin API. IO, on the cluster thread.
//! `broker_core` implements client ID claims and subscription interest. The hub carries their
//! messages over bounded worker queues and peer links, tracks Raft leadership and the policy, and
//! decides whether the broker accepts clients.

mod barriers;
mod channel;
mod core;
mod counters;
mod peers;
mod policy_enforcement;
mod readiness;
mod run;
mod sessions;
mod wire;
mod worker_overflow;

#[cfg(test)]
mod core_test;

use std::sync::Arc;

use broker_config::Config;
use broker_policy::Revision;
use tokio::sync::{mpsc, watch};

pub use counters::{HubCounters, HubReading};

use crate::inter_thread::{ReadinessGateHandle, ToHub, WorkerHandle};
use crate::raft::RaftGroup;
use crate::{Environment, Process, WallClock};

/// The hub's dependencies.
pub struct HubParts<E: Environment = Process> {
    /// The configuration.
    pub config: Arc<Config>,
    /// False for a stand-alone broker.
    pub has_cluster: bool,
    /// The peer links; not started yet, so that no frame is missed.
    pub links: E::Links,
    /// The Raft group.
    pub raft: RaftGroup<E>,
    /// The process's clock.
    pub clock: E::Clock,
    /// The workers, indexed by ID.
    pub workers: Arc<[WorkerHandle]>,
    /// Receives the workers' messages.
    pub queue: mpsc::Receiver<ToHub>,
    /// Opened and closed by the hub.
    pub gate: ReadinessGateHandle,
}

/// A handle to the hub for other threads. Cheap to clone.
#[derive(Clone)]
pub struct Hub<E: Environment = Process> {
    enforced: watch::Receiver<Option<Revision>>,
    drain: watch::Sender<Option<Drain>>,
    counters: Arc<HubCounters>,
    clock: E::Clock,
}

/// A drain request: disconnect existing clients and accept no new ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drain {
    /// Maximum rate, across all workers.
    pub clients_per_second: u32,
    /// Server Reference for MQTT 5.0 clients; `None` uses the configured value.
    pub server_reference: Option<Arc<str>>,
    /// The requester.
    pub requested_by: Option<Arc<str>>,
}

/// Inactivity in milliseconds after which the hub counts as stuck. Far above its check interval,
/// because a state snapshot may block the thread.
const SILENT_MILLIS_MAX: u64 = 10_000;

impl<E: Environment> Hub<E> {
    /// Starts the hub on the current runtime, which must also run the links. It stops after the
    /// last worker.
    #[must_use]
    pub fn start(parts: HubParts<E>) -> Self {
        run::start(parts)
    }

    /// Watches the policy revision that all workers enforce; `None` before the first.
    #[must_use]
    pub fn watch_enforced(&self) -> watch::Receiver<Option<Revision>> {
        self.enforced.clone()
    }

    /// Starts or updates a drain; `None` ends it.
    #[must_use]
    pub const fn drain(&self) -> &watch::Sender<Option<Drain>> {
        &self.drain
    }

    /// Times that draining or fencing has started to disconnect all clients.
    #[must_use]
    pub fn mass_disconnects(&self) -> u64 {
        self.counters.mass_disconnects.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Whether the hub's thread was active recently.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.clock.now().since(self.counters.last_poll_at()) < SILENT_MILLIS_MAX
    }

    /// Counters for `/metrics`.
    #[must_use]
    pub fn read(&self) -> HubReading {
        self.counters.read()
    }
}
