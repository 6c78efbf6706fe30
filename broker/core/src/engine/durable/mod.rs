//! Durable sessions on this engine: what it proposes for them, and what it sends of them.
//!
//! The replicated state has the session; the engine has its connection. What a pass leads to is
//! gathered into batches of operations, each proposed as one command; answers wait for what became
//! of it. Files: `attach` and `subscribe` for what begins, `inbound` for messages from clients,
//! `outbound` for messages to them, `lost` for what is proposed again, `feeds` for rules and bridges,
//! `wills` for the wills of sessions in memory.

mod attach;
mod feeds;
mod for_state;
mod inbound;
mod keyed;
mod lost;
mod outbound;
mod ready;
mod settle;
mod subscribe;
mod wills;

use std::collections::HashMap;
use std::sync::Arc;

pub(super) use for_state::ForState;
pub(super) use inbound::{Proposed, Published};
pub(super) use keyed::Keyed;
pub(super) use lost::is_lost;
pub(super) use settle::{Verdict, Wait};
pub(super) use wills::WillEnd;

use super::{DropReason, Effect, Engine, ProposalId};
use crate::engine::events::Events;
use crate::engine::parts::Proposals;
use crate::router::Route;
use crate::session::SessionSlot;
use crate::state::{Operation, Outbound, ReplicatedState};
use crate::types::{Millis, QoS};

/// Bytes of operations that are proposed together; a longer one is proposed alone.
const BATCH_BYTES: usize = 256 * 1024;

/// How far a batch must have come before its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// It is committed, with whatever else comes soon: nobody waits for it.
    Later,
    /// It is committed.
    Committed,
    /// This node has applied it: the engine reads what it made.
    AppliedHere,
    /// Every node that can be reached has applied it: whoever publishes knows of it.
    AppliedEverywhere,
}

/// Operations that are proposed together, with what waits for each.
#[derive(Debug)]
struct Batch {
    operations: Vec<u8>,
    waits: Vec<Wait>,
    reach: Reach,
}

/// An engine's part in durable sessions.
#[derive(Debug)]
pub(super) struct Durable {
    store: Arc<ReplicatedState>,
    /// False where the state keeps only feeds, and the clients' sessions stay in memory.
    keeps_sessions: bool,
    /// See [`Engine::leave_wills`].
    leaves_wills: bool,
    feeding: feeds::Feeding,
    /// The worker's number, as the state knows it.
    worker: u8,
    open: Option<Batch>,
    /// Whether one that is not yet proposed has a retained message.
    has_retained: bool,
    /// Batches that are complete and not yet proposed, in order.
    sealed: Vec<Batch>,
    /// What waits for batches that are proposed.
    proposed: HashMap<ProposalId, Vec<Wait>>,
    /// What is to be proposed again.
    lost: lost::Lost,
    unseen: Option<ready::Unseen>,
    /// Sessions with acknowledgements of this pass, each once.
    marked: Vec<(SessionSlot, u32)>,
    /// Reused from session to session.
    buffer: Vec<Outbound>,
    /// Messages of this pass that would have to be kept, and the disk is nearly full.
    turned_down: Vec<(Millis, ProposalId)>,
    events: Events,
}

/// An engine's part in durable sessions, where the replicated state keeps any.
#[derive(Debug, Default)]
pub(super) struct DurablePart(Option<Box<Durable>>);

impl DurablePart {
    /// The part, if the state keeps the clients' sessions.
    pub(super) fn get(&self) -> Option<&Durable> {
        self.proposer().filter(|durable| durable.keeps_sessions)
    }

    /// Has the state list the deliveries that it drops, or no longer.
    pub(super) fn set_traced(&self, is_traced: bool) {
        if let Some(durable) = self.get() {
            durable.store.set_traced(is_traced);
        }
    }

    /// The store, if it keeps the clients' sessions.
    pub(super) fn session_store(&self) -> Option<&ReplicatedState> {
        self.get().map(|durable| &*durable.store)
    }

    /// The store, wherever the sessions live.
    pub(super) fn store(&self) -> Option<&Arc<ReplicatedState>> {
        self.proposer().map(|durable| &durable.store)
    }

    /// The part, even if it serves only feeds.
    fn proposer(&self) -> Option<&Durable> {
        self.0.as_deref()
    }

    pub(super) fn events(&mut self) -> Option<&mut Events> {
        self.0.as_deref_mut().map(|durable| &mut durable.events)
    }

    fn get_mut(&mut self) -> Option<&mut Durable> {
        self.0.as_deref_mut()
    }
}

#[cfg(test)]
impl Durable {
    /// Whether nothing is left to be proposed or answered.
    pub(super) fn is_settled(&self) -> bool {
        let is_proposed = self.open.is_none() && self.sealed.is_empty();
        is_proposed && self.proposed.is_empty() && self.lost.is_empty()
    }
}

impl Engine {
    /// Has sessions that outlive their connections kept by the replicated state, of which `store`
    /// is this node's copy.
    #[must_use]
    pub fn with_durable_sessions(mut self, store: Arc<ReplicatedState>) -> Self {
        self.durable = DurablePart(Some(Box::new(Durable {
            store,
            keeps_sessions: true,
            leaves_wills: false,
            feeding: feeds::Feeding::default(),
            worker: self.config.worker,
            open: None,
            has_retained: false,
            sealed: Vec::new(),
            proposed: HashMap::new(),
            lost: lost::Lost::default(),
            unseen: None,
            marked: Vec::new(),
            buffer: Vec::new(),
            turned_down: Vec::new(),
            events: Events::default(),
        })));
        self
    }

    /// Hands the pass's batches to the driver.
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
    /// Hands retained messages of the pass to the driver: what is retained next goes another way,
    /// and is to come behind them.
    pub(super) fn propose_retained_batches(&mut self) {
        if self.durable.proposer().is_some_and(|durable| durable.has_retained) {
            self.hand_over_batches();
        }
    }

    pub(super) fn hand_over_batches(&mut self) {
        let Some(durable) = self.durable.get_mut() else { return };
        durable.has_retained = false;
        durable.sealed.extend(durable.open.take());
        for batch in durable.sealed.drain(..) {
            let proposal = self.proposal_ids.next();
            durable.proposed.insert(proposal, batch.waits);
            let Batch { operations, reach, .. } = batch;
            self.effects.push(Effect::ProposeSessions { proposal, operations, reach });
        }
    }

    /// Whether nothing is to be kept that can be turned down: the disk is nearly full. Then gives a
    /// proposal that is refused at the end of the pass.
    pub(super) fn turn_down(&mut self, now: Millis) -> Option<ProposalId> {
        let is_in_use = self.durable.get().is_some() || self.durable.has_feeds();
        let durable = self.durable.get_mut().filter(|d| is_in_use && d.store.is_disk_low())?;
        let proposal = self.proposal_ids.next();
        durable.turned_down.push((now, proposal));
        self.counters.dropped.count(DropReason::DiskFull);
        Some(proposal)
    }
}

impl DurablePart {
    /// Adds an operation to the pass's batches.
    pub(super) fn push_operation(&mut self, operation: &Operation<'_>, wait: Wait, reach: Reach) {
        let Some(durable) = self.get_mut() else { return };
        // Another reach is another batch, so that nobody waits for more than is needed. What nobody
        // waits for goes with any.
        let is_apart =
            |batch: &Batch| batch.reach != reach && batch.reach.min(reach) != Reach::Later;
        let is_full = |batch: &Batch| is_apart(batch) || batch.operations.len() >= BATCH_BYTES;
        if durable.open.as_ref().is_some_and(is_full) {
            durable.sealed.extend(durable.open.take());
        }
        let batch = durable.open.get_or_insert_with(|| Batch {
            operations: Vec::new(),
            waits: Vec::new(),
            reach,
        });
        batch.reach = batch.reach.max(reach);
        let start = batch.operations.len();
        let is_encoded = operation.encode(&mut batch.operations);
        debug_assert!(is_encoded, "every operation has an encoding");
        if start == 0 || batch.operations.len() <= BATCH_BYTES {
            batch.waits.push(wait);
            return;
        }
        let operations = batch.operations.split_off(start);
        durable.sealed.extend(durable.open.take());
        durable.open = Some(Batch { operations, waits: vec![wait], reach });
    }

    /// Brings what the route knows of durable sessions up to date, for a message that they keep.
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
