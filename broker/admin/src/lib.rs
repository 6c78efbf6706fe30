//! The admin API: HTTPS for the operator, probes and Prometheus. A stand-alone broker serves
//! metrics and health checks over plain HTTP.
//!
//! IO, on the main thread. Reads use shared handles (Raft group, peer links, counters); changes go
//! through the Raft log or the hub. `broker_admin_api` defines the paths and bodies.

mod access_control;
mod api_error;
mod audit;
mod auth_guard;
mod backup;
mod backup_packs;
mod bans;
mod broker_handles;
mod bulk_deletion;
mod caller;
mod certificates;
mod client_moves;
mod client_timeline;
mod clients;
mod cluster;
mod console_login;
mod dead_letters;
mod devices;
mod drain;
mod explain_acls;
mod extensions;
mod integration_specs;
mod integrations;
mod listeners;
mod live_views;
mod membership;
mod messages;
mod metrics;
mod metrics_history;
mod near_limits;
mod openapi;
mod orphans;
mod overview;
mod paging;
mod peer_query;
mod personal_data;
mod policy_preview;
mod policy_sync;
mod quorum_recovery;
mod record_edits;
mod resource_usage;
mod revocation;
mod role_binding;
mod route_definition;
mod router;
mod rule_dry_run;
mod schemas;
mod senders;
mod serve;
mod session_watch;
mod status;
mod streams;
mod token;
mod unix_socket;
mod worker_queries;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::metrics::Metrics;
use crate::metrics_history::History;
use broker_cluster::records::Records;

use serve::{serve, serve_plaintext};

pub use crate::broker_handles::AdminParts;
pub use access_control::{EditConstraints, PolicyFileStore};
pub use api_error::ApiError;
pub use openapi::openapi;
pub use serve::{ADMIN_CONNECTIONS_MAX, Frontend, serve_console};
pub use unix_socket::{serve_socket, socket_path};

/// Binds the admin listener, serves it in `tasks` and returns its address.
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
    tasks.spawn(console_login::sync_keyring_at_start(context.clone()).boxed());
    tasks.spawn(peer_query::serve(context.clone(), router::query_handlers()).boxed());
    tasks.spawn(serve(listener, context, front).boxed());
    Ok(address)
}

/// Binds a plain HTTP listener for metrics and health checks, serves it in `tasks` and returns its
/// address.
///
/// # Errors
/// The address can't be bound.
pub async fn start_metrics(
    tasks: &mut JoinSet<()>,
    listen: SocketAddr,
    context: AdminContext,
) -> io::Result<SocketAddr> {
    let (listener, address) = bind(listen).await?;
    tasks.spawn(serve_plaintext(listener, context).boxed());
    Ok(address)
}

/// Starts the tasks that run without a listener: the metrics history, the watches on limits and sessions, and disconnects by extensions.
pub fn start_tasks(tasks: &mut JoinSet<()>, context: &AdminContext) {
    tasks.spawn(extensions::serve_disconnects(context.clone()).boxed());
    tasks.spawn(near_limits::watch(context.clone()).boxed());
    tasks.spawn(session_watch::watch(context.clone()).boxed());
    if context.history.is_enabled() {
        tasks.spawn(Arc::clone(&context.history).run().boxed());
    }
}

async fn bind(listen: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(listen).await?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

/// Creates the context shared by all admin API listeners.
#[must_use]
pub fn context(parts: AdminParts) -> AdminContext {
    AdminContext {
        started_at: broker_process::wall_clock::seconds(),
        started: Instant::now(),
        records: Records::new(parts.raft.clone()),
        backups: Arc::new(Semaphore::new(1)),
        gauges: Arc::new(resource_usage::Gauges::of(&parts)),
        login_state: Arc::new(console_login::LoginState::of(&parts)),
        metrics: Arc::new(Metrics::new(parts.clone())),
        metrics_need_viewer: parts.config.cluster.as_ref().is_some_and(|of| of.metrics_need_viewer),
        history: Arc::new(History::new(parts.clone())),
        diagnosis: Arc::default(),
        moves: Arc::default(),
        near_limits: Arc::default(),
        dormant_subscriptions: Arc::default(),
        live: live_views::CollectorHandle::default(),
        parts: Arc::new(parts),
    }
}

/// The state of the request handlers. It dereferences to the broker's parts, and is cheap to clone.
#[derive(Clone)]
pub struct AdminContext {
    parts: Arc<AdminParts>,
    /// When the process started, in Unix seconds and on the monotonic clock.
    started_at: i64,
    started: Instant,
    records: Records,
    /// Held by the one backup or restore that is in progress.
    backups: Arc<Semaphore>,
    gauges: Arc<resource_usage::Gauges>,
    login_state: Arc<console_login::LoginState>,
    metrics: Arc<Metrics>,
    metrics_need_viewer: bool,
    history: Arc<History>,
    diagnosis: Arc<overview::Diagnosis>,
    moves: Arc<client_moves::Moves>,
    near_limits: Arc<near_limits::NearLimits>,
    dormant_subscriptions: Arc<AtomicU64>,
    live: live_views::CollectorHandle,
}

impl std::ops::Deref for AdminContext {
    type Target = AdminParts;

    fn deref(&self) -> &AdminParts {
        &self.parts
    }
}
