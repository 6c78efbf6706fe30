//! Orders a closed connection before the client's next one.
//!
//! The engine keeps the client ID claim until the connection's messages, will and events have
//! reached every broker, and its rate limit has refilled. A reconnect to any broker therefore needs
//! a takeover, which waits for the same.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::barrier::AfterBarrier;
use crate::connection::PendingAcks;
use crate::engine::close::WillAction;
use crate::engine::durable::Completion;
use crate::engine::split_borrows::Sequencing;
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::engine::{CommitLevel, Effect, Engine};
use crate::session::{SessionSlot, SessionState};
use crate::state::Operation;
use crate::topic::is_shared;
use crate::types::{Claim, ClientId, ConnectionId, Millis, PacketId, ProposalId};

/// How long a takeover waits for the old connection's paused input to be handled.
const INPUT_MILLIS_MAX: u64 = 500;
/// The interval between checks of that input.
const POLL_MILLIS: u64 = 5;
/// How far the replica of a healthy broker can lag.
const LAG_MILLIS_MAX: u64 = 1_000;
/// How long a takeover waits in total. The requesting broker waits three seconds.
const TAKEOVER_MILLIS_MAX: u64 = 2_500;

/// Bounded by the connections that have closed in the last seconds.
#[derive(Default)]
pub(in crate::engine) struct Departures {
    clients: BTreeMap<ClientId, Departure>,
    timers: BTreeSet<(Millis, ClientId)>,
    /// Connections whose disconnect hook is running.
    hooks: BTreeMap<ConnectionId, ClientId>,
    /// Uncommitted QoS 2 messages of offline in-memory sessions, with slot and serial number.
    qos2: BTreeMap<ProposalId, (SessionSlot, u32, PacketId)>,
}

#[derive(Default)]
struct Departure {
    /// Barriers and hooks that have not completed.
    holds: u32,
    /// When the rate limit has refilled.
    until: Millis,
    /// The claims to release afterwards.
    claims: Vec<Claim>,
    takeovers: VecDeque<Takeover>,
}

struct Takeover {
    claim: Claim,
    clean_start: bool,
    since: Millis,
    is_handed_over: bool,
    session: Option<Box<SessionState>>,
    respond: Box<dyn FnOnce(Option<Box<SessionState>>) + Send>,
}

impl Departures {
    pub(in crate::engine) fn next_timeout(&self) -> Option<Millis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Delays the client's next connection until [`Engine::end_reconnect_delay`].
    pub(in crate::engine) fn delay_reconnect(&mut self, client_id: &ClientId) {
        self.clients.entry(client_id.clone()).or_default().holds += 1;
    }

    /// Delays the client's next connection until a disconnect hook has returned.
    pub(in crate::engine) fn begin_hook(&mut self, id: ConnectionId, client_id: &ClientId) {
        self.delay_reconnect(client_id);
        self.hooks.insert(id, client_id.clone());
    }

    pub(in crate::engine) fn end_hook(&mut self, id: ConnectionId) -> Option<ClientId> {
        self.hooks.remove(&id)
    }

    pub(in crate::engine) fn has_hooks(&self) -> bool {
        !self.hooks.is_empty()
    }
}

impl Engine {
    /// Detaches a closed connection's session, so that its messages, its will and its disconnect
    /// event are seen in that order.
    pub(in crate::engine) fn detach_in_order(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        will: WillAction,
    ) {
        let (Some(connection), Some(session)) =
            (self.connections.get_mut(id), self.sessions.get(slot))
        else {
            return;
        };
        let (order, client_id) = (&mut self.order, session.client_id.clone());
        let until = connection.rate_limit.as_ref().map_or(now, |it| it.refilled_at());
        let has_debt = until.since(now) > TAKEOVER_MILLIS_MAX && self.durable.store().is_some();
        if has_debt {
            let debt = Operation::QuotaDebt { client_id: client_id.as_str(), until };
            self.durable.push_operation(&debt, Completion::Nothing, CommitLevel::Committed);
        } else if until > now {
            let until = until.min(now.plus(TAKEOVER_MILLIS_MAX));
            order.departures.clients.entry(client_id.clone()).or_default().until = until;
            order.departures.timers.insert((until, client_id.clone()));
        }
        let (forwarded, proposed) =
            connection.flow.take().map_or((0, 0), |it| (it.forwarded, it.proposed));
        let has_will =
            session.will.is_some() || session.durable.as_ref().is_some_and(|it| it.has_will);
        let is_will_due = has_will && will == WillAction::Published;
        let is_in_transit = forwarded.max(proposed) > order.outbound.passed;
        // A broker that does not know the session yet would not discard it for a Clean Start.
        let is_recent = order.is_clustered && now.since(connection.connected_at) < LAG_MILLIS_MAX;
        // A takeover would make the operations stale that return a member's messages to its group.
        let is_member = || session.subscriptions.iter().any(|it| is_shared(&it.filter));
        let needs_barrier = is_in_transit
            || has_debt
            || is_will_due
            || has_will && order.is_clustered
            || session.durable.is_some()
                && (session.expiry_seconds == 0 || is_recent || is_member())
            || self.durable.wants_client_events();
        if !needs_barrier || client_id.is_http() || self.durable.store().is_none() {
            return self.detach(now, slot, will);
        }
        order.departures.delay_reconnect(&client_id);
        if is_will_due && forwarded > order.outbound.passed {
            self.durable.defer_operations();
        }
        self.detach(now, slot, will);
        self.feeds().propose_events();
        self.order.outbound.request(match self.durable.take_deferred() {
            Some(operations) => AfterBarrier::Propose(client_id, operations),
            None => AfterBarrier::Depart(client_id),
        });
    }

    /// Ends a hold once the messages that a hook has just published have reached every broker.
    pub(in crate::engine) fn end_hook_delay(&mut self, now: Millis, client_id: ClientId) {
        match self.durable.store() {
            Some(_) => self.order.outbound.request(AfterBarrier::Depart(client_id)),
            None => self.end_reconnect_delay(now, &client_id),
        }
    }

    pub(super) fn end_reconnect_delay(&mut self, now: Millis, client_id: &ClientId) {
        if let Some(departure) = self.order.departures.clients.get_mut(client_id) {
            departure.holds -= 1;
            self.advance_departure(now, client_id);
        }
    }

    /// Like [`Self::hand_over_session`], in order with the old connection's packets. Calls `respond` with
    /// the session, now or within 2.5 seconds.
    pub fn begin_takeover(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        claim: Claim,
        clean_start: bool,
        respond: impl FnOnce(Option<Box<SessionState>>) + Send + 'static,
    ) {
        let respond = Box::new(respond);
        let takeover = Takeover {
            claim,
            clean_start,
            since: now,
            is_handed_over: false,
            session: None,
            respond,
        };
        self.order
            .departures
            .clients
            .entry(client_id.clone())
            .or_default()
            .takeovers
            .push_back(takeover);
        self.advance_departure(now, client_id);
    }

    pub(in crate::engine) fn run_departure_timers(&mut self, now: Millis) {
        for _ in 0..TIMERS_PER_CALL_MAX {
            let departures = &mut self.order.departures;
            let due = departures.next_timeout().filter(|at| *at <= now);
            let Some((_, client_id)) = due.and_then(|_| departures.timers.pop_first()) else {
                return;
            };
            self.advance_departure(now, &client_id);
        }
    }

    fn advance_departure(&mut self, now: Millis, client_id: &ClientId) -> Option<()> {
        while let Some(mut takeover) =
            self.order.departures.clients.get_mut(client_id)?.takeovers.pop_front()
        {
            if let Some(at) = self.advance_takeover(now, client_id, &mut takeover) {
                self.order.departures.timers.insert((at, client_id.clone()));
                self.order.departures.clients.get_mut(client_id)?.takeovers.push_front(takeover);
                return None;
            }
            (takeover.respond)(takeover.session);
        }
        if !self.sequencing().is_departing(now, client_id) {
            let claims = self.order.departures.clients.remove(client_id)?.claims;
            claims
                .into_iter()
                .for_each(|claim| self.sequencing().release_claim(client_id.clone(), claim));
        }
        Some(())
    }

    /// Returns when to continue, unless the takeover is complete.
    fn advance_takeover(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        takeover: &mut Takeover,
    ) -> Option<Millis> {
        if !takeover.is_handed_over {
            let slot = self.sessions.slot_of(client_id.as_str());
            let session = slot.and_then(|it| self.sessions.get(it));
            if now > takeover.since && session.is_some_and(|it| it.claim > takeover.claim) {
                return None;
            }
            let id = session.and_then(|it| self.connections.of_session(it)).map(|it| it.id);
            if now < takeover.since.plus(INPUT_MILLIS_MAX)
                && (id.is_some_and(|id| self.has_paused_input(id))
                    || slot.is_some_and(|it| self.sequencing().awaits_qos2_commit(it)))
            {
                return Some(now.plus(POLL_MILLIS));
            }
            takeover.session =
                self.hand_over_session(now, client_id, takeover.claim, takeover.clean_start);
            takeover.is_handed_over = true;
        }
        let deadline = takeover.since.plus(TAKEOVER_MILLIS_MAX);
        (now < deadline && self.sequencing().is_departing(now, client_id)).then_some(deadline)
    }
}

impl Sequencing<'_> {
    /// Releases the claim of a session that has left this engine, after its departure.
    pub(in crate::engine) fn release_claim(&mut self, client_id: ClientId, claim: Claim) {
        match self.order.departures.clients.get_mut(&client_id) {
            Some(departure) => departure.claims.push(claim),
            None => self.effects.push(Effect::Release { client_id, claim }),
        }
    }

    fn is_departing(&self, now: Millis, client_id: &ClientId) -> bool {
        self.order
            .departures
            .clients
            .get(client_id)
            .is_some_and(|it| it.holds > 0 || it.until > now)
    }

    /// Whether an in-memory session may not know yet which of its QoS 2 messages are stored.
    fn awaits_qos2_commit(&self, slot: SessionSlot) -> bool {
        let Some(session) = self.sessions.get(slot) else { return false };
        let Departures { clients, qos2, .. } = &self.order.departures;
        session.is_persistent()
            && session.durable.is_none()
            && match self.connections.of_session(session) {
                Some(it) => it.pending_acks.iter().any(|it| it.unstored_qos2().next().is_some()),
                None => {
                    !qos2.is_empty()
                        && clients.get(&session.client_id).is_some_and(|it| it.holds > 0)
                }
            }
    }
}

impl Sequencing<'_> {
    /// Drops a closed connection's acknowledgements. Until a QoS 2 message is stored, an in-memory
    /// session must not treat its retransmission as a duplicate.
    pub(in crate::engine) fn drop_acks(&mut self, slot: SessionSlot, acks: &PendingAcks) {
        let session = self.sessions.get_mut(slot);
        let Some(session) = session.filter(|it| it.is_persistent() && it.durable.is_none()) else {
            return;
        };
        for ack in acks.unstored_qos2() {
            session.inbound_qos2.remove(ack.packet_id);
            if let Some(proposal) = ack.proposal.filter(|it| self.proposals.contains_key(it)) {
                self.order.departures.qos2.insert(proposal, (slot, session.serial, ack.packet_id));
            }
        }
    }

    #[inline]
    pub(in crate::engine) fn resolve_closed_qos2(&mut self, proposal: ProposalId, is_stored: bool) {
        if !self.order.departures.qos2.is_empty()
            && let Some((slot, serial, packet_id)) = self.order.departures.qos2.remove(&proposal)
            && let Some(session) = self.sessions.get_mut(slot)
            && is_stored
            && session.serial == serial
            && session.connection.is_none()
        {
            session.inbound_qos2.insert(packet_id);
        }
    }
}
