//! The running parts of a broker, which the admin API and the metrics look at.

use std::sync::Arc;

use broker_cluster::Links;
use broker_cluster::hub::Hub;
use broker_cluster::meta::MetaGroup;
use broker_cluster::node_identity::Identity;
use broker_cluster::threads::{Admission, Gate, ListenerCounters, MemoryCounters, WorkerHandle};
use broker_tls::TlsStore;

use broker_kinds::Kinds;
use broker_services::login::Logins;
use broker_services::totals::Totals;

/// What the admin API and the metrics are started with.
#[derive(Clone)]
pub struct AdminParts {
    /// The configuration, with the limits that follow from the memory budget.
    pub config: Arc<broker_config::Config>,
    /// Version of the binary.
    pub version: &'static str,
    /// Who this broker is.
    pub identity: Identity,
    /// SHA-256 of the configuration file, lower-case hexadecimal.
    pub config_digest: String,
    /// Certificates in use.
    pub tls: Arc<TlsStore>,
    /// Consensus.
    pub meta: MetaGroup,
    /// The other brokers.
    pub links: Links,
    /// The hub.
    pub hub: Hub,
    /// What all brokers do together.
    pub totals: Totals,
    /// The turns of the `cluster` thread.
    pub turns: Arc<broker_process::latency::Turns>,
    /// The workers.
    pub workers: Arc<[WorkerHandle]>,
    /// The listeners' counters.
    pub listeners: Vec<(String, Arc<ListenerCounters>)>,
    /// Connections of the process, by what limits them.
    pub admission: Arc<Admission>,
    /// The memory budget.
    pub memory: Arc<MemoryCounters>,
    /// Whether clients may come in.
    pub gate: Gate,
    /// Sources of identity.
    pub logins: Arc<Logins>,
    /// The counters of publishing by HTTP.
    pub http: Arc<broker_services::http::PublishCounters>,
    /// Integrations, schemas, extensions and streams.
    pub kinds: Kinds,
    /// The policy files of a broker that stands alone.
    pub files: Option<Arc<dyn crate::RightsFiles>>,
}
