//! Session takeover: a new connection claims a client ID that this engine holds.

use super::close::WillAction;
use super::{Engine, Profile};
use crate::codec::ReasonCode;
use crate::engine::split_borrows::Registry;
use crate::session::{Delivery, Session, SessionSlot, SessionState, SubscriptionState};
use crate::types::{ClientId, Millis};

impl Engine {
    /// Removes the client's session so that a new local connection can resume it. `None` if there
    /// is no session to resume.
    pub(super) fn take_over_session(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        clean_start: bool,
    ) -> Option<Box<SessionState>> {
        let slot = self.close_for_takeover(now, client_id, clean_start)?;
        let readers = self.streams().export_readers(slot);
        let mut state = self.registry().take_session(slot)?;
        state.subscriptions.extend(readers);
        Some(state)
    }

    /// Closes the client's current connection, if any, and returns its resumable session.
    pub(super) fn close_for_takeover(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        clean_start: bool,
    ) -> Option<SessionSlot> {
        let slot = self.sessions.slot_of(client_id.as_str())?;
        let session = self.sessions.get_mut(slot)?;
        // A new user of the same name must not resume an orphan.
        let is_over = clean_start || session.expiry_seconds == 0 || session.orphan.is_some();
        if self.config.mqtt.profile == Profile::Mosquitto
            && session.durable.is_none()
            && !session.will.as_ref().is_some_and(|will| is_over && will.delay_seconds == 0)
        {
            // In Mosquitto, reconnecting cancels the will, unless it has no delay and the session
            // is not resumed.
            self.durable.drop_will(session);
        }
        // An in-memory session ends with its connection. A durable one is discarded by the new
        // connection's Attach, because this close may be late.
        if clean_start && session.durable.is_none() {
            session.expiry_seconds = 0;
        }
        if let Some(connection) = session.connection
            && let Some(connection) = self.connections.at(connection)
        {
            let (id, reason_code) = (connection.id, ReasonCode::SessionTakenOver);
            self.close(now, id, Some(reason_code.into()), WillAction::Published);
        }
        // A non-persistent session was removed with its connection.
        let slot = self.sessions.slot_of(client_id.as_str())?;
        // In the Mosquitto profile, an ended session may still be awaiting its will delay.
        if is_over && self.sessions.get(slot).is_some_and(|session| session.durable.is_none())
            || clean_start
        {
            self.end_session(now, slot);
            return None;
        }
        Some(slot)
    }
}

impl Registry<'_> {
    pub(super) fn take_session(&mut self, slot: SessionSlot) -> Option<Box<SessionState>> {
        self.remove_session(slot).map(|session| Box::new(into_state(session)))
    }
}

fn into_state(session: Session) -> SessionState {
    let (in_flight, next_packet_id) = session.in_flight.into_inner().into_state();
    let subscriptions =
        session.subscriptions.into_iter().chain(session.dormant.into_inner().into_values()).map(
            |subscription| SubscriptionState {
                filter: subscription.filter,
                options: subscription.options,
                id: subscription.id,
            },
        );
    SessionState {
        client_id: session.client_id,
        username: session.identity.username,
        expiry_seconds: session.expiry_seconds,
        subscriptions: subscriptions.collect(),
        in_flight,
        next_packet_id,
        queue: session.queue.into_inner().into_deliveries().map(Delivery::into_state).collect(),
        inbound_qos2: session.inbound_qos2.to_state(),
    }
}
