//! Serves durable sessions: proposes their changes to Raft and sends their messages.
//!
//! The replicated state stores the session, and the engine owns its connection. Each event-loop
//! iteration collects operations into batches, each proposed as one command. Acknowledgements wait
//! for the outcome. Feeds and the wills of in-memory sessions use the same batches.

mod attach;
mod disk_pressure;
mod feeds;
mod idempotency;
mod inbound;
mod outbound;
mod outcomes;
mod recipients;
mod retry;
mod subscribe;
mod wake;
mod wills;

use std::collections::HashMap;
use std::sync::Arc;

pub(super) use disk_pressure::{DISK_FULL, DiskSpace};
pub(super) use idempotency::KeyedPublisher;
pub(super) use inbound::{Proposed, Published};
pub(super) use outcomes::{Completion, ProposalResult};
pub(super) use recipients::DurableRecipients;
pub(super) use retry::needs_retry;
pub(super) use wills::WillEnd;

use super::backpressure::LogBacklog;
use super::{Effect, Engine, ProposalId};
use crate::engine::events::Events;
use crate::engine::split_borrows::Proposals;
use crate::router::Route;
use crate::session::SessionSlot;
use crate::state::{Operation, Outbound, ReplicatedState};
use crate::types::{Millis, QoS};

/// Maximum size of a proposal batch. A larger operation is proposed on its own.
const BATCH_BYTES: usize = 256 * 1024;

/// The replication progress that a batch must reach before its outcome is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommitLevel {
    /// Like `Later`, but nothing at all depends on it soon, so it can wait much longer.
    Eventually,
    /// Committed lazily with later proposals, because no client is waiting.
    Later,
    /// Committed by a quorum.
    Committed,
    /// Like `Committed`, for a batch with retained messages, which new subscriptions wait for.
    Retained,
    /// Applied on this node, so the engine can read the result.
    AppliedHere,
    /// Both `Retained` and `AppliedHere`.
    RetainedHere,
    /// Applied on every reachable node, so it affects all publishers.
    AppliedEverywhere,
}

/// An encoded operation that waits for a barrier.
pub(super) type DeferredOperation = (Vec<u8>, Completion, CommitLevel);

/// Operations that are proposed together, each with its completion action.
#[derive(Debug)]
struct Batch {
    operations: Vec<u8>,
    completions: Vec<Completion>,
    commit_level: CommitLevel,
    /// The position of its end in the [`LogBacklog`].
    end: u64,
}

/// An engine's state for durable sessions.
#[derive(Debug)]
pub(super) struct Durable {
    store: Arc<ReplicatedState>,
    /// False if only feeds are replicated, and client sessions stay in memory.
    stores_sessions: bool,
    /// See [`Engine::delegate_wills_to_leader`].
    delegates_wills: bool,
    feed_proposals: feeds::FeedProposals,
    /// The worker's index in the replicated state.
    worker: u8,
    open: Option<Batch>,
    /// Whether an unproposed batch contains a retained message.
    has_retained: bool,
    /// Batches that are complete and not yet proposed, in order.
    sealed: Vec<Batch>,
    /// Collects new operations while they must wait for a barrier.
    deferred: Option<Vec<DeferredOperation>>,
    /// The completion actions of proposed batches.
    proposed: HashMap<ProposalId, Vec<Completion>>,
    /// Proposals that await a retry.
    retries: retry::Retries,
    session_scan: Option<wake::SnapshotScan>,
    /// Sessions with acknowledgements in this iteration, without duplicates.
    sessions_to_flush: Vec<(SessionSlot, u32)>,
    /// Reused from session to session.
    buffer: Vec<Outbound>,
    /// Messages rejected in this iteration without a proposal, and why.
    rejected: Vec<(Millis, ProposalId, &'static str)>,
    disk: disk_pressure::DiskAdmission,
    events: Events,
}

/// An engine's access to the Raft log.
#[derive(Debug)]
pub(super) struct RaftAccess {
    /// Present only if the engine has a replicated state.
    state: Option<Box<Durable>>,
    pub(super) backlog: LogBacklog,
    pub(super) devices: super::devices::DeviceReporter,
}

impl RaftAccess {
    pub(super) fn new(uncommitted_bytes_max: u64) -> Self {
        Self {
            state: None,
            backlog: LogBacklog::new(uncommitted_bytes_max),
            devices: Default::default(),
        }
    }

    /// Returns the state if client sessions are replicated.
    pub(super) fn get(&self) -> Option<&Durable> {
        self.proposer_state().filter(|durable| durable.stores_sessions)
    }

    /// Sets whether the replicated state reports the deliveries that it drops.
    pub(super) fn set_traced(&self, is_traced: bool) {
        if let Some(durable) = self.get() {
            durable.store.set_traced(is_traced);
        }
    }

    /// The store, if it keeps the clients' sessions.
    pub(super) fn session_store(&self) -> Option<&ReplicatedState> {
        self.get().map(|durable| &*durable.store)
    }

    /// The store, even if client sessions stay in memory.
    pub(super) fn store(&self) -> Option<&Arc<ReplicatedState>> {
        self.proposer_state().map(|durable| &durable.store)
    }

    /// The date at the cluster time `now`.
    #[inline]
    pub(super) fn date(&self, now: Millis) -> Millis {
        self.store().map_or(now, |store| store.time().date(now))
    }

    /// Returns the state, even if only feeds are replicated.
    fn proposer_state(&self) -> Option<&Durable> {
        self.state.as_deref()
    }

    pub(super) fn events(&mut self) -> Option<&mut Events> {
        self.state.as_deref_mut().map(|durable| &mut durable.events)
    }

    fn get_mut(&mut self) -> Option<&mut Durable> {
        self.state.as_deref_mut()
    }
}

#[cfg(test)]
impl Durable {
    /// Whether no proposal is queued or outstanding.
    pub(super) fn is_idle(&self) -> bool {
        let is_proposed = self.open.is_none() && self.sealed.is_empty();
        is_proposed && self.proposed.is_empty() && self.retries.is_empty()
    }
}

impl Engine {
    /// Stores persistent sessions in the replicated state. `store` is this node's replica.
    #[must_use]
    pub fn with_durable_sessions(mut self, store: Arc<ReplicatedState>) -> Self {
        self.durable.state = Some(Box::new(Durable {
            store,
            stores_sessions: true,
            delegates_wills: false,
            feed_proposals: feeds::FeedProposals::default(),
            worker: self.config.worker,
            open: None,
            has_retained: false,
            sealed: Vec::new(),
            deferred: None,
            proposed: HashMap::new(),
            retries: retry::Retries::default(),
            session_scan: None,
            sessions_to_flush: Vec::new(),
            buffer: Vec::new(),
            rejected: Vec::new(),
            disk: disk_pressure::DiskAdmission::new(self.config.budgets.uncommitted.open_account()),
            events: Events::default(),
        }));
        self
    }

    /// Passes this iteration's batches to the driver.
    pub(super) fn propose_batches(&mut self) {
        if self.durable.proposer_state().is_none() {
            return;
        }
        self.proposals().flush_marked_sessions();
        self.fail_rejected_publishes();
        self.proposals().submit_batches();
    }
}

impl Proposals<'_> {
    /// Flushes batches that contain retained messages, so that the next retained change, which is
    /// proposed separately, is ordered after them.
    pub(super) fn propose_retained_batches(&mut self) {
        if self.durable.proposer_state().is_some_and(|durable| durable.has_retained) {
            self.submit_batches();
        }
    }

    pub(super) fn submit_batches(&mut self) {
        let Some(durable) = &mut self.durable.state else { return };
        let has_retained = std::mem::take(&mut durable.has_retained);
        durable.sealed.extend(durable.open.take());
        for Batch { operations, completions, mut commit_level, end } in durable.sealed.drain(..) {
            let proposal = self.proposal_ids.next();
            durable.proposed.insert(proposal, completions);
            self.durable.backlog.record_proposal(proposal, end);
            if has_retained {
                commit_level = match commit_level {
                    CommitLevel::AppliedHere => CommitLevel::RetainedHere,
                    level => level.max(CommitLevel::Retained),
                };
            }
            self.effects.push(Effect::ProposeSessions {
                proposal,
                operations,
                reach: commit_level,
            });
        }
    }
}

impl RaftAccess {
    /// Adds an operation to this iteration's batches.
    pub(super) fn push_operation(
        &mut self,
        operation: &Operation<'_>,
        wait: Completion,
        reach: CommitLevel,
    ) {
        self.push_encoded(wait, reach, |out| {
            let is_encoded = operation.encode(out);
            debug_assert!(is_encoded, "every operation has an encoding");
        });
    }

    /// Sets new operations aside until [`Self::take_deferred`], unless the engine is stopping.
    pub(super) fn defer_operations(&mut self) {
        if let Some(durable) = self.get_mut().filter(|it| !it.delegates_wills) {
            durable.deferred = Some(Vec::new());
        }
    }

    pub(super) fn take_deferred(&mut self) -> Option<Vec<DeferredOperation>> {
        self.get_mut()?.deferred.take()
    }

    pub(super) fn propose_deferred(&mut self, operations: Vec<DeferredOperation>) {
        for (encoded, wait, reach) in operations {
            self.push_encoded(wait, reach, |out| out.extend(encoded));
        }
    }

    fn push_encoded(
        &mut self,
        wait: Completion,
        commit_level: CommitLevel,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(durable) = &mut self.state else { return };
        if let Some(deferred) = &mut durable.deferred {
            let mut encoded = Vec::new();
            encode(&mut encoded);
            return deferred.push((encoded, wait, commit_level));
        }
        // A different `CommitLevel` starts a new batch, so that no client waits longer than needed.
        // Unawaited operations join any batch.
        let is_apart = |batch: &Batch| {
            batch.commit_level != commit_level
                && batch.commit_level.min(commit_level) > CommitLevel::Later
        };
        let is_full = |batch: &Batch| is_apart(batch) || batch.operations.len() >= BATCH_BYTES;
        if durable.open.as_ref().is_some_and(is_full) {
            durable.sealed.extend(durable.open.take());
        }
        let batch = durable.open.get_or_insert_with(|| Batch {
            operations: Vec::new(),
            completions: Vec::new(),
            commit_level,
            end: 0,
        });
        batch.commit_level = batch.commit_level.max(commit_level);
        let start = batch.operations.len();
        encode(&mut batch.operations);
        let end = self.backlog.add(batch.operations.len() - start);
        if start == 0 || batch.operations.len() <= BATCH_BYTES {
            batch.completions.push(wait);
            batch.end = end;
            return;
        }
        let operations = batch.operations.split_off(start);
        durable.sealed.extend(durable.open.take());
        durable.open = Some(Batch { operations, completions: vec![wait], commit_level, end });
    }

    /// Refreshes the route's cached durable subscribers, if they would store this message.
    pub(super) fn refresh_subscribers(&self, route: &mut Route, qos: QoS) {
        let Some(durable) = self.get() else { return };
        if qos == QoS::AtMostOnce {
            return;
        }
        let version = durable.store.sessions().version();
        if route.durable_version != Some(version) {
            route.durable_version = Some(version);
            durable.store.sessions().fill_route(&route.topic, &mut route.durable);
        }
    }
}
