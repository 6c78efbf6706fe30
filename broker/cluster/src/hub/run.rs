//! The hub's event loop: passes worker messages, leadership, policy and timers to the core.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use broker_config::{Durability, SharedSubscriptionStrategy};
use broker_core::cluster_state::{Command, Outcome};
use broker_core::engine::{CommitLevel, CommitOutcome};
use broker_core::interest::SLICE_FILTERS_MAX;
use broker_core::state::WillStorage;
use broker_core::types::{Millis, NodeId};
use openraft::AsyncRuntime;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot, watch};

use super::core::{CoreParts, HubState};
use super::counters::HubCounters;
use super::peers::HubService;
use super::readiness::{Readiness, ReadinessDecision, ReadinessInputs};
use super::sessions::CatchUp;
use super::wire;
use super::{Drain, Hub, HubParts, barriers, sessions};
use crate::inter_thread::{
    ReadinessGateHandle, ReadinessGateState, ToHub, ToWorker, WorkerHandle, WorkerId,
};
use crate::raft::{GroupStatus, ProposeError, Proposed, RaftGroup, RaftPhase};
use crate::{Environment, FrameKind, PeerLinks, WallClock, spawn};
use broker_process::poison_free_lock::lock;
use broker_process::wake_batching::with_batched_wakes;

/// Maximum worker messages per batch, so that peer frames are not starved.
const BATCH_MESSAGES_MAX: usize = 256;

/// Polling interval for readiness and the leader's quorum.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Polling interval on a ready stand-alone broker, where it only detects a stuck thread.
const LOOK_INTERVAL_ALONE: Duration = Duration::from_secs(2);

/// Time without a quorum after which a leader grants no claims. It cannot be deposed sooner.
const QUORUM_SILENT_MAX: Duration = Duration::from_millis(900);

/// Maximum sleep before rechecking the clock: one day.
const SLEEP_MILLIS_MAX: u64 = 24 * 3_600_000;

/// Disconnection rate per worker on a fenced node.
const FENCE_CLIENTS_PER_SECOND: u32 = 10_000;

pub(super) fn start<E: Environment>(parts: HubParts<E>) -> Hub<E> {
    let counters = Arc::<HubCounters>::default();
    counters.record_poll(parts.clock.now());
    let strategy = parts.config.mqtt.shared_subscription_strategy;
    let core = HubState::new(CoreParts {
        is_sticky: strategy == SharedSubscriptionStrategy::Sticky,
        this: parts.links.node_id(),
        start: parts.raft.process_start(),
        clock: parts.clock,
        transport: Box::new(parts.links.clone()),
        workers: &parts.workers,
        counters: Arc::clone(&counters),
    });
    if parts.has_cluster {
        parts.raft.state().wills().set_storage(WillStorage::Replicated);
        lock(&core).raft = Some(parts.raft.clone());
        spawn::<E>(parts.raft.clone().publish_orphaned_wills());
    }
    let service = HubService { core: Arc::clone(&core) };
    parts.links.serve(FrameKind::HUB_FIRST..=wire::LAST, Arc::new(service));
    let enforced = lock(&core).enforcement.watch();
    let drain = watch::Sender::new(None);
    let task = HubTask {
        core,
        clock: parts.clock,
        raft: Arc::new(parts.raft),
        last_change: None,
        has_cluster: parts.has_cluster,
        queue: parts.queue,
        gate: parts.gate,
        readiness: Readiness::new(parts.config.partition_policy),
        enforced: enforced.clone(),
        drain: drain.subscribe(),
        is_fenced: false,
        is_leaderless: false,
        is_stopping: false,
        peers_down: Vec::new(),
        poll_interval: LOOK_INTERVAL,
        catch_up: CatchUp::new(parts.config.durability != Durability::Memory),
        workers: parts.workers,
        freeze_catch_up: None,
        sent_drain: (0, None),
        filters_taken: 0,
    };
    spawn::<E>(task.run());
    Hub { enforced, drain, counters, clock: parts.clock }
}

struct HubTask<E: Environment> {
    core: Arc<Mutex<HubState<E>>>,
    clock: E::Clock,
    /// In an `Arc`, because each proposal needs it and the handle has dozens of fields.
    raft: Arc<RaftGroup<E>>,
    /// Closes when the latest batch of subscription changes has its outcome.
    last_change: Option<oneshot::Receiver<()>>,
    has_cluster: bool,
    queue: mpsc::Receiver<ToHub>,
    gate: ReadinessGateHandle,
    readiness: Readiness,
    enforced: watch::Receiver<Option<broker_policy::Revision>>,
    drain: watch::Receiver<Option<Drain>>,
    is_fenced: bool,
    is_leaderless: bool,
    /// Whether the workers are exiting.
    is_stopping: bool,
    /// The peers whose link was logged as down.
    peers_down: Vec<NodeId>,
    /// The current polling interval.
    poll_interval: Duration,
    catch_up: CatchUp,
    workers: Arc<[WorkerHandle]>,
    /// Closed once this node has caught up after its last freeze.
    freeze_catch_up: Option<oneshot::Sender<()>>,
    /// The drain rate and Server Reference last sent to the workers.
    sent_drain: (u32, Option<Arc<str>>),
    /// Filter and claim changes since the task last yielded for them.
    filters_taken: usize,
}

impl<E: Environment> HubTask<E> {
    async fn run(mut self) {
        let mut leadership = self.raft.leadership();
        let mut policy = self.raft.policy();
        let (wake, counters) = {
            let core = lock(&self.core);
            (Arc::clone(&core.wake), Arc::clone(&core.counters))
        };
        let mut look = Box::pin(E::Runtime::sleep(Duration::ZERO));
        let mut batch = Vec::with_capacity(BATCH_MESSAGES_MAX);
        let events = self.raft.session_events();
        let inbox = self.workers[0].inbox.clone();
        let mut stopped = std::pin::pin!(inbox.closed());
        // The workers started with this policy or an older one, and report which they enforce.
        policy.mark_changed();
        loop {
            let (due, takes) = {
                let mut core = lock(&self.core);
                (core.arm_timer(), !core.is_backed_up())
            };
            // The busiest source comes last, so that it cannot starve the others.
            tokio::select! {
                biased;
                () = sleep_until::<E>(self.clock, due) => {
                    lock(&self.core).handle_timeout();
                    // The next batch may already be due.
                    tokio::task::yield_now().await;
                }
                () = wake.notified() => {}
                () = events.wait() => sessions::dispatch_session_updates(&self.core, &self.raft, events.take()),
                Ok(()) = leadership.changed() => self.poll_leadership(),
                Ok(()) = policy.changed() => {
                    let policy = policy.borrow_and_update().policy.clone();
                    lock(&self.core).set_policy(&policy);
                }
                Ok(()) = self.enforced.changed() => self.update_readiness(),
                Ok(()) = self.drain.changed() => self.update_readiness(),
                () = self.catch_up.changed() => self.update_readiness(),
                // Peers keep no messages for a broker that has told them that it stops.
                () = stopped.as_mut(), if !self.is_stopping => {
                    self.is_stopping = true;
                    self.update_readiness();
                }
                () = look.as_mut() => {
                    self.update_readiness();
                    look = Box::pin(E::Runtime::sleep(self.poll_interval));
                    lock(&self.core).publish_counters();
                    counters.record_poll(self.clock.now());
                }
                count = with_batched_wakes(receive(&mut self.queue, &self.raft, &self.workers, &mut batch)), if takes => {
                    if count == 0 {
                        return;
                    }
                    self.handle_in_slices(&mut batch).await;
                }
            }
        }
    }

    /// Yields after each batch of filter and claim changes.
    async fn handle_in_slices(&mut self, batch: &mut Vec<ToHub>) {
        while let Some(count) = fill_slice(&mut self.filters_taken, batch) {
            self.handle_batch(batch.drain(..count));
            tokio::task::yield_now().await;
        }
        self.handle_batch(batch.drain(..));
    }

    fn handle_batch(&mut self, batch: impl Iterator<Item = ToHub>) {
        let core = &self.core;
        let rest = batch.filter_map(|message| match message {
            ToHub::Propose { worker, proposal, change } => {
                // Queue synchronously, so that a worker's proposals are committed in order.
                let proposed = self.raft.propose(&Command::Retain(*change));
                let number = self.raft.number_retained_proposal();
                let (core, raft) = (Arc::downgrade(core), Arc::clone(&self.raft));
                spawn::<E>(async move {
                    let outcome = commit_outcome(proposed.await);
                    if let Some(core) = core.upgrade() {
                        reply_to_worker(&core, worker, ToWorker::Committed { proposal, outcome });
                    }
                    raft.record_retained_result(number).await;
                });
                None
            }
            ToHub::ProposeSessions { worker, proposal, operations, reach, mut traffic } => {
                traffic.has_fleet &= reach <= CommitLevel::Committed;
                self.raft.intake().record(traffic);
                let now = self.raft.now();
                let proposed = self.raft.propose_operations(now, operations, reach);
                let number = matches!(reach, CommitLevel::Retained | CommitLevel::RetainedHere)
                    .then(|| self.raft.number_retained_proposal());
                let (core, raft) = (Arc::downgrade(core), Arc::clone(&self.raft));
                // Engines must change their subscriptions in the order of the log.
                let (done, next) =
                    (reach == CommitLevel::AppliedEverywhere).then(oneshot::channel).unzip();
                let previous = next.and_then(|it| self.last_change.replace(it));
                spawn::<E>(async move {
                    let outcome = sessions::await_outcome(&raft, reach, proposed).await;
                    if let Some(previous) = previous {
                        let _ = previous.await;
                    }
                    if let Some(core) = core.upgrade() {
                        let message = ToWorker::SessionsCommitted { proposal, outcome };
                        reply_to_worker(&core, worker, message);
                    }
                    drop(done);
                    if let Some(number) = number {
                        raft.record_retained_result(number).await;
                    }
                });
                None
            }
            ToHub::Barrier { worker, barrier } => {
                let (core, raft) = (Arc::downgrade(core), Arc::clone(&self.raft));
                spawn::<E>(barriers::pass_barrier(core, raft, worker, barrier));
                None
            }
            message => Some(message),
        });
        lock(core).handle_worker_messages(rest);
    }

    /// Checks Raft leadership, and whether this node still has a quorum.
    fn poll_leadership(&self) {
        let leadership = *self.raft.leadership().borrow();
        let quorum = self.raft.status().quorum_acknowledged;
        let is_quorum_fresh = quorum.is_some_and(|silent| silent < QUORUM_SILENT_MAX);
        lock(&self.core).set_leadership(leadership, is_quorum_fresh);
    }

    /// Decides whether to accept clients.
    fn update_readiness(&mut self) {
        self.poll_leadership();
        if self.readiness.detect_freeze(self.clock.now()) {
            self.freeze_catch_up = Some(catch_up_after_freeze(Arc::clone(&self.raft)));
        }
        let status = self.raft.status();
        self.catch_up.update(status.phase == RaftPhase::Serving, &self.raft);
        let members = status.members.iter().map(|member| member.node);
        self.enforced.mark_unchanged();
        let (is_interest_known, is_interest_awaited, is_receiving_interest, has_arbiter, enforced) = {
            let mut core = lock(&self.core);
            core.set_members(members.clone().collect());
            (
                core.has_filters_from(members.clone()),
                core.awaits_filters_from(members.clone()),
                core.is_receiving_filters(members),
                core.has_arbiter(),
                core.enforcement.serial(),
            )
        };
        let applied = self.raft.policy().borrow().policy.serial();
        let has_clients = self.workers.iter().any(|it| it.counters.read().engine.connections > 0);
        let facts = ReadinessInputs {
            phase: status.phase,
            role: status.role,
            has_leader_contact: status.has_leader_contact,
            is_draining: self.drain.borrow_and_update().is_some(),
            is_policy_enforced: enforced >= Some(applied.max(self.raft.promised_serial())),
            is_interest_known,
            is_interest_awaited,
            is_receiving_interest,
            has_other_members: status.members.len() > 1,
            has_caught_up: self.freeze_catch_up.as_ref().is_none_or(oneshot::Sender::is_closed),
            has_arbiter,
            is_replica_stale: self.raft.is_replica_stale(),
            is_state_current: self.catch_up.is_current(),
            links: lock(&self.core).link_health(has_clients),
        };
        let verdict = self.readiness.evaluate(self.clock.now(), facts);
        self.poll_channels(&status, &verdict, has_clients);
        let lease_end = self.raft.state().time().at(self.readiness.lease_end());
        self.workers.iter().for_each(|worker| worker.lease.set_end(lease_end));
        let is_settled =
            status.phase == RaftPhase::Serving && verdict.gate == ReadinessGateState::Open;
        self.poll_interval =
            if is_settled && !self.has_cluster { LOOK_INTERVAL_ALONE } else { LOOK_INTERVAL };
        self.raft.set_enforced(enforced, verdict.gate == ReadinessGateState::Open);
        self.apply_readiness(verdict);
    }

    fn apply_readiness(&mut self, verdict: ReadinessDecision) {
        if let ReadinessGateState::Closed { reason } = &verdict.gate {
            match verdict.is_fenced && !self.is_fenced {
                true => tracing::warn!(reason, "this broker is fenced: disconnecting its clients"),
                false => tracing::debug!(reason, "not accepting clients"),
            }
        }
        self.gate.set(verdict.gate);
        lock(&self.core).set_leaderless(verdict.is_leaderless);
        if verdict.is_leaderless != self.is_leaderless && self.has_cluster {
            let keeping =
                if verdict.is_leaderless { WillStorage::CutOff } else { WillStorage::Replicated };
            self.raft.state().wills().set_storage(keeping);

            match verdict.is_leaderless {
                true => tracing::warn!(
                    "no leader is reachable: serving only operations that need no quorum \
                     (partition_policy)"
                ),
                false => tracing::info!("this broker has rejoined the cluster"),
            }
        }
        self.is_leaderless = verdict.is_leaderless;
        self.is_fenced = verdict.is_fenced;
        self.update_drain_rate();
    }

    /// Tells the peers whether this broker serves, and logs the links that stay down.
    fn poll_channels(
        &mut self,
        status: &GroupStatus,
        verdict: &ReadinessDecision,
        has_clients: bool,
    ) {
        let is_serving = !self.is_stopping
            && (verdict.gate == ReadinessGateState::Open || has_clients && !verdict.is_fenced);
        let mut core = lock(&self.core);
        core.poll_channels(
            is_serving,
            is_serving && (status.has_leader_contact || verdict.is_leaderless),
        );
        let before = std::mem::replace(&mut self.peers_down, core.peers_down());
        let new = self.peers_down.iter().filter(|node| !before.contains(node));
        for peer in new.filter_map(|node| status.member(*node)) {
            tracing::warn!(node_id = %peer.node, name = peer.name, "the link to a peer stays down");
        }
    }

    /// Starts or stops draining, dividing the rate among the workers.
    fn update_drain_rate(&mut self) {
        let workers = u32::try_from(self.workers.len()).unwrap_or(u32::MAX).max(1);
        let share = |pace: u32| pace.div_ceil(workers).max(1);
        let requested = match &*self.drain.borrow() {
            // Clients of a fenced node need the nearest broker, regardless of drain settings.
            _ if self.is_fenced => (FENCE_CLIENTS_PER_SECOND, None),
            Some(drain) => (share(drain.clients_per_second), drain.server_reference.clone()),
            None => (0, None),
        };
        if self.sent_drain == requested {
            return;
        }
        if self.sent_drain.0 == 0 {
            HubCounters::add(&lock(&self.core).counters.mass_disconnects, 1);
        }
        self.sent_drain = requested;
        let (clients_per_second, server_reference) = &self.sent_drain;
        let drain = || ToWorker::Drain {
            clients_per_second: *clients_per_second,
            server_reference: server_reference.clone(),
        };
        lock(&self.core).broadcast_to_workers(drain);
    }
}

/// Receives a batch from the workers. While the proposer's intake is closed, only their doorbells
/// wake this task.
async fn receive<E: Environment>(
    queue: &mut mpsc::Receiver<ToHub>,
    raft: &RaftGroup<E>,
    workers: &[WorkerHandle],
    batch: &mut Vec<ToHub>,
) -> usize {
    poll_fn(|context| {
        let is_closed = raft.intake().is_closed(context.waker());
        let Some(worker) = workers.first().filter(|_| is_closed) else {
            return queue.poll_recv_many(context, batch, BATCH_MESSAGES_MAX);
        };
        worker.doorbell.register(context.waker());
        let quiet = &mut Context::from_waker(Waker::noop());
        let received = queue.poll_recv_many(quiet, batch, BATCH_MESSAGES_MAX);
        if received.is_pending() && !queue.is_empty() {
            // The task has used up its budget.
            context.waker().wake_by_ref();
        }
        received
    })
    .await
}

/// Adds the batch's filter and claim changes to `taken`. At the limit, resets it and returns the
/// number of messages to process before yielding.
pub(super) fn fill_slice(taken: &mut usize, batch: &[ToHub]) -> Option<usize> {
    let last = batch.iter().position(|message| {
        match message {
            ToHub::Interest { changes, .. } => *taken += changes.len(),
            ToHub::Claim { .. } | ToHub::Withdraw { .. } | ToHub::Release { .. } => *taken += 1,
            _ => {}
        }
        *taken >= SLICE_FILTERS_MAX
    })?;
    *taken = 0;
    Some(last + 1)
}

/// Catches up to the current commit index, then closes the returned sender.
fn catch_up_after_freeze<E: Environment>(raft: Arc<RaftGroup<E>>) -> oneshot::Sender<()> {
    let (sender, mut is_wanted) = oneshot::channel();
    spawn::<E>(async move {
        while raft.catch_up().await.is_err() && is_wanted.try_recv() == Err(TryRecvError::Empty) {}
    });
    sender
}

fn reply_to_worker<E: Environment>(core: &Mutex<HubState<E>>, worker: WorkerId, message: ToWorker) {
    lock(core).reply_to_worker(worker, message);
}

fn commit_outcome(proposed: Result<Proposed, ProposeError>) -> CommitOutcome {
    match proposed.map(|proposed| proposed.outcome) {
        Ok(Outcome::Retained) => CommitOutcome::Committed,
        Ok(outcome) => {
            tracing::debug!(?outcome, "a retained message was rejected");
            match outcome {
                Outcome::RetainRefused { .. } => CommitOutcome::Refused,
                _ => CommitOutcome::Failed,
            }
        }
        Err(error) => {
            tracing::debug!(%error, "cannot commit a retained message");
            CommitOutcome::Failed
        }
    }
}

async fn sleep_until<E: Environment>(clock: E::Clock, due: Option<Millis>) {
    match due {
        Some(due) => {
            let millis = due.0.saturating_sub(clock.now().0).min(SLEEP_MILLIS_MAX);
            E::Runtime::sleep(Duration::from_millis(millis)).await;
        }
        None => std::future::pending().await,
    }
}
