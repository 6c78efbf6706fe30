//! A simulated broker node: its disk, and the successive processes that run on it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::RepairState;
use broker_cluster::hub::{Hub, HubParts};
use broker_cluster::inter_thread::{
    HUB_QUEUE_MESSAGES_MAX, ReadinessGate, ReadinessGateHandle, ToHub, WorkerHandle,
};
use broker_cluster::raft::{
    COMMAND_BYTES_MAX, RaftConfig, RaftGroup, RaftRole, RaftTiming, load_identity,
};
use broker_cluster::storage::DataDirectory;
use broker_config::Config;
use broker_core::cluster_state::{FEATURE_LEVEL_MAX, RetainedLimits};
use broker_core::state::{SESSIONS_AT_ONCE, SessionLimits};
use broker_core::types::NodeId;
use broker_process::logging::ErrorChain;
use tokio::sync::mpsc;

use crate::cluster::Cluster;
use crate::counters::Count;
use crate::disk::Disk;
use crate::environment::{SimClock, Simulated, elapsed, sleep, spawn};
use crate::event::Event;
use crate::features::Features;
use crate::process_state::ProcessState;
use crate::random::Random;
use crate::schemas::entry_of;
use crate::worker::{self, FromClient, WorkerParts};

pub(crate) const WORKERS: u8 = 2;

const CLUSTER_ID: &str = "simulated";

/// The capacity of a worker's client input queue, in chunks.
const CLIENT_QUEUE_MAX: usize = 4096;

/// The interval for polling a node's state.
const LOOK: Duration = Duration::from_millis(25);

/// The minimal configuration that the hub needs.
const CONFIGURATION: &str = "data_dir = '/simulated'\n[policy]\n[[listeners]]\nname = 'a'\n\
     protocol = 'mqtt'\nport = 1\nacknowledge_plaintext = true\n";

/// A broker slot, with the state that survives process restarts.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) id: NodeId,
    pub(crate) disk: Disk,
    pub(crate) clock: SimClock,
    pub(crate) random: Random,
    pub(crate) node: Option<Arc<Node>>,
    /// The restart time, if no process is running.
    pub(crate) starts_at: Duration,
    /// Whether its first disk was lost.
    pub(crate) is_replaced: bool,
    /// The starts with this disk.
    starts: u64,
    /// Why a process has last failed.
    pub(crate) last_error: String,
}

/// A running process of a broker.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) life: ProcessState,
    pub(crate) disk: Disk,
    pub(crate) raft: RaftGroup<Simulated>,
    pub(crate) hub: Hub<Simulated>,
    pub(crate) gate: ReadinessGate,
    /// Each worker's client input queue.
    pub(crate) workers: Vec<mpsc::Sender<FromClient>>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Host {
    /// An empty disk, a new node ID, a clock that is off by up to five seconds.
    pub(crate) fn new(number: usize, mut random: Random) -> Self {
        Self {
            name: format!("sim-{number}"),
            id: NodeId(random.number()),
            disk: Disk::new(Random::new(random.number(), "disk")),
            clock: SimClock::new(random.below(5000)),
            random,
            node: None,
            starts_at: Duration::ZERO,
            is_replaced: false,
            starts: 0,
            last_error: String::new(),
        }
    }

    /// Wipes the disk. The next process starts with a new node ID.
    pub(crate) fn lose_disk(&mut self) {
        self.disk = Disk::new(Random::new(self.random.number(), "disk"));
        self.id = NodeId(self.random.number());
        (self.is_replaced, self.starts) = (true, 0);
    }
}

impl Node {
    /// Whether the broker reports that it accepts durable messages.
    pub(crate) fn is_ready(&self) -> bool {
        !self.life.is_over() && self.gate.is_open() && !self.raft.state().is_disk_low()
    }

    /// A repair that the broker reports as in progress.
    pub(crate) fn repair(&self) -> Option<String> {
        self.reported(RepairState::Repairing)
    }

    /// A permanent loss that the broker reports.
    pub(crate) fn loss(&self) -> Option<String> {
        self.reported(RepairState::Lost)
    }

    fn reported(&self, state: RepairState) -> Option<String> {
        let it = self.raft.health().report().repairs.into_iter().find(|it| it.state == state)?;
        Some(format!("{} reports {state:?}: {:?} {} ({})", self.name, it.part, it.name, it.detail))
    }
}

/// Starts the broker in a slot.
pub(crate) async fn start(cluster: &Cluster, place: usize) {
    let life = ProcessState::default();
    if let Err(error) = try_start(cluster, place, life.clone()).await {
        exit(cluster, place, &life, ErrorChain(&*error).to_string());
    }
}

/// Ends a process that has failed. Only a faulty disk excuses that.
fn exit(cluster: &Cluster, place: usize, life: &ProcessState, error: String) {
    if !life.is_over() {
        let name = cluster.place(place, |host| host.name.clone());
        if !cluster.disk(place).volume().was_faulty {
            cluster.history.violate(format!("{name} fails on an intact disk: {error}"));
        }
        cluster.place(place, |host| host.last_error.clone_from(&error));
        cluster.history.note(Event::Failed { name, error });
    }
    crash(cluster, place, true, "it cannot go on", Duration::from_secs(1));
}

async fn try_start(
    cluster: &Cluster,
    place: usize,
    life: ProcessState,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (name, disk, clock, mut random) = cluster.place(place, |host| {
        host.clock = host.clock.restarted();
        let random = Random::new(host.random.number(), "process");
        (host.name.clone(), host.disk.clone(), host.clock, random)
    });
    let directory = DataDirectory::open_unlocked(disk.mount(&life))?;
    let has_cluster = !cluster.features.standalone;
    let id = load_identity(&directory, has_cluster.then_some(CLUSTER_ID), &name)?.node_id;
    let start = cluster.place(place, |host| {
        (host.id, host.starts) = (id, host.starts + 1);
        host.starts
    });
    let links = cluster.network.join(id, &name, &life);
    cluster.history.note(Event::Started { node: id, start });
    if start == 1 && cluster.place(place, |place| place.is_replaced) {
        cluster.history.count(Count::StartedEmpty);
    }
    let config = meta_config(&mut random, cluster.features, &directory);
    let raft = RaftGroup::<Simulated>::start(config, links.clone(), &directory, clock).await;
    let raft = raft.inspect_err(|_| cluster.network.leave(id, true))?;
    let (to_hub, queue) = mpsc::channel(HUB_QUEUE_MESSAGES_MAX);
    let (gate_handle, gate) = ReadinessGateHandle::closed("the broker starts");
    let process = Process { node: id, life: &life, clock };
    let (handles, workers) = start_workers(cluster, process, &raft, &to_hub, &mut random);
    let durability = if cluster.features.in_memory { "memory" } else { "quorum" };
    let configuration = format!("durability = '{durability}'\n{CONFIGURATION}");
    let config = Config::parse(&configuration)?;
    let hub = Hub::start(HubParts {
        config: Arc::new(config),
        has_cluster,
        links,
        raft: raft.clone(),
        clock,
        workers: handles,
        queue,
        gate: gate_handle,
    });
    let node = Arc::new(Node { id, name, life, disk, raft, hub, gate, workers });
    cluster.place(place, |place| place.node = Some(Arc::clone(&node)));
    cluster.network.open(id);
    let (evaluating, life) = (entry_of(cluster, &node).validate_due_messages(), node.life.clone());
    spawn(async move { life.during(evaluating).await });
    spawn(watch(cluster.clone(), place, node));
    Ok(())
}

/// One run of a broker, from its start to its end.
struct Process<'a> {
    node: NodeId,
    life: &'a ProcessState,
    clock: SimClock,
}

/// Starts a process's workers, and returns their client input queues.
fn start_workers(
    cluster: &Cluster,
    process: Process<'_>,
    raft: &RaftGroup<Simulated>,
    hub: &mpsc::Sender<ToHub>,
    random: &mut Random,
) -> (Arc<[WorkerHandle]>, Vec<mpsc::Sender<FromClient>>) {
    let Process { node, life, clock } = process;
    let (handles, inboxes) = WorkerHandle::create_queues(WORKERS);
    let policy = raft.policy().borrow().policy.clone();
    let mut workers = Vec::new();
    for (handle, inbox) in handles.iter().zip(inboxes) {
        let (sender, clients) = mpsc::channel(CLIENT_QUEUE_MAX);
        workers.push(sender);
        worker::start(WorkerParts {
            node,
            worker: handle.id,
            life: life.clone(),
            clock,
            random: Random::new(random.number(), "worker"),
            history: cluster.history.clone(),
            policy: Arc::clone(&policy),
            retained: raft.retained(),
            sessions: raft.state(),
            features: cluster.features,
            extension: cluster.extension.clone(),
            hub: hub.clone(),
            workers: Arc::clone(&handles),
            inbox,
            clients,
        });
    }
    (handles, workers)
}

fn meta_config(random: &mut Random, features: Features, directory: &DataDirectory) -> RaftConfig {
    let timing = RaftTiming {
        // Small, so that nodes that were offline need a snapshot.
        snapshot_entries: 20 + random.below(100),
        kept_entries: random.below(20),
        sessions_at_once: if features.small_batches { 3 } else { SESSIONS_AT_ONCE },
        // A leader then often fails with several entries in flight.
        entry_bytes: if features.small_batches { 1 } else { RaftTiming::default().entry_bytes },
        reclaim_delay: random.millis(2_000, 30_000),
        scrub_interval: Duration::from_secs(2),
        checksum_interval: random.millis(3_000, 20_000),
        ..RaftTiming::default()
    };
    RaftConfig {
        cluster_id: CLUSTER_ID.to_owned(),
        is_standalone: features.standalone,
        health: directory.health.clone(),
        retained_limits: RetainedLimits::default(),
        session_limits: SessionLimits {
            refuses: features.refusing_queues,
            bytes_total_max: if features.neighbours {
                crate::client::neighbour::TOTAL_BYTES
            } else {
                1 << 30
            },
            ..SessionLimits::default()
        },
        cache_bytes_max: 2_000,
        feature_level_max: FEATURE_LEVEL_MAX,
        command_bytes_max: COMMAND_BYTES_MAX,
        uses_read_leases: !features.standalone,
        timing,
    }
}

/// Kills the process in a slot, losing unsynced data. It restarts after `pause`.
pub(crate) fn crash(
    cluster: &Cluster,
    place: usize,
    are_peers_told: bool,
    why: &'static str,
    pause: Duration,
) {
    let node = cluster.place(place, |place| {
        place.starts_at = elapsed() + pause;
        place.node.take()
    });
    // This also ends a process that is still starting.
    cluster.disk(place).crash();
    let Some(node) = node else { return };
    cluster.network.leave(node.id, are_peers_told);
    cluster.history.note(Event::Ended { node: node.id, why });
    // The remaining tasks shut down without visible effects.
    spawn(async move { node.raft.abandon().await });
}

/// Records leadership, and ends the process when a real one would exit.
async fn watch(cluster: Cluster, place: usize, node: Arc<Node>) {
    let leadership = async {
        let mut last_term = 0;
        loop {
            let status = node.raft.status();
            if status.role == RaftRole::Leader && status.term != last_term {
                last_term = status.term;
                cluster.history.note(Event::Leads { node: node.id, term: status.term });
            }
            sleep(LOOK).await;
        }
    };
    let error = tokio::select! {
        biased;
        () = node.life.ended() => String::new(),
        error = node.raft.wait_for_failure() => error,
        error = node.raft.messages().wait_for_failure() => error,
        never = leadership => never,
    };
    if cluster.node(place).is_some_and(|running| Arc::ptr_eq(&running, &node)) {
        exit(&cluster, place, &node.life, error);
    }
}

/// Restarts exited brokers, like a service manager.
pub(crate) async fn keep_running(cluster: Cluster) {
    loop {
        for place in 0..cluster.size() {
            let is_due = |place: &mut Host| place.node.is_none() && place.starts_at <= elapsed();
            if cluster.place(place, is_due) {
                start(&cluster, place).await;
            }
        }
        sleep(LOOK).await;
    }
}
