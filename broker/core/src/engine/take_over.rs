//! Another connection claims a session of this engine.

use super::close::WillFate;
use super::{Engine, Profile};
use crate::codec::ReasonCode;
use crate::engine::parts::Registry;
use crate::session::{Delivery, Session, SessionSlot, SessionState, SubscriptionState};
use crate::types::{ClientId, Millis};

impl Engine {
    /// Takes the client's session out of this engine, for a connection that goes on with it here. `None`
    /// when there is none to go on with.
    pub(super) fn take_over(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        clean_start: bool,
    ) -> Option<Box<SessionState>> {
        let slot = self.end_connection_of(now, client_id, clean_start)?;
        let readers = self.pack_readers(slot);
        let mut state = self.registry().take_session(slot)?;
        state.subscriptions.extend(readers);
        Some(state)
    }

    /// Closes the connection that has the Client Identifier here, if any; gives what there is of a
    /// session to go on with.
    pub(super) fn end_connection_of(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        clean_start: bool,
    ) -> Option<SessionSlot> {
        let slot = self.sessions.slot_of(client_id.as_str())?;
        let session = self.sessions.get_mut(slot)?;
        let is_over = clean_start || session.expiry_seconds == 0;
        if self.config.mqtt.profile == Profile::Mosquitto
            && session.durable.is_none()
            && !session.will.as_ref().is_some_and(|will| is_over && will.delay_seconds == 0)
        {
            // Mosquitto's clients call their will off by coming back, unless it has no delay and nothing
            // of the session is gone on with.
            self.durable.drop_will(session);
        }
        // It ends with its connection, if it has one. A durable one is the state's: it ends where the
        // newer connection is attached and says so, not where this one, which may be late, is closed.
        if clean_start && session.durable.is_none() {
            session.expiry_seconds = 0;
        }
        if let Some(connection) = session.connection
            && let Some(connection) = self.connections.at(connection)
        {
            let (id, reason_code) = (connection.id, ReasonCode::SessionTakenOver);
            self.close(now, id, Some(reason_code.into()), WillFate::Published);
        }
        // Sessions without a future are gone by now, if they had a connection.
        let slot = self.sessions.slot_of(client_id.as_str())?;
        // (In Mosquitto's profile one that is over may be waiting with its will.)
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
    let subscriptions = session.subscriptions.into_iter().map(|subscription| SubscriptionState {
        filter: subscription.filter,
        options: subscription.options,
        id: subscription.id,
    });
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
