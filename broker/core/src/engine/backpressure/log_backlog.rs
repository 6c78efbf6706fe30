//! Limits an engine's uncommitted bytes, so that the queue ahead of the Raft log stays short.
//!
//! At the limit, publishers wait in a fair queue. The lightest resumes first, and waiting makes a
//! heavy one lighter, so that none starves.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::log_window::LogWindow;
use crate::budget::Load;
use crate::codec::packet::Publish;
use crate::connection::PauseReason;
use crate::engine::Engine;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Backpressure;
use crate::router::RouteChecks;
use crate::types::{ClientId, ConnectionId, Millis, ProposalId, QoS};

/// A connection with at most this many uncommitted bytes may exceed the limit by a quarter.
const LIGHT_BYTES: u64 = 1_024;
/// The accounting overhead of a retained message that is a proposal of its own.
const PROPOSAL_BYTES: usize = 128;

/// A *position* is a running total of proposed bytes.
#[derive(Debug, Default)]
pub(in crate::engine) struct LogBacklog {
    window: LogWindow,
    position: u64,
    /// The total size of the subscribers' PUBRECs, which are proposed only at the end of an iteration.
    pub(in crate::engine) pubrec_bytes: u64,
    committed: u64,
    submitted: u64,
    is_full: bool,
    /// Each outstanding proposal with its end position.
    proposals: VecDeque<(ProposalId, u64)>,
    /// The end position, connection and size of each uncommitted message.
    charges: VecDeque<(u64, ConnectionId, u64)>,
    /// Connections that were blocked since the last commit.
    arrivals: Vec<ConnectionId>,
    /// The other blocked connections, by their virtual finish time.
    waiting: BTreeSet<(u64, ConnectionId)>,
    /// Virtual time: the bytes that each waiting connection was entitled to.
    clock: u64,
    /// By topic hash, the position before the last message that an empty queue admitted out of turn.
    out_of_turn: [Option<u64>; 32],
    /// By subscriber, the position before its last message, and its messages since all were committed.
    /// Kept only near a shared limit.
    pending: BTreeMap<ClientId, (u64, Load)>,
}

impl LogBacklog {
    pub(in crate::engine) fn new(bytes_max: u64) -> Self {
        Self { window: LogWindow::new(bytes_max), ..Self::default() }
    }

    pub(in crate::engine) const fn position(&self) -> u64 {
        self.position
    }

    /// Whether no message on this topic that was admitted out of turn is uncommitted.
    pub(super) fn may_skip_turn(&self, topic_hash: u64) -> bool {
        self.bytes() == 0
            || self.out_of_turn[topic_hash as usize % 32]
                .is_none_or(|before| before < self.committed)
    }

    pub(super) const fn skip_turn(&mut self, topic_hash: u64) {
        self.out_of_turn[topic_hash as usize % 32] = Some(self.position);
    }

    /// At least a subscriber's uncommitted messages.
    pub(super) fn pending(&self, client_id: &ClientId) -> Load {
        let known = self.pending.get(client_id).filter(|_| self.bytes() > 0);
        known.map_or_else(Load::default, |it| it.1)
    }

    /// Adds the next message to [`Self::pending`].
    pub(super) fn add_pending(&mut self, client_ids: Vec<ClientId>, bytes: u64) {
        if self.bytes() == 0 {
            self.pending.clear();
        }
        for client_id in client_ids {
            let known = self.pending.entry(client_id).or_default();
            *known = (self.position, known.1 + Load::one(bytes));
        }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.position - self.committed
    }

    pub(in crate::engine) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Accounts for an operation, and returns its end position.
    pub(in crate::engine) const fn add(&mut self, bytes: usize) -> u64 {
        self.position += bytes as u64;
        self.is_full = self.bytes() > self.window.bytes();
        self.position
    }

    pub(in crate::engine) fn record_proposal(&mut self, proposal: ProposalId, end: u64) {
        self.proposals.push_back((proposal, end));
    }

    /// Records that the driver has taken all proposals, and submits them before it asks for more.
    pub(in crate::engine) const fn mark_submitted(&mut self) {
        self.submitted = self.position;
    }

    /// The position up to which the order in the log is fixed. Without a quorum to wait for, the order of
    /// submission decides.
    pub(in crate::engine) const fn ordered(&self, is_replicated: bool) -> u64 {
        if is_replicated { self.committed } else { self.submitted }
    }

    /// The position that a proposal's outcome completes.
    pub(in crate::engine) fn end_of(&self, proposal: ProposalId) -> u64 {
        let completed = self.proposals.iter().take_while(|it| it.0 <= proposal);
        completed.fold(self.committed, |end, it| end.max(it.1))
    }

    pub(in crate::engine) fn add_retained(&mut self, proposal: ProposalId, bytes: usize) {
        let end = self.add(bytes + PROPOSAL_BYTES);
        self.record_proposal(proposal, end);
    }
}

impl Engine {
    /// Grows with each packet whose response waits for a commit.
    #[must_use]
    pub const fn proposed_bytes(&self) -> u64 {
        self.durable.backlog.position + self.durable.backlog.pubrec_bytes
    }

    /// Releases the bytes up to a completed proposal, and resumes publishers while there is room.
    pub(in crate::engine) fn release_log_capacity(&mut self, now: Millis, proposal: ProposalId) {
        let backlog = &mut self.durable.backlog;
        let before = backlog.committed;
        while let Some((_, end)) = backlog.proposals.pop_front_if(|it| it.0 <= proposal) {
            backlog.committed = backlog.committed.max(end);
        }
        backlog.window.record_commit(now, backlog.committed, backlog.is_full);
        backlog.add(0);
        if !backlog.pending.is_empty() {
            backlog.pending.retain(|_, (before, _)| *before >= backlog.committed);
        }
        for connection in backlog.arrivals.drain(..).filter_map(|id| self.connections.get(id)) {
            let uncommitted = connection.flow.as_ref().map_or(0, |it| it.uncommitted_bytes);
            let finish = backlog.clock + uncommitted + connection.input.len() as u64;
            backlog.waiting.insert((finish, connection.id));
        }
        backlog.clock += (backlog.committed - before).div_ceil(backlog.waiting.len().max(1) as u64);
        while let Some((_, id, bytes)) =
            backlog.charges.pop_front_if(|it| it.0 <= backlog.committed)
        {
            if let Some(flow) = self.connections.get_mut(id).and_then(|it| it.flow.as_mut()) {
                flow.uncommitted_bytes = flow.uncommitted_bytes.saturating_sub(bytes);
            }
        }
        while !self.durable.backlog.is_full
            && let Some((_, id)) = self.durable.backlog.waiting.pop_first()
        {
            self.resume_input(now, id, PauseReason::LogBacklog);
        }
        let backlog = &mut self.durable.backlog;
        if backlog.bytes() > 0 {
            backlog.window.start_latency_probe(now, backlog.position);
        }
    }
}

impl Backpressure<'_> {
    /// Charges a connection for everything that was proposed since `position`.
    pub(in crate::engine) fn charge_log(&mut self, id: ConnectionId, position: u64) {
        let backlog = &mut self.durable.backlog;
        if let Some(flow) = self.connections.flow(id) {
            flow.uncommitted_bytes += backlog.position - position;
            backlog.charges.push_back((backlog.position, id, backlog.position - position));
        }
    }

    /// Blocks a PUBLISH while the backlog is full, unless it is light or needs no proposal.
    #[cold]
    pub(super) fn wait_for_log_capacity(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        let backlog = &self.durable.backlog;
        let is_light = self.uncommitted_bytes(id) + publish.payload.len() as u64 <= LIGHT_BYTES;
        let bytes_max = backlog.window.bytes();
        if is_light && backlog.bytes() - bytes_max < bytes_max / 4
            || !self.may_need_proposal(now, id, publish)
        {
            return Ok(());
        }
        self.durable.backlog.arrivals.push(id);
        self.counters.log_pauses += 1;
        Err(Interrupt::Blocked(PauseReason::LogBacklog))
    }

    fn uncommitted_bytes(&self, id: ConnectionId) -> u64 {
        self.connections
            .get(id)
            .and_then(|it| it.flow.as_ref())
            .map_or(0, |it| it.uncommitted_bytes)
    }

    fn may_need_proposal(&mut self, now: Millis, id: ConnectionId, publish: &Publish<'_>) -> bool {
        let mut route = self.router.take_route(publish.topic, self.sessions);
        self.durable.refresh_subscribers(&mut route, publish.qos);
        let is_stored = self.durable.route_has_feed(&mut route)
            || publish.qos != QoS::AtMostOnce && route.has_durable();
        let may_change =
            !matches!(route.checks, RouteChecks::None) || self.callers.contains_key(&id);
        self.router.put_route(route);
        let session = self.connections.get(id).and_then(|it| self.sessions.get(it.session?));
        is_stored
            || publish.retain
            || may_change && self.uncommitted_bytes(id) > 0
            || publish.qos == QoS::ExactlyOnce && session.is_some_and(|it| it.durable.is_some())
            || self.config.is_delayed(publish.topic)
            || self.durable.fallback_recipients(now, publish.qos).is_some()
    }
}
