//! Broker start-up, supervision and shutdown.
//!
//! Start-up order: configuration, logging, data directory and identity, certificates, listener
//! ports, dropping root privileges (if configured), cluster thread (Raft log, consensus, links,
//! hub), workers, admin API. Listeners accept once the hub opens the gate: when this node is a
//! caught-up member and every worker enforces the policy. A stand-alone broker has no admin port;
//! it bootstraps a single-node cluster and applies its policy files before starting the listeners.

mod acquire_resources;
mod admin;
mod cluster_thread;
mod config;
mod console_link;
mod control_api_thread;
mod daemon;
mod error;
mod integrations;
mod legacy_data;
mod loop_latency;
pub(crate) mod memory_monitor;
mod mosquitto_conf;
mod mosquitto_db;
mod open_file_limit;
mod pid_file;
mod policy_file_store;
mod policy_files;
mod privileges;
mod reload;
mod schema_files;
mod scram_password;
mod standalone;
mod stop;
mod sys;
mod systemd;
mod user_signals;
mod workers;

use std::sync::Arc;
use std::time::Instant;

use broker_config::{Config, Durability};
use futures::FutureExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::args::RunArgs;
use crate::listener::{self, BoundListener, Clients, MemoryListener};
use crate::mosquitto_http_api::HttpApi;
use crate::signals::{Request, Signals};
use broker_cluster::inter_thread::{
    Admission, Clock, Gate, GateHandle, HUB_QUEUE_MESSAGES_MAX, MemoryCounters, WorkerHandle,
};
use broker_cluster::node_identity::Identity;
use broker_cluster::records::Records;
use broker_cluster::storage::count_set_aside;
use broker_kinds::Kinds;
use broker_process::logging::{self, ErrorChain};
use broker_services::enrolment::Endpoint;
use broker_tls::TlsStore;

use acquire_resources::{Prepared, prepare};
use cluster_thread::{Cluster, ClusterParts};
use daemon::Daemon;
use pid_file::PidFile;
use policy_file_store::FileStore;
use policy_files::PolicyFiles;
use privileges::Privileges;
use reload::Reload;
use systemd::Systemd;
use workers::Workers;

pub use config::{LoadError, LoadedConfig, load, load_mosquitto};
pub use console_link::{LinkError, console_link};
pub use error::{RunError, StartError};
pub use mosquitto_conf::{Imported, import_mosquitto};
pub use privileges::PrivilegeError;
pub use scram_password::{ScramLineError, scram_line};
pub use standalone::StandaloneError;
pub use stop::STOP_TIMEOUT;

/// Runs a broker until a signal stops it. `version` is the version that it reports.
///
/// # Errors
/// [`RunError`] if start-up or an essential component fails.
pub fn run(args: &RunArgs, version: &'static str) -> Result<(), RunError> {
    run_with_clients(args, version, None)
}

/// Like [`run`]. With `clients`, the first listener also accepts in-memory clients, and the open
/// file limit does not cap connections.
///
/// # Errors
/// As for [`run`].
pub fn run_with_clients(
    args: &RunArgs,
    version: &'static str,
    clients: Option<Clients>,
) -> Result<(), RunError> {
    if args.mosquitto.daemon && !daemon::is_second() {
        return Ok(daemon::start()?);
    }
    let daemon = Daemon::of(args.mosquitto.daemon);
    let mut loaded = load_for(args).map_err(|source| StartError::Config { source })?;
    let transient = loaded.transient.take();
    let permissions = Privileges::of(loaded.config.user.as_deref()).map_err(StartError::from)?;
    if let Some(dir) = &transient {
        permissions.give(dir.path()).map_err(StartError::from)?;
    }
    permissions.as_user(|| logging::start(&loaded.config.log)).map_err(StartError::from)?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let is_printed = loaded.config.log.stderr;
    let result = run_loaded(loaded, args, version, &permissions, daemon, clients);
    if let (Err(error @ RunError::Start(_)), false) = (&result, is_printed) {
        // The log destination may differ from standard error.
        tracing::error!(error = %ErrorChain(error), "the broker cannot start");
    }
    drop(transient);
    result
}

/// Validates the configuration and returns its warnings, without starting the broker.
///
/// # Errors
/// [`StartError`] if the configuration or a policy file is invalid.
pub fn test(args: &RunArgs) -> Result<Vec<String>, StartError> {
    let loaded = load_for(args).map_err(|source| StartError::Config { source })?;
    let files = PolicyFiles::of(&loaded.config);
    let skipped = files.map_or(Ok(Vec::new()), PolicyFiles::test);
    let skipped = skipped.map_err(|faults| StartError::Alone { source: faults.into() })?;
    Ok(loaded.warnings.into_iter().chain(skipped.iter().map(ToString::to_string)).collect())
}

fn load_for(args: &RunArgs) -> Result<LoadedConfig, LoadError> {
    let but_for_the_test =
        crate::args::MosquittoArgs { test_config: false, ..args.mosquitto.clone() };
    match &args.config {
        Some(path) if !but_for_the_test.is_given() => load(path),
        _ if args.mosquitto.is_given() => load_mosquitto(&args.mosquitto),
        _ => Err(LoadError::NoFile),
    }
}

fn run_loaded(
    loaded: LoadedConfig,
    args: &RunArgs,
    version: &'static str,
    permissions: &Privileges,
    daemon: Daemon,
    clients: Option<Clients>,
) -> Result<(), RunError> {
    let name = match &args.name {
        Some(name) => name.as_str(),
        None if loaded.config.cluster.is_none() => ALONE_NAME,
        None => return Err(StartError::NoName.into()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|source| StartError::Thread { name: "main", source })?;
    let systemd = Systemd::find();
    let reload = Reload::new(args, &loaded.config);
    let result = runtime.block_on(async {
        let mut signals = Signals::listen().map_err(|source| StartError::Signals { source })?;
        let prepared = tokio::select! {
            prepared = on_heap(|| prepare(loaded, name, version, permissions, clients)) => prepared?,
            () = signals.stop() => {
                tracing::info!("stopped during start-up");
                return Ok(());
            }
        };
        on_heap(|| serve(prepared, signals, &reload, permissions, daemon, systemd)).await
    });
    runtime.shutdown_background();
    result
}

/// Boxes a large future without reserving space for it in the caller's stack frame.
fn on_heap<F: Future>(create: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(create())
}

/// Default name of a stand-alone broker.
const ALONE_NAME: &str = "alone";

/// A running broker.
struct Broker {
    tls: Arc<TlsStore>,
    cluster: Cluster,
    workers: Workers,
    kinds: Kinds,
    /// The policy files of a stand-alone broker.
    policy: Option<FileStore>,
    /// Whether persistence is enabled.
    keeps: bool,
    /// Admission control for new connections.
    admission: Arc<Admission>,
    http_api: Arc<HttpApi>,
    /// Acceptors, the admin API and the TLS file watcher.
    tasks: JoinSet<()>,
}

async fn serve(
    mut prepared: Box<Prepared>,
    mut signals: Signals,
    reload: &Reload<'_>,
    permissions: &Privileges,
    daemon: Daemon,
    systemd: Systemd,
) -> Result<(), RunError> {
    let (pid_path, pid_file) = (prepared.config.pid_file.clone(), prepared.pid_file.take());
    let (mut broker, mut listening) = on_heap(|| start(prepared)).await?;
    // Held until shutdown.
    let mut pid_file = pid_file.or_else(|| match permissions.user() {
        Some(_) => None,
        None => PidFile::open(pid_path?, permissions),
    });
    if let Some(file) = &mut pid_file {
        file.write();
    }
    let mut is_listening = false;
    let result = loop {
        tokio::select! {
            // Carries no messages: it closes once every listener is listening.
            _ = listening.recv(), if !is_listening => {
                is_listening = true;
                systemd.ready();
                daemon.ready();
                if let Some(watchdog) = systemd.watchdog() {
                    broker.tasks.spawn(watchdog.boxed());
                }
            }
            request = signals.next() => match request {
                Request::Stop => break Ok(()),
                Request::Reload => {
                    systemd.reloading();
                    on_heap(|| reload.all(&broker)).await;
                    systemd.ready();
                }
                Request::Save => user_signals::save(&broker),
                Request::Tell => user_signals::tell(&broker),
            },
            reason = broker.cluster.meta.failure() => break Err(match broker.cluster.meta.needs_restart() {
                true => RunError::Repair { reason },
                false => RunError::Consensus { reason },
            }),
            reason = broker.cluster.meta.messages().failure() => {
                break Err(RunError::SegmentSync { reason });
            }
            reason = broker.workers.failure() => break Err(RunError::Worker { reason }),
            Some(_) = broker.tasks.join_next() => break Err(RunError::Task),
        }
    };
    if let Err(error) = &result {
        tracing::error!(error = %ErrorChain(error), "the broker cannot continue");
    }
    match result {
        Err(RunError::Repair { .. }) => systemd.reloading(),
        _ => systemd.stopping(),
    }
    on_heap(|| stop::stop(broker)).await;
    result
}

fn enrol(broker: &mut Broker, endpoint: Endpoint, gate: &Gate) -> Result<(), StartError> {
    let records = Records::new(broker.cluster.meta.clone());
    let started = endpoint.start(&mut broker.tasks, &broker.tls, gate, Some(records));
    started.map(drop).map_err(|source| StartError::Thread { name: "enrolment", source })
}

/// Starts the threads. The receiver closes once all listeners are open, or immediately in a
/// cluster, where that depends on other nodes.
async fn start(prepared: Box<Prepared>) -> Result<(Broker, mpsc::Receiver<()>), StartError> {
    let started = Instant::now();
    let clock = Clock::start();
    let Prepared { config, facts, watch, policy, directory, tls, listeners, .. } = *prepared;
    let version = facts.version;
    let counters: Vec<_> = listeners.iter().map(|(listener, _)| listener.published()).collect();
    let accepted = counters.iter().map(|(_, counters)| Arc::clone(counters)).collect();

    let (hub_sender, hub_queue) = mpsc::channel(HUB_QUEUE_MESSAGES_MAX);
    let (handles, inboxes) = WorkerHandle::queues(config::workers(&config));
    let (gate_handle, gate) = GateHandle::closed("the broker is starting");
    let cluster = cluster_thread::start(ClusterParts {
        config: Arc::clone(&config),
        identity: facts.identity.clone(),
        version,
        directory,
        tls: Arc::clone(&tls),
        clock,
        workers: Arc::clone(&handles),
        hub_queue,
        gate: gate_handle,
    })
    .await?;
    let mut shared = workers::shared(&config, clock, &tls, &cluster.meta, hub_sender, &handles)?;
    shared.engine.node_name = facts.identity.name.as_str().into();
    shared.engine.node = facts.identity.node_id;
    let sys_tree = sys::place(&config, &mut shared);
    let commands = control_api_thread::place(&config, &mut shared);
    let http_api = HttpApi::new(&shared, &cluster.meta, sys_tree.clone(), version);
    let workers = Workers::start(shared, handles, inboxes)?;
    let mut tasks = JoinSet::new();
    let kinds =
        integrations::start(&mut tasks, &config, (&cluster, &workers), clock, &gate, watch.budget);
    let (policy, records) = policy.unzip();
    let policy =
        policy.map(|files| FileStore::new(files, &cluster.meta, kinds.integrations.clone()));
    let keeps = config.durability != Durability::Memory;
    let admission = Arc::clone(&watch.admission);
    let mut broker =
        Broker { tls, cluster, workers, kinds, policy, keeps, admission, http_api, tasks };
    let parts = admin::parts(&broker, &config, facts, counters, gate.clone(), &watch);
    watch.counters.set_damaged_set_aside(count_set_aside(&config.data_dir));
    let admin = admin::start(&mut broker, &config, parts, prepared.console).await?;
    if let (Some(files), Some(records)) = (&broker.policy, records) {
        let database = prepared.database.as_ref();
        if let Err(source) =
            on_heap(|| standalone::start(&broker.cluster.meta, files, &records, database)).await
        {
            on_heap(|| stop::stop(broker)).await;
            return Err(StartError::Alone { source });
        }
    }
    broker.tasks.spawn(broker_tls::watch(Arc::clone(&broker.tls)).boxed());
    broker_tls::start_revocation_checks(&mut broker.tasks, &broker.tls, &config.data_dir);
    let only_logs = config.cluster.is_none() && config.console.listen.is_none();
    broker.tasks.spawn(broker_services::audit::run(broker.cluster.meta.clone(), only_logs).boxed());
    control_api_thread::start(&broker, &config, commands)?;
    prepared.enrolment.map(|endpoint| enrol(&mut broker, endpoint, &gate)).transpose()?;
    watch.start(&mut broker);
    if config.cluster.is_some() {
        let Cluster { totals, links, .. } = &broker.cluster;
        broker
            .tasks
            .spawn(broker_services::cluster_stats::run(totals.clone(), links.clone()).boxed());
    }
    sys::start(&mut broker, &config, sys_tree, version, started, accepted);
    let is_alone = config.cluster.is_none();
    let listening = accept_clients(&mut broker, listeners, prepared.clients, &gate, is_alone);
    tell_started(&broker, admin, started);
    Ok((broker, listening))
}

fn tell_started(broker: &Broker, admin: admin::Addresses, started: Instant) {
    tracing::info!(
        admin = admin.api.map(tracing::field::display),
        console = admin.console.map(tracing::field::display),
        metrics = admin.metrics.map(tracing::field::display),
        peers = broker.cluster.peer_address.map(tracing::field::display),
        workers = broker.workers.count(),
        milliseconds = started.elapsed().as_millis() as u64,
        "started"
    );
}

/// The details that this broker reports about itself.
struct BrokerInfo {
    version: &'static str,
    identity: Identity,
    config_digest: String,
}

impl BrokerInfo {
    fn announce(&self, name: &str, config: &Config) {
        tracing::info!(
            version = self.version,
            name,
            node_id = %self.identity.node_id,
            cluster_id = self.identity.cluster_id,
            cluster = config.cluster.as_ref().map(|cluster| cluster.name.as_str()),
            "starting"
        );
    }
}

/// Starts the acceptors. The receiver closes once all listen, or immediately if not awaited.
fn accept_clients(
    broker: &mut Broker,
    listeners: Vec<(BoundListener, Vec<BoundListener>)>,
    clients: Option<Clients>,
    gate: &Gate,
    is_awaited: bool,
) -> mpsc::Receiver<()> {
    let (opening, listening) = mpsc::channel(1);
    broker.tasks.spawn(broker_process::wake_batching::gather().boxed());
    if let (Some(clients), Some((first, _))) = (clients, listeners.first()) {
        let (workers, admission) = (broker.workers.handles(), Arc::clone(&broker.admission));
        broker
            .tasks
            .spawn(clients(MemoryListener::new(first, workers, admission, gate.clone())).boxed());
    }
    let listeners =
        listeners.into_iter().flat_map(|(first, more)| std::iter::once(first).chain(more));
    for mut listener in listeners {
        if is_awaited {
            listener.tell_opened(opening.clone());
        }
        listener.http_api =
            listener.listener.serves_http_api().then(|| Arc::clone(&broker.http_api));
        let admission = Arc::clone(&broker.admission);
        let run = listener::run(listener, broker.workers.handles(), admission, gate.clone());
        broker.tasks.spawn(run.boxed());
    }
    listening
}

/// Process-wide resource monitoring: connections, open files and memory.
struct ResourceMonitor {
    admission: Arc<Admission>,
    counters: Arc<MemoryCounters>,
    /// The memory budget in bytes, if known.
    budget: Option<u64>,
}

impl ResourceMonitor {
    fn new(config: &Config, budget: Option<u64>, needs_files: bool) -> Self {
        let counters = Arc::<MemoryCounters>::default();
        let open_files = open_file_limit::raise_open_files(config);
        counters.set_open_files(open_files.unwrap_or(0));
        let admission =
            Admission::new(open_file_limit::admission(config, open_files.filter(|_| needs_files)));
        Self { admission, counters, budget }
    }

    fn start(&self, broker: &mut Broker) {
        let Some(budget) = self.budget else {
            return tracing::warn!(
                "cannot determine the memory limit, so memory is not monitored: set \
                 limits.memory_bytes_max"
            );
        };
        let (admission, counters) = (Arc::clone(&self.admission), Arc::clone(&self.counters));
        let (workers, meta) = (broker.workers.handles(), &broker.cluster.meta);
        let spill = Arc::clone(meta.messages().stats());
        let kept =
            memory_monitor::HeldMemory { retained: meta.retained(), state: meta.state(), spill };
        broker
            .tasks
            .spawn(memory_monitor::watch(budget, workers, kept, admission, counters).boxed());
    }
}
