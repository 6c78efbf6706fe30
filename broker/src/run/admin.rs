//! Starts the admin API on its ports and socket, and the stand-alone metrics listener.

use std::net::SocketAddr;
use std::sync::Arc;

use broker_config::Config;
use futures::FutureExt as _;

use super::{Broker, BrokerInfo, ResourceMonitor, StartError};
use crate::console::{ConsolePort, add_console};
use broker_admin::{self as admin, AdminParts};
use broker_cluster::inter_thread::{ListenerCounters, ReadinessGate};

/// The broker's HTTP addresses.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Addresses {
    /// The admin API, in a cluster.
    pub(super) api: Option<SocketAddr>,
    /// Metrics and health checks of a stand-alone broker.
    pub(super) metrics: Option<SocketAddr>,
    /// The console's own port.
    pub(super) console: Option<SocketAddr>,
}

/// Starts the configured endpoints.
pub(super) async fn start(
    broker: &mut Broker,
    config: &Config,
    parts: AdminParts,
    console: Option<ConsolePort>,
) -> Result<Addresses, StartError> {
    let (tasks, context) = (&mut broker.tasks, admin::context(parts));
    tasks.spawn(broker.cluster.raft.health().clone().save_repairs().boxed());
    admin::start_tasks(tasks, &context);
    let console = console.map(|port| port.start(tasks, config, context.clone())).transpose()?;
    console.into_iter().for_each(|address| context.set_console_address(address));
    let mut addresses = Addresses { console, ..Addresses::default() };
    let bound = |what, address| move |source| StartError::Bind { what, address, source };
    if let Some(cluster) = &config.cluster {
        let started = admin::start(tasks, cluster.admin_listen, context, add_console).await;
        addresses.api = Some(started.map_err(bound("admin.listen", cluster.admin_listen))?);
        return Ok(addresses);
    }
    let socket = admin::socket_path(&config.data_dir);
    if console.is_some() {
        let socket = std::path::absolute(&socket).unwrap_or_else(|_| socket.clone());
        let command = format!("mqtt-broker console-link --socket {}", socket.display());
        tracing::info!(
            command,
            "to get a console login link, run this command as the broker's user"
        );
    }
    let is_needed =
        console.is_some() || config.cluster.is_none() && config.devices.enabled == Some(true);
    tasks.spawn(admin::serve_socket(socket, is_needed, context.clone()).boxed());
    if let Some(listen) = config.metrics {
        let started = admin::start_metrics(tasks, listen, context).await;
        addresses.metrics = Some(started.map_err(bound("metrics.address", listen))?);
    }
    Ok(addresses)
}

/// Collects the admin API's dependencies.
pub(super) fn admin_parts(
    broker: &Broker,
    config: &Arc<Config>,
    facts: BrokerInfo,
    listeners: Vec<(String, Arc<ListenerCounters>)>,
    gate: ReadinessGate,
    watch: &ResourceMonitor,
) -> AdminParts {
    AdminParts {
        config: Arc::clone(config),
        version: facts.version,
        identity: facts.identity,
        config_digest: facts.config_digest,
        tls: Arc::clone(&broker.tls),
        raft: broker.cluster.raft.clone(),
        links: broker.cluster.links.clone(),
        hub: broker.cluster.hub.clone(),
        totals: broker.cluster.totals.clone(),
        loop_latency: Arc::clone(&broker.cluster.loop_latency),
        workers: broker.workers.handles(),
        logins: broker.workers.logins(),
        http: Arc::clone(&broker.workers.http.counters),
        kinds: broker.kinds.clone(),
        files: broker.policy.clone().map(|files| Arc::new(files) as _),
        listeners,
        admission: Arc::clone(&watch.admission),
        budgets: broker.workers.budgets.clone(),
        memory: Arc::clone(&watch.counters),
        gate,
    }
}
