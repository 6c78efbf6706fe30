//! Batches proposals into log entries, and writes them locally or forwards them to the leader.
//!
//! Each node has one entry in flight; proposals that arrive meanwhile form the next. This preserves
//! their order across retries, and shares each fsync more widely as load rises. After an entry with
//! several commands, the leader delays the next by a few milliseconds, unless
//! [`ENTRY_BYTES_ENOUGH`] have accumulated.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_core::cluster_state::{CommandBatch, Outcome, RetainedLimits};
use broker_core::message_store::MessageStore;
use broker_core::state::{OperationOutcome, ReplicatedState};
use broker_core::types::NodeId;
use bytes::{BufMut, BytesMut};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{AsyncRuntime, Instant, ServerState};
use tokio::sync::mpsc;

use super::barriers::Progress;
use super::disk_pressure::PeerDisks;
use super::encoding::{decode_form, encode_form};
use super::proposals::{
    ForwardResponse, InstantOf, Origin, PROPOSE_TIMEOUT, PendingProposal, ProposalQueue,
    ProposeError, Proposed, answer_not_leader,
};
use super::rpc_client::kind;
use super::type_config::Raft;
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{LogWriter, SpillStore};

/// Maximum batch size per log entry. A larger proposal gets its own entry, so that every entry fits
/// in a peer frame.
const ENTRY_BYTES: usize = 512 << 10;

/// Maximum proposals per log entry.
const ENTRY_UNITS: usize = 4096;

/// Batch size at which an entry is written without further delay.
const ENTRY_BYTES_ENOUGH: usize = 32 << 10;

/// Entries with at most this many commands cause no batching delay. That covers one synchronous
/// publisher and its subscriber.
const COMMANDS_FEW: usize = 2;

/// Batching delay per additional command in the leader's previous entry, up to [`TICK_MAX`]. It
/// amortises the round trip and fsyncs of an entry.
const TICK_STEP: Duration = Duration::from_millis(1);

/// Maximum batching delay.
const TICK_MAX: Duration = Duration::from_millis(5);

/// Maximum batching delay for non-urgent proposals, such as subscriber acknowledgements.
const COMPANY_MAX: Duration = Duration::from_millis(10);

/// Maximum delay per entry while spilling to disk lags. It slows publishers, whose in-flight
/// windows are bounded, while acknowledgements, which free space, still get through.
const HOLD_MAX: Duration = Duration::from_millis(200);

/// Interval between checks that the disk has caught up.
const HOLD_PAUSE: Duration = Duration::from_millis(10);

/// Like [`TICK_STEP`], per client attached by an entry. It batches the attach, subscribe and detach
/// operations of a reconnect storm.
const ARRIVAL_STEP: Duration = Duration::from_micros(250);

/// Maximum of that delay, which bounds the added latency for connected publishers.
const ARRIVAL_TICK_MAX: Duration = Duration::from_millis(2);

/// Entries that attach at most this many clients cause no delay.
const ARRIVALS_FEW: usize = 1;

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
    receiver: mpsc::Receiver<PendingProposal<E>>,
    /// Already dequeued for the next entry.
    next: Option<PendingProposal<E>>,
    queued_bytes: Arc<AtomicUsize>,
    progress: Arc<Progress>,
    /// Proposals with deadlines up to this one predate the most recent timeout.
    given_up: Option<InstantOf<E>>,
    /// On the leader: the earliest start of the next entry.
    next_entry: Option<InstantOf<E>>,
}

impl<E: Environment> Proposer<E> {
    /// The proposer and the queue that feeds it.
    pub(super) fn new(
        raft: Raft<E>,
        links: E::Links,
        messages: SpillStore,
        (writer, disks): (LogWriter, Arc<PeerDisks>),
        limits: RetainedLimits,
        command_bytes_max: usize,
    ) -> (Self, ProposalQueue<E>) {
        let (queue, receiver, queued_bytes) = ProposalQueue::new(command_bytes_max);
        let (next, given_up, next_entry) = (None, None, None);
        let proposer = Self {
            raft,
            links,
            messages,
            writer,
            disks,
            limits,
            receiver,
            next,
            queued_bytes,
            progress: Arc::clone(&queue.progress),
            given_up,
            next_entry,
        };
        (proposer, queue)
    }

    /// Runs until every queue handle is dropped.
    pub(super) async fn run(mut self, state: Arc<ReplicatedState>) {
        while let Some(units) = self.take_units().await {
            let bytes: usize = units.iter().map(|unit| unit.items.len()).sum();
            hold_back::<E>(&self.messages).await;
            let last =
                units.iter().fold(self.progress.settled.get(), |last, it| last.max(it.number));
            self.settle(units).await;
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
        !self.writer.is_stalled() && !self.disks.is_own_stale.load(Ordering::Relaxed)
    }

    /// Collects the next entry's proposals; `None` once the queue is closed.
    async fn take_units(&mut self) -> Option<Vec<PendingProposal<E>>> {
        let first = match self.next.take() {
            Some(unit) => unit,
            None => self.receiver.recv().await?,
        };
        let mut bytes = first.items.len();
        let mut company = first.can_wait.then(|| InstantOf::<E>::now() + COMPANY_MAX);
        let mut units = vec![first];
        while bytes < ENTRY_BYTES && units.len() < ENTRY_UNITS {
            let Some(unit) = self.another_unit(bytes, company).await else { break };
            company = company.filter(|_| unit.can_wait);
            bytes += unit.items.len();
            if bytes > ENTRY_BYTES {
                self.next = Some(unit);
                break;
            }
            units.push(unit);
        }
        Some(units)
    }

    /// Returns another proposal for the entry, waiting up to the leader's batching delay. A
    /// non-urgent entry waits until `company`.
    async fn another_unit(
        &mut self,
        bytes: usize,
        company: Option<InstantOf<E>>,
    ) -> Option<PendingProposal<E>> {
        if let Ok(unit) = self.receiver.try_recv() {
            return Some(unit);
        }
        let begins = self.next_entry.max(company)?;
        if bytes >= ENTRY_BYTES_ENOUGH || begins <= InstantOf::<E>::now() {
            return None;
        }
        E::Runtime::timeout_at(begins, self.receiver.recv()).await.ok().flatten()
    }

    /// Retries until every proposal has a result.
    async fn settle(&mut self, mut units: Vec<PendingProposal<E>>) {
        loop {
            self.give_up_late(&mut units);
            if units.is_empty() {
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
                return fail(units);
            }
            let result = if state == ServerState::Leader {
                keep_of_term(&mut units, term);
                let commands = units.iter().map(|unit| unit.count).sum();
                let begun = InstantOf::<E>::now();
                self.next_entry = Some(begun + tick(commands));
                let written = self.write(&mut units).await;
                if let Some((_, outcomes)) = &written {
                    let arrivals = outcomes.iter().map(arrivals).sum();
                    let gathered = tick(commands).max(arrival_tick(arrivals));
                    self.next_entry = Some(begun + gathered);
                }
                written
            } else {
                keep_local(&mut units);
                // The leader batches forwarded proposals.
                self.next_entry = None;
                match leader.map(NodeId) {
                    Some(leader) if self.links.is_live(leader) && self.can_apply() => {
                        self.forward(leader, &mut units).await
                    }
                    _ => None,
                }
            };
            match result {
                Some((log_index, outcomes)) => {
                    self.progress.log_index.store(log_index, Ordering::Release);
                    return answer(units, log_index, outcomes);
                }
                None => E::Runtime::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Fails timed-out proposals and all others made before the timeout. If their successors took
    /// effect, a client's retry would be applied out of order.
    fn give_up_late(&mut self, units: &mut Vec<PendingProposal<E>>) {
        let now = InstantOf::<E>::now();
        let is_late = |unit: &PendingProposal<E>| match &unit.origin {
            Origin::Local { .. } => unit.deadline <= now,
            Origin::Forwarded { .. } => false,
        };
        if units.iter().any(is_late) {
            self.given_up = Some(now + PROPOSE_TIMEOUT);
        }
        let given_up = self.given_up;
        for unit in units.extract_if(.., |unit| match &unit.origin {
            Origin::Local { answer } => {
                given_up.is_some_and(|given_up| unit.deadline <= given_up) || answer.is_closed()
            }
            // The originating node has already timed out, and preserves its own ordering.
            Origin::Forwarded { .. } => unit.deadline <= now,
        }) {
            fail_unit(unit);
        }
    }

    /// Writes a log entry locally; `None` if this node is no longer leader.
    async fn write(&self, units: &mut [PendingProposal<E>]) -> Option<(u64, Vec<Outcome>)> {
        if units.is_empty() {
            return None;
        }
        let batch = CommandBatch::new(self.limits, units.iter().map(|unit| &unit.items));
        let written = E::Runtime::timeout_at(latest(units), self.raft.client_write(batch)).await;
        match written {
            Ok(Ok(response)) => Some((response.log_id.index, response.data.outcomes)),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => None,
            Ok(Err(error)) => {
                tracing::debug!(%error, "log entry was not written");
                mark_unclear(units);
                None
            }
            Err(_) => {
                mark_unclear(units);
                None
            }
        }
    }

    /// Forwards proposals to the leader; `None` if they failed or the result is unknown.
    async fn forward(
        &self,
        leader: NodeId,
        units: &mut [PendingProposal<E>],
    ) -> Option<(u64, Vec<Outcome>)> {
        if units.is_empty() {
            return None;
        }
        let body = encode_forwarded(units);
        let request = self.links.request(leader, kind::PROPOSE, &body);
        match E::Runtime::timeout_at(latest(units), request).await {
            Ok(Ok(body)) => match decode_form("forward response", &body) {
                Ok(ForwardResponse::Committed { log_index, outcomes }) => {
                    return Some((log_index, outcomes));
                }
                Ok(ForwardResponse::NotLeader) => return None,
                Err(error) => {
                    tracing::warn!(%error, node_id = %leader, "invalid response from the leader");
                }
            },
            Ok(Err(error)) => tracing::debug!(%error, "forwarding proposals failed"),
            Err(_) => {}
        }
        mark_unclear(units);
        None
    }
}

/// Applies backpressure while messages arrive faster than they spill to disk, because applying
/// entries never blocks.
pub(super) async fn hold_back<E: Environment>(messages: &SpillStore) {
    let until = InstantOf::<E>::now() + HOLD_MAX;
    while messages.is_behind() && InstantOf::<E>::now() < until {
        E::Runtime::sleep(HOLD_PAUSE).await;
    }
}

/// The batching delay after the start of an entry with this many commands.
fn tick(commands: usize) -> Duration {
    let more = commands.saturating_sub(COMMANDS_FEW);
    let more = u32::try_from(more).unwrap_or(u32::MAX);
    TICK_STEP.saturating_mul(more).min(TICK_MAX)
}

/// Counts the clients that attached to their sessions.
fn arrivals(outcome: &Outcome) -> usize {
    let Outcome::Sessions { outcomes } = outcome else { return 0 };
    let is_arrival =
        |outcome: &&OperationOutcome| matches!(outcome, OperationOutcome::Attached { .. });
    outcomes.iter().filter(is_arrival).count()
}

/// The batching delay after the start of an entry that attached this many clients.
fn arrival_tick(arrivals: usize) -> Duration {
    let more = u32::try_from(arrivals.saturating_sub(ARRIVALS_FEW)).unwrap_or(u32::MAX);
    ARRIVAL_STEP.saturating_mul(more).min(ARRIVAL_TICK_MAX)
}

fn encode_forwarded<E: Environment>(units: &[PendingProposal<E>]) -> BytesMut {
    let bytes: usize = units.iter().map(|unit| unit.items.len()).sum();
    let mut body = BytesMut::with_capacity(size_of::<u32>() + bytes);
    body.put_u32_le(units.iter().map(|unit| unit.count).sum::<usize>() as u32);
    for unit in units {
        body.put_slice(&unit.items);
    }
    body
}

/// The latest deadline of these proposals.
fn latest<E: Environment>(units: &[PendingProposal<E>]) -> InstantOf<E> {
    let deadlines = units.iter().map(|unit| unit.deadline);
    deadlines.max().unwrap_or_else(|| InstantOf::<E>::now() + PROPOSE_TIMEOUT)
}

/// Marks this attempt's result as unknown. A later rejection does not resolve it.
fn mark_unclear<E: Environment>(units: &mut [PendingProposal<E>]) {
    for unit in units {
        unit.is_unclear = true;
    }
}

/// Rejects forwarded proposals that were received in another term.
fn keep_of_term<E: Environment>(units: &mut Vec<PendingProposal<E>>, current: u64) {
    for unit in units.extract_if(.., |unit| match &unit.origin {
        Origin::Local { .. } => false,
        Origin::Forwarded { term, .. } => *term != current,
    }) {
        fail_unit(unit);
    }
}

/// Rejects all forwarded proposals, because this node is not leader.
fn keep_local<E: Environment>(units: &mut Vec<PendingProposal<E>>) {
    for unit in units.extract_if(.., |unit| matches!(unit.origin, Origin::Forwarded { .. })) {
        fail_unit(unit);
    }
}

fn fail<E: Environment>(units: Vec<PendingProposal<E>>) {
    for unit in units {
        fail_unit(unit);
    }
}

fn fail_unit<E: Environment>(unit: PendingProposal<E>) {
    match (unit.origin, unit.is_unclear) {
        (Origin::Local { answer }, is_unclear) => {
            let error = match is_unclear {
                true => ProposeError::TimedOut,
                false => ProposeError::Unavailable,
            };
            // The caller may have cancelled.
            let _ = answer.send(Err(error));
        }
        (Origin::Forwarded { replier, .. }, true) => {
            replier.fail("leadership was lost; the proposal may be in the log");
        }
        (Origin::Forwarded { replier, .. }, false) => answer_not_leader(replier),
    }
}

fn answer<E: Environment>(units: Vec<PendingProposal<E>>, log_index: u64, outcomes: Vec<Outcome>) {
    let expected = units.iter().map(|unit| unit.count).sum::<usize>();
    if outcomes.len() != expected {
        tracing::error!(log_index, expected, found = outcomes.len(), "outcomes don't match");
        return fail(units);
    }
    let mut outcomes = outcomes.into_iter();
    for unit in units {
        match unit.origin {
            Origin::Local { answer } => {
                if let Some(outcome) = outcomes.next() {
                    // The caller may have cancelled.
                    let _ = answer.send(Ok(Proposed { outcome, log_index }));
                }
            }
            Origin::Forwarded { replier, .. } => {
                let outcomes = outcomes.by_ref().take(unit.count).collect();
                match encode_form(&ForwardResponse::Committed { log_index, outcomes }) {
                    Ok(body) => replier.reply(&body),
                    Err(error) => replier.fail(&error.to_string()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::runtime_traits::Process;

    #[test]
    fn what_an_earlier_try_may_have_left_is_told_though_the_last_one_was_turned_down() {
        for is_unclear in [false, true] {
            let (answer, mut receiver) = oneshot::channel();
            let deadline = InstantOf::<Process>::now();
            let origin = Origin::Local { answer };
            let (items, can_wait, is_unclear_yet) = (Bytes::new(), false, false);
            let mut units = [PendingProposal::<Process> {
                number: 0,
                items,
                count: 1,
                origin,
                deadline,
                can_wait,
                is_unclear: is_unclear_yet,
            }];
            if is_unclear {
                mark_unclear(&mut units);
            }
            units.into_iter().for_each(fail_unit);
            let error = receiver.try_recv().unwrap().unwrap_err();
            assert_eq!(matches!(error, ProposeError::TimedOut), is_unclear);
        }
    }

    #[test]
    fn the_tick_grows_with_the_commands_of_an_entry_and_few_have_none() {
        let ticks = [0, 1, 2, 3, 5, 7, 8, usize::MAX].map(|commands| tick(commands).as_millis());
        assert_eq!(ticks, [0, 0, 0, 1, 3, 5, 5, 5]);
    }

    #[test]
    fn clients_that_come_in_numbers_share_entries_and_one_that_comes_alone_waits_for_nobody() {
        let ticks = [0, 1, 2, 5, 9, usize::MAX].map(|count| arrival_tick(count).as_micros());
        assert_eq!(ticks, [0, 0, 250, 1000, 2000, 2000]);
        let attached = OperationOutcome::Attached { attachment: 1, session_present: true };
        let outcomes = vec![attached, OperationOutcome::Done, attached];
        assert_eq!(arrivals(&Outcome::Sessions { outcomes }), 2);
        assert_eq!(arrivals(&Outcome::Retained), 0);
    }
}
