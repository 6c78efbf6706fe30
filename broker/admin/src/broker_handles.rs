//! Handles to the broker components that the admin API and metrics read.

use std::sync::Arc;

use broker_cluster::Links;
use broker_cluster::hub::Hub;
use broker_cluster::inter_thread::{
    Admission, ListenerCounters, MemoryCounters, ReadinessGate, WorkerHandle,
};
use broker_cluster::node_identity::Identity;
use broker_cluster::raft::RaftGroup;
use broker_tls::TlsStore;

use broker_kinds::DeclaredKinds;
use broker_services::cluster_stats::Totals;
use broker_services::login::Logins;

/// Dependencies of the admin API and metrics.
#[derive(Clone)]
pub struct AdminParts {
    /// The configuration, with limits derived from the memory budget.
    pub config: Arc<broker_config::Config>,
    /// Version of the binary.
    pub version: &'static str,
    /// This broker's identity.
    pub identity: Identity,
    /// SHA-256 of the configuration file, lower-case hexadecimal.
    pub config_digest: String,
    /// Certificates in use.
    pub tls: Arc<TlsStore>,
    /// The Raft group.
    pub raft: RaftGroup,
    /// Peer links.
    pub links: Links,
    /// The hub.
    pub hub: Hub,
    /// Cluster-wide totals.
    pub totals: Totals,
    /// Event-loop latency of the `cluster` thread.
    pub loop_latency: Arc<broker_process::latency::LoopLatency>,
    /// The workers.
    pub workers: Arc<[WorkerHandle]>,
    /// The listeners' counters.
    pub listeners: Vec<(String, Arc<ListenerCounters>)>,
    /// Connection counts and limits.
    pub admission: Arc<Admission>,
    /// The limits that the workers share.
    pub budgets: broker_core::engine::Budgets,
    /// The memory budget.
    pub memory: Arc<MemoryCounters>,
    /// Whether the broker accepts clients.
    pub gate: ReadinessGate,
    /// Identity providers.
    pub logins: Arc<Logins>,
    /// HTTP publishing counters.
    pub http: Arc<broker_services::http::PublishCounters>,
    /// Integrations, schemas, extensions and streams.
    pub kinds: DeclaredKinds,
    /// The policy files of a stand-alone broker.
    pub files: Option<Arc<dyn crate::PolicyFileStore>>,
}
