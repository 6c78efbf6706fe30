//! The `cluster` thread, which runs peer links, Raft and the hub separately from the workers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;

use broker_config::{Config, PartitionPolicy};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::StartError;
use super::config::{
    command_bytes_max, discovery, durable_session_limits, feature_level_max, retained_limits,
};
use super::loop_latency::measured_runtime;
use broker_cluster::hub::{Hub, HubParts};
use broker_cluster::inter_thread::{Clock, ReadinessGateHandle, ToHub, WorkerHandle};
use broker_cluster::node_identity::Identity;
use broker_cluster::raft::{RaftConfig, RaftGroup, RaftTiming};
use broker_cluster::storage::DataDirectory;
use broker_cluster::{LinkTiming, Links, LinksConfig, SupportedVersions};
use broker_process::critical_tasks;
use broker_process::latency::LoopLatency;
use broker_services::cluster_stats::Totals;
use broker_tls::TlsStore;

/// The thread's dependencies.
pub(super) struct ClusterParts {
    pub(super) config: Arc<Config>,
    pub(super) identity: Identity,
    /// The build version, reported to rejected peers.
    pub(super) version: &'static str,
    pub(super) directory: DataDirectory,
    pub(super) tls: Arc<TlsStore>,
    pub(super) clock: Clock,
    pub(super) workers: Arc<[WorkerHandle]>,
    pub(super) hub_queue: mpsc::Receiver<ToHub>,
    pub(super) gate: ReadinessGateHandle,
}

/// Handles to the cluster thread.
pub(super) struct Cluster {
    pub(super) raft: RaftGroup,
    pub(super) links: Links,
    pub(super) hub: Hub,
    pub(super) totals: Totals,
    pub(super) loop_latency: Arc<LoopLatency>,
    /// The peer listen address; `None` when stand-alone.
    pub(super) peer_address: Option<SocketAddr>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// Starts the thread and waits until Raft has loaded its state.
pub(super) async fn start(parts: ClusterParts) -> Result<Cluster, StartError> {
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let loop_latency = Arc::<LoopLatency>::default();
    let counted = Arc::clone(&loop_latency);
    let thread = std::thread::Builder::new()
        .name("cluster".to_owned())
        .spawn(move || {
            critical_tasks::thread("the cluster thread", || run(parts, counted, ready, stopped))
        })
        .map_err(|source| StartError::Thread { name: "cluster", source })?;
    let started = started.await.unwrap_or(Err(StartError::Ended { name: "cluster" }));
    let Started { raft, links, hub, totals, peer_address } = started?;
    Ok(Cluster { raft, links, hub, totals, loop_latency, peer_address, stop, thread })
}

impl Cluster {
    /// Transfers leadership, stops Raft and closes the links. Returns the join handle.
    pub(super) fn stop(self) -> JoinHandle<()> {
        // The thread may have exited already.
        let _ = self.stop.send(());
        self.thread
    }
}

struct Started {
    raft: RaftGroup,
    links: Links,
    hub: Hub,
    totals: Totals,
    peer_address: Option<SocketAddr>,
}

fn run(
    parts: ClusterParts,
    turns: Arc<LoopLatency>,
    ready: oneshot::Sender<Result<Started, StartError>>,
    stopped: oneshot::Receiver<()>,
) {
    let runtime = match measured_runtime(turns) {
        Ok(runtime) => runtime,
        Err(source) => {
            let _ = ready.send(Err(StartError::Thread { name: "cluster", source }));
            return;
        }
    };
    runtime.spawn(broker_process::wake_batching::flush_wakes());
    runtime.block_on(async {
        let directory = parts.directory;
        let started = Box::pin(open(
            &directory,
            parts.config,
            parts.identity,
            parts.version,
            &parts.tls,
            HubWiring {
                clock: parts.clock,
                workers: parts.workers,
                queue: parts.hub_queue,
                gate: parts.gate,
            },
        ))
        .await;
        let (raft, links) = match &started {
            Ok(started) => (started.raft.clone(), started.links.clone()),
            Err(_) => {
                let _ = ready.send(started);
                return;
            }
        };
        let _ = ready.send(started);
        // Also stop if the other threads are gone.
        let _ = stopped.await;
        raft.shutdown().await;
        links.stop();
        drop(directory);
    });
    runtime.shutdown_background();
}

struct HubWiring {
    clock: Clock,
    workers: Arc<[WorkerHandle]>,
    queue: mpsc::Receiver<ToHub>,
    gate: ReadinessGateHandle,
}

async fn open(
    directory: &DataDirectory,
    config: Arc<Config>,
    identity: Identity,
    version: &str,
    tls: &TlsStore,
    hub: HubWiring,
) -> Result<Started, StartError> {
    let listener = match &config.cluster {
        None => None,
        Some(cluster) => Some(bind(cluster.peers.listen).await?),
    };
    let links_config = LinksConfig {
        node_id: identity.node_id,
        discovery: discovery(&config, &identity.name),
        name: identity.name,
        cluster_id: identity.cluster_id.clone(),
        versions: SupportedVersions { program: version.to_owned(), ..SupportedVersions::default() },
        timing: LinkTiming::default(),
    };
    let links = match tls.peer_configs() {
        Some(tls) => Links::new(links_config, tls),
        None => Links::standalone(links_config),
    };
    let meta_config = RaftConfig {
        cluster_id: identity.cluster_id,
        is_standalone: config.cluster.is_none(),
        retained_limits: retained_limits(&config),
        session_limits: durable_session_limits(&config),
        cache_bytes_max: config.sessions.durable_cache_bytes,
        feature_level_max: feature_level_max(&config),
        command_bytes_max: command_bytes_max(&config),
        // Not when stand-alone (no other replica) or when serving during a partition.
        uses_read_leases: config.cluster.is_some()
            && config.partition_policy == PartitionPolicy::Fence,
        timing: RaftTiming::default(),
        health: directory.health.clone(),
    };
    let raft = Box::pin(<RaftGroup>::start(meta_config, links.clone(), directory, hub.clock)).await;
    let raft =
        raft.map_err(|source| StartError::Meta { path: directory.path().to_owned(), source })?;
    raft.install_wall_clock();
    raft.fence_former_members().await;
    let totals = Totals::new(Arc::clone(&hub.workers), &links);
    let hub = Hub::start(HubParts {
        has_cluster: config.cluster.is_some(),
        config,
        links: links.clone(),
        raft: raft.clone(),
        clock: hub.clock,
        workers: hub.workers,
        queue: hub.queue,
        gate: hub.gate,
    });
    let peer_address = listener.map(|(listener, address)| {
        links.start(listener);
        address
    });
    Ok(Started { raft, links, hub, totals, peer_address })
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let bound = |source| StartError::Bind { what: "peers.listen", address, source };
    let listener = TcpListener::bind(address).await.map_err(bound)?;
    let address = listener.local_addr().map_err(bound)?;
    Ok((listener, address))
}
