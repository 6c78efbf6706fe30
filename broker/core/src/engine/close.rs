//! Closes connections, expires sessions and publishes their wills.

use broker_policy::{Action, Authorizer};

use super::durable::WillEnd;
use super::events::disconnect_reason;
use super::publish::{Publisher, may_publish};
use super::reason::Fault;
use super::{Effect, Engine, Profile};
use crate::codec::packet::{Disconnect, Packet};
use crate::connection::{Stage, Will, WillOwner, slot_of};
use crate::engine::losses::Lost;
use crate::engine::split_borrows::Registry;
use crate::engine::trace::Source;
use crate::loss_reason::LossReason;
use crate::router::Author;
use crate::session::{Session, SessionSlot};
use crate::topic::is_shared;
use crate::types::{ConnectionId, Millis, QoS};

/// Whether the will is published on close. Spec: MQTT 5.0 section 3.1.2.5.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WillAction {
    /// The client disconnected normally, or an administrator disconnected it.
    Dropped,
    /// The connection closed for any other reason.
    Published,
}

/// The [`Source`] kind of a will.
pub(super) const WILL: &str = "a will";

impl Engine {
    /// Reports that the socket was closed by the peer, by an error or after [`Effect::Close`]. This
    /// releases the connection ID.
    pub fn on_connection_closed(&mut self, now: Millis, connection: ConnectionId) {
        let Some(state) = self.connections.get(connection) else { return };
        if !state.is_closing() {
            self.events().record_connection_lost(now, connection);
            self.outputs().tap(move |tap| tap.trace_connection_lost(connection));
            self.report_disconnect(now, connection, || "tcp_closed".to_owned());
            self.begin_closing(now, connection, WillAction::Published);
        }
        self.connections.remove(connection);
        self.callers.remove(&connection);
        self.details.remove(connection);
        self.counters.connections = self.connections.len() as u64;
    }

    /// Closes a connection after a client error, with DISCONNECT if its MQTT version allows. Spec:
    /// MQTT 5.0 section 4.13.
    pub(super) fn fail(&mut self, now: Millis, id: ConnectionId, fault: impl Into<Fault>) {
        self.close(now, id, Some(fault.into()), WillAction::Published);
    }

    /// Closes a connection from the broker's side. Does nothing if it is already closing.
    pub(super) fn close(
        &mut self,
        now: Millis,
        id: ConnectionId,
        fault: Option<Fault>,
        will: WillAction,
    ) {
        let Some(connection) = self.connections.get(id) else { return };
        if connection.is_closing() {
            return;
        }
        if let Some(fault) = &fault {
            self.counters.limits.count(fault.reason_code());
        }
        if let Some(fault) = fault
            && connection.is_open()
            && connection.version.is_v5()
        {
            let packet = Packet::Disconnect(Disconnect::new(fault.reason_code()));
            self.send_final(slot_of(id), packet, &fault);
        }
        if let Some((slot, reason, why)) = self.events().record_close(now, id, fault) {
            self.deliveries().record_loss(now, slot, reason, Lost::Other(None), &why);
            if (reason, will) == (LossReason::AccessRevoked, WillAction::Dropped) {
                self.deliveries().record_discarded_will(now, slot, &why);
            }
        }
        self.outputs().tap(move |tap| tap.trace_broker_close(id, fault));
        self.report_disconnect(now, id, || disconnect_reason(fault));
        self.close_silently(now, id, will);
    }

    /// Closes a live connection without sending a packet or emitting an event.
    pub(super) fn close_silently(&mut self, now: Millis, id: ConnectionId, will: WillAction) {
        self.begin_closing(now, id, will);
        self.effects.push(Effect::Close { connection: id });
    }

    /// Detaches a connection from its session and moves it to `Closing`.
    fn begin_closing(&mut self, now: Millis, id: ConnectionId, will: WillAction) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let session = connection.session.take();
        let stage = std::mem::replace(&mut connection.stage, Stage::Closing);
        connection.input = Vec::new();
        self.listener_limits.refund(connection);
        let acks = connection.pending_acks.take();
        connection.topic_aliases = None;
        connection.outbound_aliases = None;
        if let Stage::Claiming(pending) = stage {
            let client_id = pending.client_id.clone();
            self.orphaned_claims.insert(id, pending.client_id);
            self.effects.push(Effect::Withdraw { connection: id, client_id });
        }
        if let Some(slot) = session {
            self.counters.clients_connected -= u64::from(!self.callers.contains_key(&id));
            self.validation().validate_end(now, id, slot);
            self.proposals().return_held_leases(id, slot);
        }
        let unsent =
            session.map(|slot| self.proposals().take_held_shared(id, slot)).unwrap_or_default();
        self.validation().drop_hook_state(id);
        self.durable.clear_unacked(slot_of(id));
        self.readers.on_connection_closed(id);
        if let Some(slot) = session {
            acks.iter().for_each(|acks| self.sequencing().drop_acks(slot, acks));
            self.streams().pause_readers(now, slot);
            self.sharing().redispatch(now, unsent);
            self.detach_in_order(now, id, slot, will);
        }
        if let Some(notice) = self.details.take_disconnect_notice() {
            self.announce_client(now, notice);
        }
    }

    /// Marks the session as offline.
    pub(super) fn detach(&mut self, now: Millis, slot: SessionSlot, will_action: WillAction) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.durable.is_some() {
            self.detach_durable(now, slot, will_action);
            return;
        }
        session.connection = None;
        self.durable.abandon_will(session);
        if will_action == WillAction::Dropped {
            self.durable.drop_will(session);
        }
        if !session.is_persistent() {
            self.end_session_delay_will(now, slot);
            return;
        }
        self.registry().set_member_connected(slot, false);
        self.sharing().redispatch_queued(now, slot);
        if self.sessions.get(slot).is_some_and(|it| it.queue.will.is_some()) {
            self.deliveries().take_queued_if(slot, |it| it.qos == QoS::AtMostOnce);
        }
        let Some(session) = self.sessions.get_mut(slot) else { return };
        session.expires_at = expiry_time(now, session.expiry_seconds);
        // The will is due after its delay or at session expiry. [MQTT-3.1.3-9]
        session.will_at = match &session.will {
            Some(will) => now.plus_seconds(will.delay_seconds).min(session.expires_at),
            None => Millis::NEVER,
        };
        self.check_offline_session(now, slot);
    }

    /// Handles an offline session's will delay and expiry if due, or else arms its timer.
    pub(super) fn check_offline_session(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.will_at <= now {
            session.will_at = Millis::NEVER;
            if let Some(end) = WillEnd::for_publish(session, false) {
                self.publish_or_cancel_will(now, end);
            } else if let Some(will) = session.will.take() {
                let authorizer = session.authorizer.clone();
                let (id, username) = (session.client_id.clone(), session.identity.username.clone());
                let names = (&id, username.as_deref());
                self.publish_will(now, &will, &authorizer, Publisher::Session(slot), names);
            }
        }
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let expires_at =
            session.expires_at.min(session.orphan.as_ref().map_or(Millis::NEVER, |it| it.until));
        if expires_at <= now {
            if let Some(claim) = session.taken_over_by() {
                return self.expire_handover_stub(now, slot, claim);
            }
            self.counters.sessions_expired += 1;
            self.deliveries().emit_expired_queue(now, slot);
            self.end_session(now, slot);
        } else {
            let at = expires_at.min(session.will_at);
            let key = super::timers::TimerKey::Session(slot, session.serial);
            self.timers.arm(key, at, &mut session.timer_at);
        }
    }

    /// Ends a session on disconnect but honours its will delay, as Mosquitto does. The client ID
    /// stays claimed meanwhile, so that reconnecting to any broker cancels the will.
    fn end_session_delay_will(&mut self, now: Millis, slot: SessionSlot) {
        let will = self.sessions.get(slot).and_then(|session| session.will.as_ref());
        let delay_seconds = will.map_or(0, |will| will.delay_seconds);
        if delay_seconds == 0 || self.config.mqtt.profile == Profile::Dunlin {
            return self.end_session(now, slot);
        }
        let Some(session) = self.remove_and_redispatch(now, slot) else { return };
        let Session { client_id, claim, identity, will, .. } = session;
        let slot = self.insert_session(client_id, claim, identity, None, None);
        if let Some(session) = self.sessions.get_mut(slot) {
            session.will = will;
            session.expires_at = now.plus_seconds(delay_seconds);
        }
        self.check_offline_session(now, slot);
    }

    /// Ends a session, publishes its pending will and releases its claim.
    pub(super) fn end_session(&mut self, now: Millis, slot: SessionSlot) {
        self.events().emit_session_ended(now, slot);
        self.erase_session(now, slot);
    }

    /// Like [`Self::end_session`], for a user that is removed. An event would name it.
    pub(super) fn erase_session(&mut self, now: Millis, slot: SessionSlot) {
        let Some(mut session) = self.remove_and_redispatch(now, slot) else { return };
        if let Some(end) = WillEnd::for_publish(&mut session, true) {
            return self.publish_or_cancel_will(now, end);
        }
        let Session { client_id, claim, will, authorizer, identity, .. } = session;
        if let Some(will) = will {
            let names = (&client_id, identity.username.as_deref());
            self.publish_will(now, &will, &authorizer, Publisher::disconnected(&client_id), names);
        }
        if !client_id.is_http() {
            self.sequencing().release_claim(client_id, claim);
        }
    }

    /// Removes a session and redispatches its shared subscription messages.
    fn remove_and_redispatch(&mut self, now: Millis, slot: SessionSlot) -> Option<Session> {
        self.streams().drop_readers(slot);
        let mut session = self.registry().remove_session(slot)?;
        let mut left = std::mem::take(&mut session.in_flight).into_inner().take_shared(|_| true);
        let mut queue = std::mem::take(&mut session.queue).into_inner();
        left.extend(queue.take_matching(|delivery| delivery.share.is_some()));
        self.counters.dropped.session_ended += queue.len() as u64;
        self.sharing().redispatch(now, left);
        Some(session)
    }

    pub(super) fn publish_will(
        &mut self,
        now: Millis,
        will: &Will,
        authorizer: &Authorizer,
        publisher: Publisher,
        (client_id, username): (&crate::types::ClientId, Option<&str>),
    ) {
        let Some(mut publish) = will.message.as_publish() else { return };
        let other = self.config.rewritten_topic(publish.topic);
        publish.topic = other.as_deref().unwrap_or(publish.topic);
        let source = Source(WILL, client_id.as_str(), username);
        // Wills use the Will Delay Interval, not `$delayed`.
        if self.config.is_delayed(publish.topic)
            || !may_publish(authorizer, publish.topic)
            || !authorizer.allows_flags(Action::Publish, publish.topic, publish.qos, publish.retain)
        {
            let client = Author { client_id: client_id.as_str(), username };
            self.deliveries().record_deferred_loss(
                now,
                client,
                LossReason::WillDenied,
                (publish.topic, ""),
            );
            self.outputs().tap(|tap| {
                tap.trace_withheld(source, &publish, "its user is not authorised to publish it")
            });
            return;
        }
        publish.properties.message_expiry_seconds = will.message_expiry_seconds;
        if will.owner == WillOwner::State {
            // The Raft log is unavailable, and a late commit could follow a newer message.
            (publish.qos, publish.retain) = (QoS::AtMostOnce, false);
        }
        self.validate_and_publish(now, &publish, publisher, source);
    }
}

impl Registry<'_> {
    /// Removes a session from the session table, the router and the counters.
    pub(super) fn remove_session(&mut self, slot: SessionSlot) -> Option<Session> {
        let session = self.sessions.remove(slot)?;
        for subscription in session.subscriptions.iter() {
            self.router.unsubscribe(&subscription.filter, slot);
        }
        self.counters.subscriptions -= session.subscriptions.len() as u64;
        let shared = session.subscriptions.iter().filter(|sub| is_shared(&sub.filter)).count();
        self.counters.shared_subscriptions -= shared as u64;
        self.counters.queued_messages -= session.queue.len() as u64;
        self.counters.queued_bytes -= session.queue.bytes() as u64;
        self.counters.in_flight_bytes -= session.in_flight_counted;
        self.counters.sessions = self.sessions.len() as u64;
        Some(session)
    }
}

/// The expiry time of a session that goes offline now.
fn expiry_time(now: Millis, seconds: u32) -> Millis {
    if seconds == u32::MAX { Millis::NEVER } else { now.plus_seconds(seconds) }
}
