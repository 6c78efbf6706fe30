//! Proposes durable session operations, and collects their effects for the local workers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use broker_core::cluster_state::{Command, Outcome};
use broker_core::engine::CommitLevel;
use broker_core::state::{
    BatchOrigin, Drops, LiveMessage, OperationOutcome, Ready, ReplicatedState, SessionBatch,
    SessionLimits,
};
use broker_core::types::{ClientId, Millis, NodeId};
use bytes::Bytes;
use futures::future::{Either, FutureExt as _};
use tokio::sync::{Notify, oneshot};

use super::clock_sync::NodeTime;
use super::proposals::{ProposalQueue, ProposeError};
use crate::runtime_traits::Environment;
use broker_process::poison_free_lock::lock;

/// Proposes this process's durable session operations in order.
#[derive(Clone)]
pub(super) struct SessionProposer<E: Environment> {
    node: NodeId,
    start: u64,
    pub(super) limits: SessionLimits,
    queue: ProposalQueue<E>,
    state: Arc<ReplicatedState>,
    time: NodeTime<E>,
    batches: Arc<Mutex<Batches>>,
}

/// Batch sequence numbers. Batches are queued in sequence order.
#[derive(Default)]
struct Batches {
    last: u64,
    /// Batches without a result yet.
    open: BTreeSet<u64>,
    /// The sizes of committed batches that the local replica may not have applied.
    unapplied: BTreeMap<u64, u64>,
    unapplied_bytes: u64,
}

impl Batches {
    fn record_commit(&mut self, seq: u64, bytes: u64) {
        self.unapplied.insert(seq, bytes);
        self.unapplied_bytes += bytes;
    }

    /// Adds the batches after `applied` to the replica's measurement, so that a lagging replica does not
    /// admit messages without limit. An estimate must not use up the reserves, so it stops at the limit.
    fn estimate_queued_bytes(&mut self, measured: u64, applied: u64, limit: u64) -> u64 {
        while let Some(first) = self.unapplied.first_entry().filter(|it| *it.key() <= applied) {
            self.unapplied_bytes -= first.remove();
        }
        measured.saturating_add(self.unapplied_bytes).min(limit).max(measured)
    }
}

/// Settles a batch on completion or cancellation. Until then, the replicated state keeps the
/// outcomes of all later batches.
struct OpenBatch {
    batches: Arc<Mutex<Batches>>,
    seq: u64,
}

impl Drop for OpenBatch {
    fn drop(&mut self) {
        lock(&self.batches).open.remove(&self.seq);
    }
}

/// Committed operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionsProposed {
    /// The outcome of each operation, in order.
    pub outcomes: Vec<OperationOutcome>,
    /// The log entry that they were part of.
    pub log_index: u64,
}

impl<E: Environment> SessionProposer<E> {
    pub(super) fn new(
        node: NodeId,
        start: u64,
        limits: SessionLimits,
        queue: ProposalQueue<E>,
        state: Arc<ReplicatedState>,
        time: NodeTime<E>,
    ) -> Self {
        Self { node, start, limits, queue, state, time, batches: Arc::default() }
    }

    /// This process's start counter.
    pub(super) const fn start(&self) -> u64 {
        self.start
    }

    /// The sequence number of this process's last batch.
    pub(super) fn last_seq(&self) -> u64 {
        lock(&self.batches).last
    }

    /// Queues operations and resolves to their outcomes. Non-urgent ones are batched. Until the
    /// cluster time is known, calls wait for it and ignore `now`.
    pub(super) fn propose(
        &self,
        now: Millis,
        operations: Bytes,
        level: CommitLevel,
    ) -> impl Future<Output = Result<SessionsProposed, ProposeError>> + Send + use<E> {
        if self.time.is_known() {
            return Either::Left(self.enqueue(now, operations, level));
        }
        let this = self.clone();
        let deferred = async move {
            this.time.wait_known_or_time_out().await?;
            this.enqueue(this.time.now(), operations, level).await
        };
        Either::Right(deferred.boxed())
    }

    /// Proposes urgent operations at the current cluster time.
    pub(super) async fn propose_now(
        &self,
        operations: Bytes,
    ) -> Result<SessionsProposed, ProposeError> {
        self.propose(self.time.now(), operations, CommitLevel::AppliedHere).await
    }

    fn enqueue(
        &self,
        now: Millis,
        operations: Bytes,
        level: CommitLevel,
    ) -> impl Future<Output = Result<SessionsProposed, ProposeError>> + Send + use<E> {
        let mut batches = lock(&self.batches);
        batches.last += 1;
        let seq = batches.last;
        batches.open.insert(seq);
        let settled = batches.open.first().copied().unwrap_or(seq);
        let origin = BatchOrigin { node: self.node, start: self.start, seq, settled };
        let (start, applied) = self.state.last_proposal_of(self.node);
        let applied = if start == self.start { applied } else { 0 };
        let (bytes, measured) = (operations.len() as u64, self.state.queued_bytes());
        let estimate =
            batches.estimate_queued_bytes(measured, applied, self.limits.bytes_total_max);
        let limits = SessionLimits { payload_bytes: Some(estimate), ..self.limits };
        let batch = SessionBatch { origin, now, limits, teams: self.state.team_uses(), operations };
        // Queue under the lock, to preserve sequence order.
        let proposed = self.queue.propose_when(&Command::Sessions(batch), level);
        drop(batches);
        let open = OpenBatch { batches: Arc::clone(&self.batches), seq };
        async move {
            let proposed = proposed.await;
            if proposed.is_ok() {
                lock(&open.batches).record_commit(seq, bytes);
            }
            drop(open);
            let proposed = proposed?;
            match proposed.outcome {
                Outcome::Sessions { outcomes } => {
                    Ok(SessionsProposed { outcomes, log_index: proposed.log_index })
                }
                other => {
                    let reason = format!("unexpected outcome {other:?}");
                    Err(ProposeError::Invalid { reason })
                }
            }
        }
    }
}

/// Buffers the effects of applied entries until the hub passes them to the workers.
#[derive(Debug, Default)]
pub struct SessionEvents {
    pending: Mutex<SessionUpdates>,
    wake: Notify,
    pub(super) transit: super::wills::WillsInTransit,
}

/// Updates for the workers. Bounded by the locally connected sessions, and by the wills applied
/// before the hub next runs on the same thread.
#[derive(Debug, Default)]
pub struct SessionUpdates {
    /// Sessions with something to send, by worker.
    pub ready: BTreeMap<u8, BTreeSet<ClientId>>,
    /// Messages for subscribers outside the replicated state.
    pub live: Vec<LiveMessage>,
    /// To be dropped when a worker has routed these and all earlier messages.
    pub routed: Vec<oneshot::Sender<()>>,
    /// To be dropped when the hub has also forwarded them.
    pub forwarded: Vec<oneshot::Sender<()>>,
    /// To be dropped when every worker has handled all that it was sent.
    pub flushes: Vec<oneshot::Sender<()>>,
    /// Dropped messages.
    pub drops: Drops,
    /// After a snapshot install or a repair, every session may have something to send.
    pub are_all_ready: bool,
}

impl SessionEvents {
    pub(super) fn push_ready_sessions(&self, node: NodeId, start: u64, sessions: Vec<Ready>) {
        let mut pending = lock(&self.pending);
        for Ready { holder, client_id } in sessions {
            if holder.node == node && holder.start == start {
                pending.ready.entry(holder.worker).or_default().insert(client_id);
            }
        }
        if !pending.ready.is_empty() {
            self.wake.notify_one();
        }
    }

    pub(super) fn push_live_message(&self, message: LiveMessage) {
        lock(&self.pending).live.push(message);
        self.wake.notify_one();
    }

    /// Waits until a worker has routed the messages of all entries that are applied here.
    pub async fn wait_routed(&self) {
        self.wait_until_dropped(|it| &mut it.routed).await;
    }

    /// As [`Self::wait_routed`], and until those messages are on the links to the peers.
    pub(super) async fn wait_forwarded(&self) {
        self.wait_until_dropped(|it| &mut it.forwarded).await;
    }

    /// As [`Self::wait_forwarded`], for all workers and all that they were sent.
    pub(super) async fn flush(&self) {
        self.wait_until_dropped(|it| &mut it.flushes).await;
    }

    async fn wait_until_dropped(
        &self,
        list: fn(&mut SessionUpdates) -> &mut Vec<oneshot::Sender<()>>,
    ) {
        let (sender, dropped) = oneshot::channel();
        list(&mut lock(&self.pending)).push(sender);
        self.wake.notify_one();
        let _ = dropped.await;
    }

    pub(super) fn record_drops(&self, more: Drops) {
        lock(&self.pending).drops.add(more);
        self.wake.notify_one();
    }

    pub(super) fn mark_all_ready(&self) {
        lock(&self.pending).are_all_ready = true;
        self.wake.notify_one();
    }

    /// Waits for updates. Cancel-safe.
    pub async fn wait(&self) {
        self.wake.notified().await;
    }

    /// Takes the pending updates.
    #[must_use]
    pub fn take(&self) -> SessionUpdates {
        std::mem::take(&mut *lock(&self.pending))
    }
}

/// Index of the last applied entry. Waiters are woken in FIFO order.
#[derive(Debug, Default)]
pub(super) struct AppliedIndex {
    log_index: AtomicU64,
    changed: Notify,
}

impl AppliedIndex {
    pub(super) fn get(&self) -> u64 {
        self.log_index.load(Ordering::Acquire)
    }

    pub(super) fn set(&self, log_index: u64) {
        self.log_index.store(log_index, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Waits until an entry is applied here.
    pub(super) async fn wait_applied(&self, log_index: u64) {
        self.wait_until(|| self.log_index.load(Ordering::Acquire) >= log_index).await;
    }

    /// Waits until the applied entries meet a condition.
    pub(super) async fn wait_until(&self, is_met: impl Fn() -> bool) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            // Register before checking, so that no wake-up is missed.
            changed.as_mut().enable();
            if is_met() {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_batches_count_towards_the_limit_until_the_replica_has_applied_them() {
        let mut batches = Batches::default();
        (1..=5).for_each(|seq| batches.record_commit(seq, 30));
        let estimates = [(10, 0), (120, 0), (10, 3), (10, 5)]
            .map(|(measured, applied)| batches.estimate_queued_bytes(measured, applied, 100));
        assert_eq!(estimates, [100, 120, 70, 10]);
    }
}
