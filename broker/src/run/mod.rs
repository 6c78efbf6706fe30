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
    Admission, Clock, HUB_QUEUE_MESSAGES_MAX, MemoryCounters, ReadinessGate, ReadinessGateHandle,
    WorkerHandle,
};
use broker_cluster::node_identity::Identity;
use broker_cluster::records::Records;
use broker_cluster::storage::count_quarantines;
use broker_kinds::DeclaredKinds;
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
    if args.mosquitto.daemon && !daemon::is_child_process() {
        return Ok(daemon::start()?);
    }
    let daemon = Daemon::detach_if_requested(args.mosquitto.daemon);
    let mut loaded = load_for(args).map_err(|source| StartError::Config { source })?;
    let transient = loaded.temp_data_dir.take();
    let permissions = Privileges::of(loaded.config.user.as_deref()).map_err(StartError::from)?;
    if let Some(dir) = &transient {
        permissions.chown_to_user(dir.path()).map_err(StartError::from)?;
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
pub fn validate_config(args: &RunArgs) -> Result<Vec<String>, StartError> {
    let loaded = load_for(args).map_err(|source| StartError::Config { source })?;
    let files = PolicyFiles::of(&loaded.config);
    let skipped = files.map_or(Ok(Vec::new()), PolicyFiles::dry_run);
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
    let systemd = Systemd::from_env();
    let reload = Reload::new(args, &loaded.config);
    let result = runtime.block_on(async {
        let mut signals = Signals::listen().map_err(|source| StartError::Signals { source })?;
        let prepared = tokio::select! {
            prepared = box_future(|| prepare(loaded, name, version, permissions, clients)) => prepared?,
            () = signals.wait_for_stop() => {
                tracing::info!("stopped during start-up");
                return Ok(());
            }
        };
        box_future(|| serve(prepared, signals, &reload, permissions, daemon, systemd)).await
    });
    runtime.shutdown_background();
    result
}

/// Boxes a large future without reserving space for it in the caller's stack frame.
fn box_future<F: Future>(create: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(create())
}

/// Default name of a stand-alone broker.
const ALONE_NAME: &str = "alone";

/// A running broker.
struct Broker {
    tls: Arc<TlsStore>,
    cluster: Cluster,
    workers: Workers,
    kinds: DeclaredKinds,
    /// The policy files of a stand-alone broker.
    policy: Option<FileStore>,
    /// Whether persistence is enabled.
    is_persistent: bool,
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
    let (mut broker, mut listening) = box_future(|| start(prepared)).await?;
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
                systemd.notify_ready();
                daemon.notify_ready();
                if let Some(watchdog) = systemd.watchdog() {
                    broker.tasks.spawn(watchdog.boxed());
                }
            }
            request = signals.next() => match request {
                Request::Stop => break Ok(()),
                Request::Reload => {
                    systemd.notify_reloading();
                    box_future(|| reload.reload_all(&broker)).await;
                    systemd.notify_ready();
                }
                Request::Save => user_signals::handle_usr1(&broker),
                Request::Tell => user_signals::handle_usr2(&broker),
            },
            reason = broker.cluster.raft.wait_for_failure() => break Err(match broker.cluster.raft.needs_restart() {
                true => RunError::Repair { reason },
                false => RunError::Consensus { reason },
            }),
            reason = broker.cluster.raft.messages().wait_for_failure() => {
                break Err(RunError::SegmentSync { reason });
            }
            reason = broker.workers.wait_for_failure() => break Err(RunError::Worker { reason }),
            Some(_) = broker.tasks.join_next() => break Err(RunError::Task),
        }
    };
    if let Err(error) = &result {
        tracing::error!(error = %ErrorChain(error), "the broker cannot continue");
    }
    match result {
        Err(RunError::Repair { .. }) => systemd.notify_reloading(),
        _ => systemd.notify_stopping(),
    }
    box_future(|| stop::stop(broker)).await;
    result
}

fn start_enrolment(
    broker: &mut Broker,
    endpoint: Endpoint,
    gate: &ReadinessGate,
) -> Result<(), StartError> {
    let records = Records::new(broker.cluster.raft.clone());
    let started = endpoint.start(&mut broker.tasks, &broker.tls, gate, Some(records));
    started.map(drop).map_err(|source| StartError::Thread { name: "enrolment", source })
}

/// Starts the threads. The receiver closes once all listeners are open, or immediately in a
/// cluster, where that depends on other nodes.
async fn start(prepared: Box<Prepared>) -> Result<(Broker, mpsc::Receiver<()>), StartError> {
    let started = Instant::now();
    let clock = Clock::start();
    let Prepared { config, info, monitor, policy, directory, tls, listeners, .. } = *prepared;
    let version = info.version;
    let counters: Vec<_> =
        listeners.iter().map(|(listener, _)| listener.name_and_counters()).collect();
    let accepted = counters.iter().map(|(_, counters)| Arc::clone(counters)).collect();

    let (hub_sender, hub_queue) = mpsc::channel(HUB_QUEUE_MESSAGES_MAX);
    let (handles, inboxes) = WorkerHandle::create_queues(config::worker_count(&config));
    let (gate_handle, gate) = ReadinessGateHandle::closed("the broker is starting");
    let cluster = cluster_thread::start(ClusterParts {
        config: Arc::clone(&config),
        identity: info.identity.clone(),
        version,
        directory,
        tls: Arc::clone(&tls),
        clock,
        workers: Arc::clone(&handles),
        hub_queue,
        gate: gate_handle,
    })
    .await?;
    let mut shared =
        workers::build_shared_state(&config, clock, &tls, &cluster.raft, hub_sender, &handles)?;
    shared.engine.node_name = info.identity.name.as_str().into();
    shared.engine.node = info.identity.node_id;
    let sys_tree = sys::attach_sys_tree(&config, &mut shared);
    let commands = control_api_thread::attach_command_queue(&config, &mut shared);
    let http_api = HttpApi::new(&shared, &cluster.raft, sys_tree.clone(), version);
    let workers = Workers::start(shared, handles, inboxes)?;
    let mut tasks = JoinSet::new();
    let kinds = integrations::start(
        &mut tasks,
        &config,
        (&cluster, &workers),
        clock,
        &gate,
        monitor.budget,
    );
    let (policy, records) = policy.unzip();
    let policy =
        policy.map(|files| FileStore::new(files, &cluster.raft, kinds.integrations.clone()));
    let is_persistent = config.durability != Durability::Memory;
    let admission = Arc::clone(&monitor.admission);
    let mut broker =
        Broker { tls, cluster, workers, kinds, policy, is_persistent, admission, http_api, tasks };
    let parts = admin::admin_parts(&broker, &config, info, counters, gate.clone(), &monitor);
    monitor.counters.set_quarantine_dirs(count_quarantines(&config.data_dir));
    let admin = admin::start(&mut broker, &config, parts, prepared.console).await?;
    if let (Some(files), Some(records)) = (&broker.policy, records) {
        let database = prepared.database.as_ref();
        if let Err(source) =
            box_future(|| standalone::start(&broker.cluster.raft, files, &records, database)).await
        {
            box_future(|| stop::stop(broker)).await;
            return Err(StartError::Alone { source });
        }
    }
    start_background_tasks(&mut broker, &config);
    control_api_thread::start(&broker, &config, commands)?;
    prepared.enrolment.map(|endpoint| start_enrolment(&mut broker, endpoint, &gate)).transpose()?;
    monitor.start(&mut broker);
    sys::start(&mut broker, &config, sys_tree, version, started, accepted);
    let is_alone = config.cluster.is_none();
    let listening = accept_clients(&mut broker, listeners, prepared.clients, &gate, is_alone);
    log_started(&broker, admin, started);
    Ok((broker, listening))
}

fn start_background_tasks(Broker { tasks, tls, cluster, .. }: &mut Broker, config: &Config) {
    tasks.spawn(broker_tls::watch(Arc::clone(tls)).boxed());
    broker_tls::start_revocation_checks(tasks, tls, &config.data_dir);
    let Cluster { raft, totals, links, .. } = cluster;
    let only_logs = config.cluster.is_none() && config.console.listen.is_none();
    tasks.spawn(broker_services::audit::run(raft.clone(), only_logs).boxed());
    if config.cluster.is_some() {
        tasks.spawn(broker_services::cluster_stats::run(totals.clone(), links.clone()).boxed());
    }
}

fn log_started(broker: &Broker, admin: admin::Addresses, started: Instant) {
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
    fn log_starting(&self, name: &str, config: &Config) {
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
    gate: &ReadinessGate,
    is_awaited: bool,
) -> mpsc::Receiver<()> {
    let (opening, listening) = mpsc::channel(1);
    broker.tasks.spawn(broker_process::wake_batching::flush_wakes().boxed());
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
            listener.notify_when_listening(opening.clone());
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
        let admission = Admission::new(open_file_limit::admission_limits(
            config,
            open_files.filter(|_| needs_files),
        ));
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
        let (workers, raft) = (broker.workers.handles(), &broker.cluster.raft);
        let spill = Arc::clone(raft.messages().stats());
        let kept =
            memory_monitor::HeldMemory { retained: raft.retained(), state: raft.state(), spill };
        broker
            .tasks
            .spawn(memory_monitor::watch(budget, workers, kept, admission, counters).boxed());
    }
}
