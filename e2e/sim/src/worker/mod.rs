//! A simulated worker: the production engine behind simulated sockets.

mod flush;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_cluster::WallClock;
use broker_cluster::inter_thread::{InterestUpdateId, ToHub, ToWorker, WorkerHandle, WorkerId};
use broker_config::SessionWhenFull;
use broker_core::engine::{ConnectionOrigin, DelayedLimits, Engine, EngineConfig, ReadState};
use broker_core::retained::RetainedSource;
use broker_core::state::{DelayLimits, ReplicatedState};
use broker_core::types::{Claim, ClientId, ConnectionId, Millis, NodeId};
use broker_policy::Policy;
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::counters::Count;
use crate::environment::{SimClock, now as instant, sleep, spawn};
use crate::features::Features;
use crate::history::History;
use crate::process_state::ProcessState;
use crate::random::Random;
use crate::runtime::SimInstant;
use crate::schemas::{Extension, WorkerHooks, gate_of};

/// Clients that a fenced or draining worker disconnects per batch.
const DRAINED_AT_ONCE: usize = 4;

/// The interval between those batches.
const DRAIN_INTERVAL: Duration = Duration::from_millis(50);

/// A worker stalls once in this many iterations, as under heavy work or on a busy machine.
const STALL_PASSES: u64 = 300;

/// The longest stall.
const STALL_MILLIS_MAX: u64 = 500;

/// Longest sleep of a worker that has nothing to do.
const IDLE: Duration = Duration::from_secs(3600);

/// Limits that the clients never reach.
const DELAYED: DelayedLimits = DelayedLimits {
    messages_max: 1_000,
    bytes_max: 1 << 20,
    seconds_max: 60,
    replicated: DelayLimits { messages_max: 1_000, bytes_max: 1 << 20 },
};

/// Input from a client, with its connection number.
#[derive(Debug)]
pub(crate) enum FromClient {
    /// A new connection, with the channel for its output.
    Open { connection: u64, bytes: mpsc::Sender<Bytes> },
    /// Data from the client.
    Bytes { connection: u64, bytes: Bytes },
    /// The client closed the connection.
    Close { connection: u64 },
}

/// A worker's dependencies.
pub(crate) struct WorkerParts {
    pub(crate) node: NodeId,
    pub(crate) worker: WorkerId,
    pub(crate) life: ProcessState,
    pub(crate) clock: SimClock,
    pub(crate) random: Random,
    pub(crate) history: History,
    pub(crate) policy: Arc<Policy>,
    pub(crate) retained: Arc<dyn RetainedSource>,
    pub(crate) sessions: Arc<ReplicatedState>,
    pub(crate) features: Features,
    pub(crate) extension: Extension,
    pub(crate) hub: mpsc::Sender<ToHub>,
    pub(crate) workers: Arc<[WorkerHandle]>,
    pub(crate) inbox: mpsc::Receiver<ToWorker>,
    pub(crate) clients: mpsc::Receiver<FromClient>,
}

struct Socket {
    /// The client's connection number.
    number: u64,
    bytes: mpsc::Sender<Bytes>,
    /// The arrival time of the last bytes in flight.
    last: Option<SimInstant>,
    is_paused: bool,
    /// Bytes that came meanwhile.
    waiting: Vec<u8>,
    is_closing: bool,
    /// Whether the client has closed the connection.
    has_ended: bool,
}

struct Worker {
    parts: WorkerParts,
    engine: Engine,
    sockets: BTreeMap<ConnectionId, Socket>,
    by_number: BTreeMap<u64, ConnectionId>,
    /// The time of the next batch of disconnects, while draining.
    drains_at: Option<SimInstant>,
    held: BTreeMap<ClientId, Claim>,
    /// The latest routing table update to confirm to the hub.
    applied: Option<InterestUpdateId>,
}

/// Starts a worker.
pub(crate) fn start(mut parts: WorkerParts) {
    let mut config = EngineConfig {
        seed: parts.random.number(),
        node: parts.node,
        worker: parts.worker.destination().get(),
        delayed: DELAYED,
        ..EngineConfig::default()
    };
    (config.devices.enabled, config.devices.entries_max) = (Some(parts.features.devices), 1_000);
    if parts.features.neighbours {
        config.sessions.durable_bytes_max = crate::client::neighbour::TOTAL_BYTES;
    }
    if parts.features.refusing_queues {
        config.sessions.when_full = SessionWhenFull::Refuse;
    }
    let engine = Engine::new(config, Arc::clone(&parts.policy), Arc::clone(&parts.retained))
        .with_peer_exchanges(Arc::clone(&parts.workers[0].peer_exchanges));
    let mut engine = match parts.features.in_memory {
        false => engine.with_durable_sessions(Arc::clone(&parts.sessions)),
        true => engine.with_feeds_only(Arc::clone(&parts.sessions)),
    };
    engine.set_validator(gate_of(&parts.policy));
    let worker = Worker {
        parts,
        engine,
        sockets: BTreeMap::new(),
        by_number: BTreeMap::new(),
        drains_at: None,
        held: BTreeMap::new(),
        applied: None,
    };
    spawn(worker.run());
}

impl Worker {
    fn now(&self) -> Millis {
        self.parts.sessions.time().at(self.parts.clock.now())
    }

    async fn run(mut self) {
        let (results, mut hook_results) = mpsc::channel(1);
        let hooks = WorkerHooks { extension: self.parts.extension.clone(), results };
        self.engine.set_hooks(self.parts.features.schemas.then(|| Box::new(hooks) as _));
        let life = self.parts.life.clone();
        while !life.is_over() {
            self.end_pass();
            if self.parts.random.below(STALL_PASSES) == 0 {
                self.parts.history.count(Count::WorkersStalled);
                sleep(self.parts.random.millis(20, STALL_MILLIS_MAX)).await;
            }
            // A client's message may overtake a pending hub message.
            if self.parts.random.percent(50)
                && let Ok(message) = self.parts.clients.try_recv()
            {
                self.take_client(message);
                continue;
            }
            let due = self.due();
            tokio::select! {
                biased;
                () = life.ended() => return,
                message = self.parts.inbox.recv() => match message {
                    Some(message) => self.take(message),
                    None => return,
                },
                message = self.parts.clients.recv() => {
                    if let Some(message) = message {
                        self.take_client(message);
                    }
                }
                Some((ticket, result)) = hook_results.recv() => {
                    self.engine.on_hook_result(self.now(), ticket, result);
                }
                () = sleep(due) => self.handle_timeout(),
                () = std::future::poll_fn(|context| self.engine.poll_streams(context)) => {
                    self.engine.read_streams(self.now());
                }
            }
        }
    }

    /// The time until the next deadline.
    fn due(&self) -> Duration {
        let millis = |due: Millis| Duration::from_millis(due.0.saturating_sub(self.now().0));
        let due = self.engine.next_timeout().map_or(IDLE, millis).min(IDLE);
        self.drains_at.map_or(due, |at| due.min(at - instant()))
    }

    fn handle_timeout(&mut self) {
        let now = self.now();
        self.engine.handle_timeout(now);
        if self.drains_at.is_some_and(|at| at <= instant()) {
            self.engine.drain_batch(now, DRAINED_AT_ONCE);
            self.drains_at = Some(instant() + DRAIN_INTERVAL);
        }
    }

    /// Handles a message from the hub or another worker.
    fn take(&mut self, message: ToWorker) {
        let now = self.now();
        let worker = self.parts.worker;
        let engine = &mut self.engine;
        match message {
            ToWorker::Claimed { connection, outcome } => engine.on_claim(now, connection, outcome),
            ToWorker::TakeOver { client_id, claim, clean_start, reply } => {
                if self.held.contains_key(&client_id) {
                    self.parts.history.count(Count::TakenOver);
                }

                // The caller may have cancelled the request.
                engine.begin_takeover(now, &client_id, claim, clean_start, |it| _ = reply.send(it));
            }
            ToWorker::InterestUpdate { update, table, changes } => {
                engine.set_remote_interest(&table, &changes);
                self.applied = Some(update);
            }
            ToWorker::RequestRemainder { claim } => engine.request_remainder(claim),
            ToWorker::RemainderFetched { claim, messages } => {
                engine.on_remainder(now, claim, messages);
            }
            ToWorker::InterestConfirmed { seq } => engine.on_interest_confirmed(now, seq),
            ToWorker::Deliver { from, batch } => engine.deliver_forwarded_from(now, from, &batch),
            ToWorker::DeliverLocal { from, batch } => {
                engine.deliver_forwarded_from(now, Some(from.destination()), &batch)
            }
            ToWorker::Policy(policy) => {
                let serial = policy.serial();
                engine.set_validator(gate_of(&policy));
                engine.set_policy(now, policy);
                self.tell_hub(ToHub::PolicyEnforced { worker, serial });
            }
            ToWorker::Control(_) => {}
            ToWorker::Committed { proposal, outcome } => {
                engine.on_committed(now, proposal, outcome)
            }
            ToWorker::SessionsCommitted { proposal, outcome } => {
                engine.on_batch_committed(now, proposal, outcome);
            }
            ToWorker::SessionsReady { sessions } => {
                engine.wake_sessions(now, sessions.as_deref());
            }
            ToWorker::PublishLive(messages) => {
                messages.iter().for_each(|message| engine.publish_live(now, message));
            }
            ToWorker::PublishLocal(messages) => engine.publish_local(now, &messages),
            ToWorker::BarrierPassed(barrier) => engine.on_barrier_passed(now, barrier),
            ToWorker::SessionDrops(drops) => engine.record_drops(now, &drops),
            ToWorker::Drain { clients_per_second, .. } => {
                self.drains_at = (clients_per_second > 0).then(instant);
            }
            ToWorker::Echo(senders) => self.tell_hub(ToHub::Echo(senders)),
            ToWorker::Accept(_)
            | ToWorker::Leave
            | ToWorker::Listeners(_)
            | ToWorker::Pace(_)
            | ToWorker::Sys(_)
            | ToWorker::Pressure(_)
            | ToWorker::Inspect(_)
            | ToWorker::Stop => {}
        }
    }

    fn take_client(&mut self, message: FromClient) {
        let now = self.now();
        match message {
            FromClient::Open { connection: number, bytes } => {
                let id = self.engine.on_connection_opened(now, ConnectionOrigin::default());
                let waiting = Vec::new();
                let (last, is_paused, is_closing) = (None, false, false);
                let socket = Socket {
                    number,
                    bytes,
                    last,
                    is_paused,
                    waiting,
                    is_closing,
                    has_ended: false,
                };
                self.sockets.insert(id, socket);
                self.by_number.insert(number, id);
            }
            FromClient::Bytes { connection, bytes } => {
                if let Some(id) = self.by_number.get(&connection).copied() {
                    self.receive(now, id, &bytes);
                }
            }
            FromClient::Close { connection } => {
                if let Some(id) = self.by_number.get(&connection).copied() {
                    self.sockets.entry(id).and_modify(|socket| socket.has_ended = true);
                    self.read_end(now, id);
                }
            }
        }
    }

    fn receive(&mut self, now: Millis, id: ConnectionId, bytes: &[u8]) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        if socket.is_paused {
            socket.waiting.extend_from_slice(bytes);
        } else if self.engine.receive(now, id, bytes) == ReadState::Paused {
            socket.is_paused = true;
        }
    }

    /// The end of the stream follows the client's packets.
    fn read_end(&mut self, now: Millis, id: ConnectionId) {
        if self.sockets.get(&id).is_some_and(|it| it.has_ended && it.waiting.is_empty())
            && !self.engine.has_paused_input(id)
        {
            self.forget(now, id);
        }
    }

    fn forget(&mut self, now: Millis, id: ConnectionId) {
        if let Some(socket) = self.sockets.remove(&id) {
            self.by_number.remove(&socket.number);
            self.engine.on_connection_closed(now, id);
        }
    }
}
