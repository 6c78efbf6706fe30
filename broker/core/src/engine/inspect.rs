//! An administrator lists, describes and disconnects clients.

use broker_admin_api::{ClientDetail, ClientSummary, ConnectionDetail, DisconnectRequest};
use broker_policy::realm;

use super::Engine;
use super::close::WillFate;
use super::reason::Fault;
use crate::connection::{AuthProof, Connection};
use crate::session::Session;
use crate::session::inspect::{PORTION, filters, queued, unix_seconds};
use crate::types::{ConnectionId, Millis, ProtocolVersion};

/// The facts about a connection that only the driver knows.
pub trait ConnectionNames {
    /// The client's address.
    fn client_address(&self, connection: ConnectionId) -> Option<String>;
    /// The name of the listener with this number.
    fn listener_name(&self, listener: u8) -> Option<String>;
}

/// One step of a listing.
#[derive(Debug)]
pub struct ClientPortion {
    /// The sessions. The queue of a durable one is counted by the session store.
    pub clients: Vec<ClientSummary>,
    /// The start of the next step; `None` after the last one.
    pub next: Option<usize>,
}

impl Engine {
    /// A few hundred sessions at most; a listing starts at 0. It has every session once that exists
    /// from its first step to its last.
    #[must_use]
    pub fn clients(&self, from: usize, names: &impl ConnectionNames) -> ClientPortion {
        let end = from.saturating_add(PORTION);
        let sessions = (from..end).filter_map(|slot| self.sessions.get(slot.try_into().ok()?));
        ClientPortion {
            clients: sessions.filter_map(|session| self.client_summary(session, names)).collect(),
            next: (end < self.sessions.slot_count()).then_some(end),
        }
    }

    /// One session, if this engine has it. The queue of a durable one is in the session store.
    #[must_use]
    pub fn client(
        &self,
        now: Millis,
        client_id: &str,
        names: &impl ConnectionNames,
    ) -> Option<ClientDetail> {
        let session = self.sessions.get(self.sessions.slot_of(client_id)?)?;
        let oldest = session.queue.iter().take(ClientDetail::QUEUE_MAX);
        let connection = self.client_connection(session);
        Some(ClientDetail {
            summary: self.client_summary(session, names)?,
            session_expiry_seconds: session.expiry_seconds,
            will_topic: session.will.as_ref().map(|will| will.message.topic().to_owned()),
            connection: connection.map(|connection| describe(now, session, connection, names)),
            filters: filters(session.subscriptions.iter().map(|one| (&*one.filter, one.options))),
            queue: oldest.map(|delivery| queued(&delivery.message, delivery.qos)).collect(),
        })
    }

    /// Ends a client's connection with 0x98. Returns whether this engine had it.
    pub fn disconnect_client(&mut self, now: Millis, request: &DisconnectRequest) -> bool {
        let slot = self.sessions.slot_of(&request.client_id);
        let id = slot.and_then(|slot| Some(self.client_connection(self.sessions.get(slot)?)?.id));
        let Some(id) = id else { return false };
        let will = if request.drop_will { WillFate::Dropped } else { WillFate::Published };
        self.close(now, id, Some(Fault::Administrator), will);
        true
    }

    fn client_connection(&self, session: &Session) -> Option<&Connection> {
        self.connections.at(session.connection?)
    }

    /// `None` for the remains of a session that lives elsewhere now.
    fn client_summary(
        &self,
        session: &Session,
        names: &impl ConnectionNames,
    ) -> Option<ClientSummary> {
        let connection = self.client_connection(session);
        if session.given_away().is_some() || session.durable.is_some() && connection.is_none() {
            return None;
        }
        let user = realm::split(session.identity.username.as_deref());
        Some(ClientSummary {
            client_id: session.client_id.as_str().to_owned(),
            username: user.name.map(str::to_owned),
            source: user.source.map(str::to_owned),
            broker: None,
            connected: connection.is_some(),
            address: connection.and_then(|connection| names.client_address(connection.id)),
            durable: session.durable.is_some(),
            subscriptions: session.subscriptions.len() as u64,
            queued_messages: (session.queue.len() + session.in_flight.unacknowledged()) as u64,
            queued_bytes: (session.queue.bytes() + session.in_flight.bytes()) as u64,
            expires_at: unix_seconds(session.expires_at),
        })
    }
}

fn describe(
    now: Millis,
    session: &Session,
    connection: &Connection,
    names: &impl ConnectionNames,
) -> ConnectionDetail {
    let protocol = match connection.version {
        ProtocolVersion::V31 => "3.1",
        ProtocolVersion::V311 => "3.1.1",
        ProtocolVersion::V5 => "5.0",
    };
    let authentication = match session.identity.proof {
        AuthProof::Password => "password",
        AuthProof::Exchange => "scram",
        AuthProof::Certificate => "certificate",
        AuthProof::Source => "source",
        AuthProof::None => "none",
    };
    ConnectionDetail {
        protocol: protocol.to_owned(),
        listener: names.listener_name(connection.listener),
        authentication: authentication.to_owned(),
        // The connection keeps one and a half times the Keep Alive.
        keep_alive_seconds: connection.keep_alive_millis / 1_500,
        idle_seconds: now.since(connection.last_received) / 1_000,
        in_flight: session.in_flight.unacknowledged() as u64,
        in_flight_max: connection.send_window,
        unsent_bytes: connection.output.len() as u64,
    }
}
