//! The admin API: HTTPS for the operator, for probes and for Prometheus. Of a broker that stands
//! alone: numbers and health, in plain HTTP.
//!
//! IO, on the main thread. What it reads are shared handles (the meta group, the links,
//! counters); what it changes goes through the meta group's log or the hub. Paths and bodies are
//! those of `broker_admin_api`.

mod access;
mod audit;
mod backup;
mod bans;
mod binding;
mod caller;
mod certificates;
mod clients;
mod cluster;
mod console;
mod definitions;
mod drain;
mod extensions;
mod guard;
mod history;
mod live;
mod login;
mod membership;
mod messages;
mod metrics;
mod moves;
mod openapi;
mod overview;
mod paging;
mod parts;
mod peers;
mod person;
mod policy;
mod refusal;
mod revocation;
mod rights;
mod route;
mod routes;
mod rule_trial;
mod rules;
mod schemas;
mod serve;
mod socket;
mod status;
mod streams;
mod timeline;
mod token;
mod usage;
mod workers;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use broker_policy::Revision;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::history::History;
use crate::metrics::Metrics;
use broker_cluster::Links;
use broker_cluster::hub::{Drain, Hub};
use broker_cluster::meta::MetaGroup;
use broker_cluster::records::Records;
use broker_cluster::threads::{Gate, ListenerCounters, WorkerHandle};
use broker_kinds::integrations::Integrations;
use broker_services::login::Logins;
use broker_tls::TlsStore;

use serve::{serve, serve_open};

pub use crate::parts::AdminParts;
pub use openapi::openapi;
pub use refusal::Refusal;
pub use rights::{FileTerms, RightsFiles};
pub use serve::{ADMIN_CONNECTIONS_MAX, Frontend, serve_console};
pub use socket::{serve_socket, socket_path};

/// Binds the admin listener and serves in a task of `tasks`; gives the address.
///
/// # Errors
/// The address can't be bound.
pub async fn start(
    tasks: &mut JoinSet<()>,
    listen: SocketAddr,
    context: AdminContext,
    front: Frontend,
) -> io::Result<SocketAddr> {
    let (listener, address) = bind(listen).await?;
    tasks.spawn(login::catch_up(context.clone()).boxed());
    tasks.spawn(peers::serve(context.clone(), routes::questions()).boxed());
    tasks.spawn(serve(listener, context, front).boxed());
    Ok(address)
}

/// Binds a listener for numbers and health alone, in plain HTTP, and serves in a task of `tasks`;
/// gives the address.
///
/// # Errors
/// The address can't be bound.
pub async fn start_metrics(
    tasks: &mut JoinSet<()>,
    listen: SocketAddr,
    context: AdminContext,
) -> io::Result<SocketAddr> {
    let (listener, address) = bind(listen).await?;
    tasks.spawn(serve_open(listener, context).boxed());
    Ok(address)
}

/// Starts the tasks that run without a listener: the metrics history, and disconnects by extensions.
pub fn start_tasks(tasks: &mut JoinSet<()>, context: &AdminContext) {
    tasks.spawn(extensions::disconnect_for(context.clone()).boxed());
    if context.history.is_on() {
        tasks.spawn(Arc::clone(&context.history).run().boxed());
    }
}

async fn bind(listen: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(listen).await?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

/// What all listeners of the admin API share.
#[must_use]
pub fn context(parts: AdminParts) -> AdminContext {
    let started_at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    parts.meta.state().set_started_at(broker_core::types::Millis(started_at * 1_000));
    let gauges = Arc::new(usage::Gauges::of(&parts));
    let desk = Arc::new(login::Desk::of(&parts));
    let metrics = Metrics::new(parts.clone());
    let history = Arc::new(History::new(parts.clone()));
    AdminContext {
        facts: Arc::new(NodeFacts {
            cluster_id: parts.identity.cluster_id,
            version: parts.version.to_owned(),
            config_digest: parts.config_digest,
            started_at: i64::try_from(started_at).unwrap_or(i64::MAX),
            started: Instant::now(),
        }),
        records: Records::new(parts.meta.clone()),
        logins: parts.logins,
        integrations: parts.integrations,
        schemas: parts.schemas,
        extensions: parts.extensions,
        metrics_need_viewer: parts.config.cluster.as_ref().is_some_and(|of| of.metrics_need_viewer),
        meta: parts.meta,
        links: parts.links,
        workers: parts.workers,
        gate: parts.gate,
        listeners: parts.listeners.into(),
        enforced: parts.hub.enforced(),
        drain: parts.hub.drain().clone(),
        hub: parts.hub,
        tls: parts.tls,
        backups: Arc::new(Semaphore::new(1)),
        gauges,
        history,
        diagnosis: Arc::default(),
        files: parts.files,
        config: parts.config,
        desk,
        moves: Arc::default(),
        live: live::Desk::default(),
        metrics: Arc::new(move || metrics.text()),
    }
}

/// What does not change while the process lives.
#[derive(Debug, Clone)]
pub struct NodeFacts {
    /// The cluster this broker belongs to.
    pub cluster_id: String,
    /// Version of the binary.
    pub version: String,
    /// SHA-256 of the configuration file, lower-case hexadecimal.
    pub config_digest: String,
    /// When the process started, Unix seconds.
    pub started_at: i64,
    /// The same moment by the monotonic clock.
    pub started: Instant,
}

/// Writes `/metrics`.
pub type MetricsText = Arc<dyn Fn() -> String + Send + Sync>;

/// What the handlers work with. Cheap to clone.
#[derive(Clone)]
pub struct AdminContext {
    /// What does not change.
    pub facts: Arc<NodeFacts>,
    /// Consensus.
    pub meta: MetaGroup,
    /// The other brokers.
    pub links: Links,
    /// The workers, for counters and for draining.
    pub workers: Arc<[WorkerHandle]>,
    /// Whether clients may come in.
    pub gate: Gate,
    /// The revision that every worker enforces; `None` before the first.
    pub enforced: watch::Receiver<Option<Revision>>,
    /// How the broker is drained; `None` when it is not.
    pub drain: watch::Sender<Option<Drain>>,
    /// The hub.
    pub hub: Hub,
    /// Certificates in use.
    pub tls: Arc<TlsStore>,
    /// Taken by the one backup or restore that is under way.
    pub backups: Arc<Semaphore>,
    /// `/metrics`.
    pub metrics: MetricsText,
    metrics_need_viewer: bool,
    listeners: Arc<[(String, Arc<ListenerCounters>)]>,
    records: Records,
    logins: Arc<Logins>,
    integrations: Integrations,
    schemas: broker_kinds::schemas::InForce,
    extensions: broker_kinds::extensions::InForce,
    gauges: Arc<usage::Gauges>,
    history: Arc<History>,
    diagnosis: Arc<overview::Diagnosis>,
    files: Option<Arc<dyn RightsFiles>>,
    config: Arc<broker_config::Config>,
    desk: Arc<login::Desk>,
    moves: Arc<moves::Moves>,
    live: live::Desk,
}
