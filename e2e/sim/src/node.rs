//! A simulated broker node: its disk, and the successive processes that run on it.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::hub::{Hub, HubParts};
use broker_cluster::raft::{
    COMMAND_BYTES_MAX, RaftConfig, RaftGroup, RaftParts, RaftRole, RaftTiming,
};
use broker_cluster::threads::{Gate, GateHandle, HUB_QUEUE_MESSAGES_MAX, ToHub, WorkerHandle};
use broker_config::Config;
use broker_core::cluster_state::{FEATURE_LEVEL_MAX, RetainedLimits};
use broker_core::state::SessionLimits;
use broker_core::types::NodeId;
use tokio::sync::mpsc;

use crate::cluster::Cluster;
use crate::counters::Count;
use crate::disk::Disk;
use crate::environment::{SimClock, Simulated, elapsed, sleep, spawn};
use crate::event::Event;
use crate::process_state::ProcessState;
use crate::random::Random;
use crate::schemas::entry_of;
use crate::segments::SimMessages;
use crate::worker::{self, FromClient, WorkerParts};

pub(crate) const WORKERS: u8 = 2;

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
}

/// A running process of a broker.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) life: ProcessState,
    pub(crate) disk: Disk,
    pub(crate) meta: RaftGroup<Simulated>,
    pub(crate) hub: Hub<Simulated>,
    pub(crate) gate: Gate,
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
            clock: SimClock { ahead: random.below(5000) },
            random,
            node: None,
            starts_at: Duration::ZERO,
            is_replaced: false,
        }
    }

    /// Wipes the disk. The next process starts with a new node ID.
    pub(crate) fn lose_disk(&mut self) {
        self.disk = Disk::new(Random::new(self.random.number(), "disk"));
        self.id = NodeId(self.random.number());
        self.is_replaced = true;
    }
}

/// Starts the broker in a slot.
pub(crate) async fn start(cluster: &Cluster, place: usize) {
    let life = ProcessState::default();
    let (name, id, disk, clock, mut random) = cluster.place(place, |place| {
        let random = Random::new(place.random.number(), "process");
        (place.name.clone(), place.id, place.disk.clone(), place.clock, random)
    });
    let links = cluster.network.join(id, &name, &life);
    let (writer, recovered, snapshots, start) = disk.open();
    cluster.history.note(Event::Started { node: id, start });
    if start == 1 && cluster.place(place, |place| place.is_replaced) {
        cluster.history.count(Count::StartedEmpty);
    }
    let seed = random.number();
    let messages = SimMessages::open(&snapshots, disk.random());
    let parts = RaftParts {
        links: links.clone(),
        writer,
        recovered,
        snapshots,
        messages,
        clock,
        start,
        seed,
    };
    let meta = match RaftGroup::start_with(
        meta_config(&mut random, cluster.sessions_at_once),
        parts,
    )
    .await
    {
        Ok(meta) => meta,
        Err(error) => return cluster.history.violate(format!("{id} does not start: {error}")),
    };
    let (to_hub, queue) = mpsc::channel(HUB_QUEUE_MESSAGES_MAX);
    let (gate_handle, gate) = GateHandle::closed("the broker starts");
    let process = Process { node: id, life: &life, clock };
    let (handles, workers) = start_workers(cluster, process, &meta, &to_hub, &mut random);
    let durability = if cluster.is_in_memory { "memory" } else { "quorum" };
    let configuration = format!("durability = '{durability}'\n{CONFIGURATION}");
    let Ok(config) = Config::parse(&configuration) else {
        return cluster.history.violate("the hub's configuration can't be read".to_owned());
    };
    let hub = Hub::start(HubParts {
        config: Arc::new(config),
        has_cluster: true,
        links,
        meta: meta.clone(),
        clock,
        workers: handles,
        queue,
        gate: gate_handle,
    });
    let node = Arc::new(Node { id, name, life, disk, meta, hub, gate, workers });
    cluster.place(place, |place| place.node = Some(Arc::clone(&node)));
    cluster.network.open(id);
    let (evaluating, life) = (entry_of(&node, clock).evaluate_due(), node.life.clone());
    spawn(async move { life.during(evaluating).await });
    spawn(watch(cluster.clone(), place, node));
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
    meta: &RaftGroup<Simulated>,
    hub: &mpsc::Sender<ToHub>,
    random: &mut Random,
) -> (Arc<[WorkerHandle]>, Vec<mpsc::Sender<FromClient>>) {
    let Process { node, life, clock } = process;
    let (handles, inboxes) = WorkerHandle::queues(WORKERS);
    let policy = meta.policy().borrow().policy.clone();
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
            retained: meta.retained(),
            sessions: meta.state(),
            is_in_memory: cluster.is_in_memory,
            hub: hub.clone(),
            workers: Arc::clone(&handles),
            inbox,
            clients,
        });
    }
    (handles, workers)
}

fn meta_config(random: &mut Random, sessions_at_once: u64) -> RaftConfig {
    let timing = RaftTiming {
        // Small, so that nodes that were offline need a snapshot.
        snapshot_entries: 20 + random.below(100),
        kept_entries: random.below(20),
        sessions_at_once,
        ..RaftTiming::default()
    };
    RaftConfig {
        cluster_id: "simulated".to_owned(),
        retained_limits: RetainedLimits::default(),
        session_limits: SessionLimits::default(),
        cache_bytes_max: u64::MAX,
        feature_level_max: FEATURE_LEVEL_MAX,
        command_bytes_max: COMMAND_BYTES_MAX,
        is_view_followed: true,
        health: Default::default(),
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
    let Some(node) = node else { return };
    node.life.end();
    node.disk.crash();
    cluster.network.leave(node.id, are_peers_told);
    cluster.history.note(Event::Ended { node: node.id, why });
    // The remaining tasks shut down without visible effects.
    spawn(async move { node.meta.abandon().await });
}

/// Records leadership, and stops the node if Raft has stopped.
async fn watch(cluster: Cluster, place: usize, node: Arc<Node>) {
    let mut last_term = 0;
    while !node.life.is_over() {
        let status = node.meta.status();
        if status.role == RaftRole::Leader && status.term != last_term {
            last_term = status.term;
            cluster.history.note(Event::Leads { node: node.id, term: status.term });
        }
        if status.failure.is_some() {
            // The disk is repaired before the restart.
            cluster.history.count(Count::ConsensusStopped);
            crash(&cluster, place, true, "its consensus has stopped", Duration::from_secs(1));
            return;
        }
        sleep(LOOK).await;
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
