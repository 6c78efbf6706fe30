//! Attaches a session to a connection once its client ID is claimed, and sends CONNACK.
//!
//! Spec: MQTT 5.0 sections 3.2 and 4.1.

use broker_admin_api::ClientEventKind;
use broker_policy::realm::may_resume;

use super::close::WillAction;
use super::events::Attempt;
use super::{Claim, ClaimOutcome, Engine};
use crate::codec::ReasonCode;
use crate::connection::{Identity, PendingConnect, Stage, slot_of};
use crate::engine::Effect;
use crate::engine::reason::Fault;
use crate::engine::subscribe::Waiting;
use crate::session::{
    DurableView, InFlight, InboundQoS2, LazyBox, Queue, Session, SessionSlot, SessionState,
    Sessions, Since, Subscription,
};
use crate::types::{ClientId, ConnectionId, Millis};

impl Engine {
    /// The limit on claimed client IDs that applies to this client: `limits.clients_max` minus the
    /// offline durable sessions. `None` if no limit applies.
    #[must_use]
    pub fn claims_max(&self, client_id: &ClientId) -> Option<u32> {
        let max = self.config.clients_max;
        (max > 0 && !self.durable.has_durable_session(client_id))
            .then(|| max.saturating_sub(self.durable.offline_sessions()))
    }

    /// Completes [`Effect::Claim`]. If the connection has closed, the session is kept offline.
    pub fn on_claim(&mut self, now: Millis, connection: ConnectionId, outcome: ClaimOutcome) {
        if let Some(client_id) = self.orphaned_claims.remove(&connection) {
            if let ClaimOutcome::Granted { claim, session } = outcome {
                self.store_offline_session(now, client_id, claim, session);
            }
            return;
        }
        let Some(state) = self.connections.get_mut(connection) else { return };
        if !matches!(state.stage, Stage::Claiming(_)) {
            return;
        }
        match outcome {
            ClaimOutcome::Granted { claim, session } => {
                let stage = std::mem::replace(&mut state.stage, Stage::AwaitConnect);
                let Stage::Claiming(pending) = stage else { return };
                self.attach_session(now, connection, pending, claim, session);
            }
            ClaimOutcome::Superseded => {
                self.fail_claim(now, connection, ReasonCode::ServerBusy);
            }
            ClaimOutcome::LimitReached => {
                self.fail_claim(now, connection, ReasonCode::QuotaExceeded);
            }
            ClaimOutcome::Unavailable => {
                self.fail_claim(now, connection, Fault::Unavailable);
            }
        }
    }

    fn fail_claim(&mut self, now: Millis, connection: ConnectionId, fault: impl Into<Fault>) {
        let fault = fault.into();
        self.deliveries().log_rejection(connection, None, None, &fault);
        self.events().emit_connack(now, connection, Attempt::InStage, fault.reason_code());
        // The claim is no longer pending.
        self.connections.set_stage(connection, Stage::AwaitConnect);
        self.reject_connect(now, connection, fault);
    }

    /// Keeps a session offline here if its client disconnected during the handover.
    fn store_offline_session(
        &mut self,
        now: Millis,
        client_id: ClientId,
        claim: Claim,
        session: Option<Box<SessionState>>,
    ) {
        let is_kept = |state: &SessionState| {
            let is_admitted = self.policy.admits(state.username.as_deref(), client_id.as_str());
            state.expiry_seconds > 0 && is_admitted.is_ok()
        };
        let Some(state) = session.filter(|state| is_kept(state)) else {
            self.effects.push(Effect::Release { client_id, claim });
            return;
        };
        self.take_over_session(now, &client_id, true);
        let identity = Identity::unproved(state.username.clone());
        let slot = self.insert_session(client_id, claim, identity, Some(state), None);
        if let Some(session) = self.sessions.get_mut(slot) {
            let seconds = session.expiry_seconds;
            session.expires_at =
                if seconds == u32::MAX { Millis::NEVER } else { now.plus_seconds(seconds) };
        }
        self.begin_remainder_fetch(now, slot, claim);
        self.check_offline_session(now, slot);
    }

    fn attach_session(
        &mut self,
        now: Millis,
        id: ConnectionId,
        mut pending: Box<PendingConnect>,
        claim: Claim,
        state: Option<Box<SessionState>>,
    ) {
        let Some(identity) = pending.identity.clone() else { return };
        let allowed = pending.recheck_login(&self.policy);
        let is_durable = self.proposals().is_durable(&pending);
        if let Err(reason_code) =
            allowed.and_then(|()| self.proposals().charge_connect(id, &mut pending, is_durable))
        {
            self.events().emit_connack(now, id, Attempt::Pending(&pending), reason_code);
            self.store_offline_session(now, pending.client_id, claim, state);
            self.reject_user(now, id, identity.username, reason_code);
            return;
        }
        if is_durable {
            self.take_over_session(now, &pending.client_id, pending.clean_start);
            self.propose_attach(id, pending, claim);
            return;
        }
        if self.durable.has_durable_session(&pending.client_id) {
            // A non-durable session implies Clean Start here, so the old session is discarded.
            self.take_over_session(now, &pending.client_id, true);
            self.proposals().propose_discard(id, pending, claim);
            return;
        }
        self.begin_transient_session(now, id, pending, claim, state);
    }

    /// Starts a session that expires when its connection closes.
    pub(super) fn begin_transient_session(
        &mut self,
        now: Millis,
        id: ConnectionId,
        mut pending: Box<PendingConnect>,
        claim: Claim,
        state: Option<Box<SessionState>>,
    ) {
        let Some(identity) = pending.identity.clone() else { return };
        // The driver has already done the takeover. Pick up any state that remains.
        let left = self.take_over_session(now, &pending.client_id, pending.clean_start);
        let is_moved = state.is_some();
        let state = state.or(left).filter(|state| {
            // A different user must not inherit the previous user's queued messages.
            let resumes = !pending.clean_start
                && may_resume(state.username.as_deref(), identity.username.as_deref());
            self.counters.dropped.session_ended +=
                if resumes { 0 } else { state.queue.len() as u64 };
            resumes
        });
        pending.session_present = state.is_some();
        let client_id = pending.client_id.clone();
        let slot = self.insert_session(client_id, claim, identity, state, None);
        match (is_moved, pending.session_present) {
            (true, true) => self.begin_remainder_fetch(now, slot, claim),
            // The session belonged to another user. A stub on another engine times out.
            (true, false) if let Some(stub) = self.handovers.stub(&self.sessions, claim) => {
                self.expire_handover_stub(now, stub, claim);
            }
            _ => {}
        }
        self.bind_session(now, id, slot, pending);
    }

    /// Binds the session to the connection. CONNACK waits until its filters have propagated.
    pub(super) fn bind_session(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        mut pending: Box<PendingConnect>,
    ) {
        let expiry_seconds =
            pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds);
        if let Some(session) = self.sessions.get_mut(slot) {
            session.connection = Some(slot_of(id));
            session.connected_at = Since::at(now);
            session.expiry_seconds = expiry_seconds;
            session.will = pending.will.take();
            if let Some(in_flight) = session.in_flight.allocated_mut() {
                in_flight.rewind();
            }
        }
        if let Some(connection) = self.connections.get_mut(id) {
            connection.session = Some(slot);
            self.counters.clients_connected += 1;
        }
        self.rate_limits().set_rate_limit(slot);
        self.rate_limits().inherit_quota(now, id, &pending.client_id);
        self.registry().set_member_connected(slot, true);
        if self.sessions.get(slot).is_some_and(|session| session.durable.is_some()) {
            self.begin_auto_subscriptions(slot, pending.session_present);
        } else {
            pending.awaits_will = self.proposals().propose_will(id, slot);
            self.auto_subscribe(now, slot);
        }
        self.durable.watch_presence(self.sessions.filters_of(slot));
        let awaits_will = pending.awaits_will;
        self.connections.set_stage(id, Stage::Settling(pending));
        if !awaits_will {
            self.await_filter_propagation(now, id, slot);
        }
    }

    /// Defers CONNACK until all workers and brokers know the session's filters.
    pub(super) fn await_filter_propagation(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
    ) {
        let seq = self.router.interest_seq_of(self.sessions.filters_of(slot));
        if seq > self.router.confirmed_seq() {
            self.waiting.defer_until_confirmed(seq, Waiting::ConnAck { connection: id });
        } else {
            self.finish_connect(now, id);
        }
    }

    /// Adds a session to the session table, the router and the counters.
    pub(super) fn insert_session(
        &mut self,
        client_id: ClientId,
        claim: Claim,
        identity: Identity,
        state: Option<Box<SessionState>>,
        durable: Option<Box<DurableView>>,
    ) -> SessionSlot {
        let authorizer =
            self.policy.authorizer_of(identity.username.clone(), client_id.to_shared());
        let mut session = Session {
            client_id,
            serial: self.sessions.next_serial(),
            claim,
            identity,
            authorizer,
            // Its previous engine may have enforced a different policy.
            needs_recheck: state.is_some(),
            has_unchecked_filters: false,
            connection: None,
            connected_at: Since::UNKNOWN,
            drops: LazyBox::default(),
            expiry_seconds: 0,
            expires_at: Millis::NEVER,
            subscriptions: Default::default(),
            dormant: LazyBox::default(),
            orphan: None,
            in_flight: LazyBox::default(),
            in_flight_counted: 0,
            queue: LazyBox::default(),
            inbound_qos2: LazyBox::default(),
            retained_cursors: LazyBox::default(),
            is_searching: false,
            denied: None,
            will: None,
            will_at: Millis::NEVER,
            timer_at: Millis::NEVER,
            durable,
            handover: None,
            new_subscriptions: None,
            team: None,
        };
        let mut subscriptions = Vec::new();
        if let Some(state) = state {
            session.expiry_seconds = state.expiry_seconds;
            session.in_flight = InFlight::from_state(state.in_flight, state.next_packet_id).into();
            session.inbound_qos2 = InboundQoS2::from_state(state.inbound_qos2).into();
            session.queue = Queue::from_state(state.queue).into();
            subscriptions = state.subscriptions;
        }
        self.counters.queued_messages += session.queue.len() as u64;
        self.counters.queued_bytes += session.queue.bytes() as u64;
        let slot = self.sessions.insert(session);
        self.sessions.charge_all(slot);
        self.deliveries().count_in_flight(slot);
        self.counters.sessions = self.sessions.len() as u64;
        self.streams().restore_readers(slot, &mut subscriptions);
        for state in subscriptions {
            let subscription =
                Subscription { filter: state.filter, options: state.options, id: state.id };
            if self.sessions.may_subscribe(slot, &subscription.filter, subscription.options.qos) {
                self.registry().add_subscription(slot, subscription);
            } else {
                self.registry().add_dormant(slot, subscription);
            }
        }
        self.durable.watch_presence(self.sessions.filters_of(slot));
        slot
    }

    /// Sends CONNACK and then the queued messages, once the session's filters have propagated.
    pub(super) fn finish_connect(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id) else { return };
        let session = connection.session;
        if !matches!(&connection.stage, Stage::Settling(pending) if !pending.awaits_will && !pending.awaits_hooks)
            || session.is_some_and(|session| self.sessions.awaits_remainder(session))
            || self.validation().publish_hook_messages(id)
        {
            return;
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let stage = std::mem::replace(&mut connection.stage, Stage::Open);
        let (Stage::Settling(pending), Some(session)) = (stage, connection.session) else { return };
        let keep_alive =
            self.config.granted_keep_alive(&pending, self.connections.version(slot_of(id)));
        if let Some(connection) = self.connections.get_mut(id) {
            connection.keep_alive_millis = u32::from(keep_alive) * 1500;
            (connection.last_received, connection.connected_at) = (now, now);
        }
        if !self.deliveries().send_connack(id, session, &pending, keep_alive) {
            self.events().emit_connack(
                now,
                id,
                Attempt::Pending(&pending),
                ReasonCode::PacketTooLarge,
            );
            self.counters.connects_refused += 1;
            let reason = "the client's maximum packet size is too small for CONNACK";
            self.events().add_to_timeline(now, id, ClientEventKind::Refused, reason);
            // No packet may precede CONNACK [MQTT-3.2.0-1], and a rejected client has no will.
            return self.close_silently(now, id, WillAction::Dropped);
        }
        self.counters.connects_accepted += 1;
        self.sequencing().order_after_earlier_will(id, pending.client_id.as_str());
        self.events().add_to_timeline(now, id, ClientEventKind::Connected, "");
        if let Some(notice) = self.events().emit_connected(now, id, &pending, keep_alive) {
            self.announce_client(now, notice);
        }
        if keep_alive > 0 {
            self.arm_connection_timer(id, now.plus(u64::from(keep_alive) * 1500));
        }
        if self.counters.shared_subscriptions > 0 {
            self.registry().update_member_window(session, false);
        }
        self.send_pending(now, session);
        self.try_resume(now, id);
    }
}

impl Sessions {
    pub(super) fn filters_of(&self, slot: SessionSlot) -> impl Iterator<Item = &str> {
        let session = self.get(slot).into_iter();
        session.flat_map(|session| session.subscriptions.iter().map(|sub| &*sub.filter))
    }
}
