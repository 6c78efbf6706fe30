//! Batches proposals into log entries, and writes them locally or forwards them to the leader.
//!
//! Each node has one *round* in flight; proposals that arrive meanwhile form the next. This preserves
//! their order across retries, and shares each fsync more widely as load rises. The leader appends
//! all entries of a round in one term, and replicates them together. `batching` sets the delay
//! between rounds.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_core::cluster_state::{CommandBatch, Outcome, RetainedLimits};
use broker_core::message_store::MessageStore;
use broker_core::state::ReplicatedState;
use broker_core::types::NodeId;
use futures::StreamExt as _;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::{WriteOption, WriteResponse};
use openraft::{AsyncRuntime, Instant, ServerState};
use tokio::sync::mpsc;

use super::barriers::Progress;
use super::batching::{BatchDelay, Completed, Gathered};
use super::config::RaftConfig;
use super::disk_pressure::PeerDisks;
use super::encoding::decode_form;
use super::open_storage::Stores;
use super::proposal_results::{
    fail_proposal, fail_proposals, mark_uncertain, reject_forwarded, reject_other_terms,
    reply_with_outcomes,
};
use super::proposals::{
    ForwardResponse, InstantOf, Origin, PROPOSE_TIMEOUT, PendingProposal, ProposalQueue,
    encode_forwarded,
};
use super::rpc_client::kind;
use super::type_config::Raft;
use crate::inter_thread::Traffic;
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{LogWriter, SpillStore};

/// Maximum size of a round with several proposals. It fits in one peer frame.
const ROUND_BYTES: usize = 4 << 20;

/// The same within the disk reserve.
const ROUND_BYTES_IN_RESERVE: usize = 512 << 10;

/// Maximum proposals per round.
const ROUND_PROPOSALS_MAX: usize = 4096;

/// The size at which a round begins without further delay.
const ROUND_BYTES_TARGET: usize = 32 << 10;

/// Maximum delay per round while spilling to disk lags. It slows publishers, whose in-flight
/// windows are bounded, while acknowledgements, which free space, still get through.
const SPILL_WAIT_MAX: Duration = Duration::from_millis(200);

/// Interval between checks that the disk has caught up.
const SPILL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The log's maximum growth rate within the disk reserve, so that snapshots purge it in time.
const RESERVE_BYTES_PER_MILLI: usize = 4 << 10;

/// Retry delay, unless another event wakes the proposer first.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The task that batches and submits proposals.
pub(super) struct Proposer<E: Environment> {
    raft: Raft<E>,
    links: E::Links,
    messages: SpillStore,
    writer: LogWriter,
    disks: Arc<PeerDisks>,
    limits: RetainedLimits,
    entry_bytes: usize,
    receiver: mpsc::Receiver<PendingProposal<E>>,
    /// Already dequeued for the next rounds.
    backlog: VecDeque<PendingProposal<E>>,
    /// The last term in which this node forwarded a round.
    forwarded_in: Option<u64>,
    queued_bytes: Arc<AtomicUsize>,
    progress: Arc<Progress>,
    /// Proposals with deadlines up to this one predate the most recent timeout.
    failed_until: Option<InstantOf<E>>,
    /// The end of the last round, and the delay that it causes.
    delay: Option<(InstantOf<E>, BatchDelay)>,
}

/// Proposals that are written or forwarded together.
struct Round<E: Environment> {
    proposals: Vec<PendingProposal<E>>,
    bytes: usize,
    bytes_max: usize,
    is_full: bool,
    gathered: Gathered,
}

/// The log index and the outcome of each command of a round.
#[derive(Default)]
struct Committed {
    log_indexes: Vec<u64>,
    outcomes: Vec<Outcome>,
}

impl<E: Environment> Proposer<E> {
    /// The proposer and the queue that feeds it.
    pub(super) fn new(
        raft: Raft<E>,
        links: E::Links,
        stores: &Stores<E>,
        disks: Arc<PeerDisks>,
        config: &RaftConfig,
    ) -> (Self, ProposalQueue<E>) {
        let (queue, receiver, queued_bytes) = ProposalQueue::new(config.command_bytes_max);
        let (forwarded_in, failed_until, delay) = (None, None, None);
        let proposer = Self {
            raft,
            links,
            messages: stores.messages.clone(),
            writer: stores.writer.clone(),
            disks,
            limits: config.retained_limits,
            entry_bytes: config.timing.entry_bytes,
            receiver,
            backlog: VecDeque::new(),
            forwarded_in,
            queued_bytes,
            progress: Arc::clone(&queue.progress),
            failed_until,
            delay,
        };
        (proposer, queue)
    }

    /// Runs until every queue handle is dropped.
    pub(super) async fn run(mut self, state: Arc<ReplicatedState>) {
        while let Some(Round { proposals, bytes, gathered, .. }) = self.collect_round(&state).await
        {
            let traffic = self.progress.intake.close();
            wait_for_spill::<E>(&self.messages).await;
            let last =
                proposals.iter().fold(self.progress.settled.get(), |last, it| last.max(it.number));
            self.commit_round(proposals, gathered, traffic, &state).await;
            self.progress.settled.set(last);
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            if bytes >= RESERVE_BYTES_PER_MILLI && state.allowance().is_in_reserve() {
                let millis = (bytes / RESERVE_BYTES_PER_MILLI).min(1_000);
                E::Runtime::sleep(Duration::from_millis(millis as u64)).await;
            }
        }
    }

    /// Whether this node can apply new entries. It must, to route the wills that it proposes.
    fn can_apply(&self) -> bool {
        !self.writer.is_stalled() && !self.disks.is_own_stale()
    }

    /// Collects the next round's proposals; `None` once the queue is closed.
    async fn collect_round(&mut self, state: &ReplicatedState) -> Option<Round<E>> {
        let bytes_max =
            if state.allowance().is_in_reserve() { ROUND_BYTES_IN_RESERVE } else { ROUND_BYTES };
        let (proposals, gathered) = Default::default();
        let mut round = Round { proposals, bytes: 0, bytes_max, is_full: false, gathered };
        let last = self.delay.take();
        let until =
            |round: &Round<E>| last.map(|(ended, delay)| ended + delay.for_round(round.gathered));
        self.gather(&mut round, until).await;
        self.progress.intake.open().await;
        if round.proposals.is_empty() {
            let first = self.receiver.recv().await?;
            self.add(&mut round, first);
        }
        let began = InstantOf::<E>::now();
        self.gather(&mut round, |it| Some(began + it.gathered.linger())).await;
        Some(round)
    }

    /// Adds the queued proposals, and waits for more until the given time.
    async fn gather(
        &mut self,
        round: &mut Round<E>,
        until: impl Fn(&Round<E>) -> Option<InstantOf<E>>,
    ) {
        while !round.is_full {
            let queued = self.backlog.pop_front().map_or_else(|| self.receiver.try_recv(), Ok);
            let proposal = match queued {
                Ok(proposal) => Some(proposal),
                Err(_) if round.bytes >= ROUND_BYTES_TARGET => None,
                Err(_) => match until(round).filter(|at| *at > InstantOf::<E>::now()) {
                    Some(at) => {
                        E::Runtime::timeout_at(at, self.receiver.recv()).await.ok().flatten()
                    }
                    None => None,
                },
            };
            let Some(proposal) = proposal else { return };
            self.add(round, proposal);
        }
    }

    /// Adds a proposal, or keeps it for the next round if this one is full.
    fn add(&mut self, round: &mut Round<E>, proposal: PendingProposal<E>) {
        let bytes = round.bytes + proposal.items.len();
        if round.bytes > 0
            && (bytes > round.bytes_max || round.proposals.len() == ROUND_PROPOSALS_MAX)
        {
            round.is_full = true;
            self.backlog.push_front(proposal);
            return;
        }
        round.bytes = bytes;
        round.gathered.add(proposal.level, matches!(proposal.origin, Origin::Forwarded { .. }));
        round.proposals.push(proposal);
    }

    /// Retries until every proposal has a result.
    async fn commit_round(
        &mut self,
        mut batch: Vec<PendingProposal<E>>,
        gathered: Gathered,
        traffic: Traffic,
        replica: &ReplicatedState,
    ) {
        loop {
            self.fail_timed_out(&mut batch);
            if batch.is_empty() {
                return;
            }
            // This runs for each entry, so avoid cloning all the metrics.
            let (has_failed, state, term, leader) = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                let has_failed = metrics.running_state.is_err();
                (has_failed, metrics.state, metrics.current_term, metrics.current_leader)
            };
            if has_failed {
                return fail_proposals(batch);
            }
            let (started, is_forwarded) = (InstantOf::<E>::now(), state != ServerState::Leader);
            let result = if !replica.has_reached_floor() {
                None
            } else if !is_forwarded {
                reject_other_terms(&mut batch, term);
                self.write(&mut batch).await
            } else {
                reject_forwarded(&mut batch);
                match leader.map(NodeId) {
                    Some(leader) if self.links.is_live(leader) && self.can_apply() => {
                        if self.forwarded_in.replace(term) != Some(term) {
                            self.reject_queued_forwarded();
                        }
                        self.forward(leader, &mut batch, traffic).await
                    }
                    _ => None,
                }
            };
            match result {
                Some(Committed { log_indexes, outcomes }) => {
                    let (duration, peers) = (started.elapsed(), self.links.live().len());
                    let round = Completed {
                        outcomes: &outcomes,
                        duration,
                        traffic,
                        is_forwarded,
                        gathered,
                        peers,
                    };
                    self.delay = Some((started + duration, BatchDelay::after_round(round)));
                    if let Some(last) = log_indexes.last() {
                        self.progress.log_index.store(*last, Ordering::Release);
                    }
                    return reply_with_outcomes(batch, &log_indexes, outcomes);
                }
                None => E::Runtime::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Rejects the proposals that peers queued here while this node was leader. The new leader may
    /// be waiting for that response, and cannot commit this node's round until it has it.
    fn reject_queued_forwarded(&mut self) {
        let mut queued = Vec::from(std::mem::take(&mut self.backlog));
        queued.extend(std::iter::from_fn(|| self.receiver.try_recv().ok()));
        for proposal in queued {
            if matches!(proposal.origin, Origin::Forwarded { .. }) {
                self.queued_bytes.fetch_sub(proposal.items.len(), Ordering::Relaxed);
                fail_proposal(proposal);
            } else {
                self.backlog.push_back(proposal);
            }
        }
    }

    /// Fails timed-out proposals and all others made before the timeout. If their successors took
    /// effect, a client's retry would be applied out of order.
    fn fail_timed_out(&mut self, batch: &mut Vec<PendingProposal<E>>) {
        let now = InstantOf::<E>::now();
        let is_late = |proposal: &PendingProposal<E>| match &proposal.origin {
            Origin::Local { .. } => proposal.deadline <= now,
            Origin::Forwarded { .. } => false,
        };
        if batch.iter().any(is_late) {
            self.failed_until = Some(now + PROPOSE_TIMEOUT);
        }
        let failed_until = self.failed_until;
        for proposal in batch.extract_if(.., |proposal| match &proposal.origin {
            Origin::Local { responder } => {
                failed_until.is_some_and(|at| proposal.deadline <= at) || responder.is_closed()
            }
            // The originating node has already timed out, and preserves its own ordering.
            Origin::Forwarded { .. } => proposal.deadline <= now,
        }) {
            fail_proposal(proposal);
        }
    }

    /// Writes the round's log entries locally; `None` unless all are committed.
    async fn write(&self, batch: &mut [PendingProposal<E>]) -> Option<Committed> {
        if batch.is_empty() {
            return None;
        }
        let entries = CommandBatch::split(
            self.limits,
            batch.iter().map(|proposal| &proposal.items),
            self.entry_bytes,
        );
        let mut committed = Committed::default();
        let write = async {
            let mut results =
                self.raft.client_write_many(entries, WriteOption::default()).await.ok()?;
            while let Some(result) = results.next().await {
                let WriteResponse { log_id, response } = match result.ok()? {
                    Ok(written) => written,
                    Err(error) => return Some(Err(error)),
                };
                committed.log_indexes.extend(response.outcomes.iter().map(|_| log_id.index));
                committed.outcomes.extend(response.outcomes);
            }
            Some(Ok(()))
        };
        match E::Runtime::timeout_at(latest_deadline(batch), write).await.ok().flatten() {
            Some(Ok(())) => return Some(committed),
            Some(Err(ClientWriteError::ForwardToLeader(_))) if committed.outcomes.is_empty() => {}
            result => {
                tracing::debug!(?result, "log entries were not confirmed");
                mark_uncertain(batch);
            }
        }
        None
    }

    /// Forwards proposals to the leader; `None` if they failed or the result is unknown.
    async fn forward(
        &self,
        leader: NodeId,
        batch: &mut [PendingProposal<E>],
        traffic: Traffic,
    ) -> Option<Committed> {
        if batch.is_empty() {
            return None;
        }
        let body = encode_forwarded(batch, traffic);
        let request = self.links.request(leader, kind::PROPOSE, &body);
        match E::Runtime::timeout_at(latest_deadline(batch), request).await {
            Ok(Ok(body)) => match decode_form("forward response", &body) {
                Ok(ForwardResponse::Committed { log_index, outcomes }) => {
                    return Some(Committed {
                        log_indexes: vec![log_index; outcomes.len()],
                        outcomes,
                    });
                }
                Ok(ForwardResponse::NotLeader) => return None,
                Err(error) => {
                    tracing::warn!(%error, node_id = %leader, "invalid response from the leader");
                }
            },
            Ok(Err(error)) => tracing::debug!(%error, "forwarding proposals failed"),
            Err(_) => {}
        }
        mark_uncertain(batch);
        None
    }
}

/// Applies backpressure while messages arrive faster than they spill to disk, because applying
/// entries never blocks.
pub(super) async fn wait_for_spill<E: Environment>(messages: &SpillStore) {
    let until = InstantOf::<E>::now() + SPILL_WAIT_MAX;
    while messages.is_behind() && InstantOf::<E>::now() < until {
        E::Runtime::sleep(SPILL_POLL_INTERVAL).await;
    }
}

/// The latest deadline of these proposals.
fn latest_deadline<E: Environment>(batch: &[PendingProposal<E>]) -> InstantOf<E> {
    let deadlines = batch.iter().map(|proposal| proposal.deadline);
    deadlines.max().unwrap_or_else(|| InstantOf::<E>::now() + PROPOSE_TIMEOUT)
}
