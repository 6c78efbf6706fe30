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

pub(super) use disk_pressure::DISK_FULL;
pub(super) use idempotency::KeyedPublisher;
pub(super) use inbound::{Proposed, Published};
pub(super) use outcomes::{Completion, ProposalResult};
pub(super) use recipients::DurableRecipients;
pub(super) use retry::is_lost;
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
    /// Committed lazily with later proposals, because no client is waiting.
    Later,
    /// Committed by a quorum.
    Committed,
    /// Like `Committed`, for a batch with retained messages, which new subscriptions wait for.
    Retained,
    /// Applied on this node, so the engine can read the result.
    AppliedHere,
    /// Applied on every reachable node, so it affects all publishers.
    AppliedEverywhere,
}

/// An encoded operation that waits for a barrier.
pub(super) type DeferredOperation = (Vec<u8>, Completion, CommitLevel);

/// Operations that are proposed together, each with its completion action.
#[derive(Debug)]
struct Batch {
    operations: Vec<u8>,
    waits: Vec<Completion>,
    reach: CommitLevel,
    /// The position of its end in the [`LogBacklog`].
    end: u64,
}

/// An engine's state for durable sessions.
#[derive(Debug)]
pub(super) struct Durable {
    store: Arc<ReplicatedState>,
    /// False if only feeds are replicated, and client sessions stay in memory.
    keeps_sessions: bool,
    /// See [`Engine::leave_wills`].
    leaves_wills: bool,
    feeding: feeds::FeedProposals,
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
    lost: retry::Retries,
    unseen: Option<wake::SnapshotScan>,
    /// Sessions with acknowledgements in this iteration, without duplicates.
    marked: Vec<(SessionSlot, u32)>,
    /// Reused from session to session.
    buffer: Vec<Outbound>,
    /// Messages rejected in this iteration without a proposal, and why.
    turned_down: Vec<(Millis, ProposalId, &'static str)>,
    disk: disk_pressure::DiskAdmission,
    events: Events,
}

/// An engine's access to the Raft log.
#[derive(Debug)]
pub(super) struct DurablePart {
    /// Present only if the engine has a replicated state.
    state: Option<Box<Durable>>,
    pub(super) backlog: LogBacklog,
    pub(super) devices: super::devices::DeviceReporter,
}

impl DurablePart {
    pub(super) fn new(uncommitted_bytes_max: u64) -> Self {
        Self {
            state: None,
            backlog: LogBacklog::new(uncommitted_bytes_max),
            devices: Default::default(),
        }
    }

    /// Returns the state if client sessions are replicated.
    pub(super) fn get(&self) -> Option<&Durable> {
        self.proposer().filter(|durable| durable.keeps_sessions)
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
        self.proposer().map(|durable| &durable.store)
    }

    /// The date at the cluster time `now`.
    #[inline]
    pub(super) fn date(&self, now: Millis) -> Millis {
        self.store().map_or(now, |store| store.time().date(now))
    }

    /// Returns the state, even if only feeds are replicated.
    fn proposer(&self) -> Option<&Durable> {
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
    pub(super) fn is_settled(&self) -> bool {
        let is_proposed = self.open.is_none() && self.sealed.is_empty();
        is_proposed && self.proposed.is_empty() && self.lost.is_empty()
    }
}

impl Engine {
    /// Stores persistent sessions in the replicated state. `store` is this node's replica.
    #[must_use]
    pub fn with_durable_sessions(mut self, store: Arc<ReplicatedState>) -> Self {
        self.durable.state = Some(Box::new(Durable {
            store,
            keeps_sessions: true,
            leaves_wills: false,
            feeding: feeds::FeedProposals::default(),
            worker: self.config.worker,
            open: None,
            has_retained: false,
            sealed: Vec::new(),
            deferred: None,
            proposed: HashMap::new(),
            lost: retry::Retries::default(),
            unseen: None,
            marked: Vec::new(),
            buffer: Vec::new(),
            turned_down: Vec::new(),
            disk: disk_pressure::DiskAdmission::new(self.config.budgets.uncommitted.open()),
            events: Events::default(),
        }));
        self
    }

    /// Passes this iteration's batches to the driver.
    pub(super) fn propose_batches(&mut self) {
        if self.durable.proposer().is_none() {
            return;
        }
        self.proposals().flush_marked();
        self.settle_turned_down();
        self.proposals().hand_over_batches();
    }
}

impl Proposals<'_> {
    /// Flushes batches that contain retained messages, so that the next retained change, which is
    /// proposed separately, is ordered after them.
    pub(super) fn propose_retained_batches(&mut self) {
        if self.durable.proposer().is_some_and(|durable| durable.has_retained) {
            self.hand_over_batches();
        }
    }

    pub(super) fn hand_over_batches(&mut self) {
        let Some(durable) = &mut self.durable.state else { return };
        let has_retained = std::mem::take(&mut durable.has_retained);
        durable.sealed.extend(durable.open.take());
        for Batch { operations, waits, mut reach, end } in durable.sealed.drain(..) {
            let proposal = self.proposal_ids.next();
            durable.proposed.insert(proposal, waits);
            self.durable.backlog.proposed(proposal, end);
            if has_retained {
                reach = reach.max(CommitLevel::Retained);
            }
            self.effects.push(Effect::ProposeSessions { proposal, operations, reach });
        }
    }
}

impl DurablePart {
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
        if let Some(durable) = self.get_mut().filter(|it| !it.leaves_wills) {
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
        reach: CommitLevel,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(durable) = &mut self.state else { return };
        if let Some(deferred) = &mut durable.deferred {
            let mut encoded = Vec::new();
            encode(&mut encoded);
            return deferred.push((encoded, wait, reach));
        }
        // A different `CommitLevel` starts a new batch, so that no client waits longer than needed.
        // Unawaited operations join any batch.
        let is_apart =
            |batch: &Batch| batch.reach != reach && batch.reach.min(reach) != CommitLevel::Later;
        let is_full = |batch: &Batch| is_apart(batch) || batch.operations.len() >= BATCH_BYTES;
        if durable.open.as_ref().is_some_and(is_full) {
            durable.sealed.extend(durable.open.take());
        }
        let batch = durable.open.get_or_insert_with(|| Batch {
            operations: Vec::new(),
            waits: Vec::new(),
            reach,
            end: 0,
        });
        batch.reach = batch.reach.max(reach);
        let start = batch.operations.len();
        encode(&mut batch.operations);
        let end = self.backlog.add(batch.operations.len() - start);
        if start == 0 || batch.operations.len() <= BATCH_BYTES {
            batch.waits.push(wait);
            batch.end = end;
            return;
        }
        let operations = batch.operations.split_off(start);
        durable.sealed.extend(durable.open.take());
        durable.open = Some(Batch { operations, waits: vec![wait], reach, end });
    }

    /// Refreshes the route's cached durable subscribers, if they would store this message.
    pub(super) fn refresh_durable(&self, route: &mut Route, qos: QoS) {
        let Some(durable) = self.get() else { return };
        if qos == QoS::AtMostOnce {
            return;
        }
        let version = durable.store.sessions().version();
        if route.durable_version != Some(version) {
            route.durable_version = Some(version);
            durable.store.sessions().route(&route.topic, &mut route.durable);
        }
    }
}
