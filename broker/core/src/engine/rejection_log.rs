//! Reports rejected connections  to the driver for logging.

use std::sync::Arc;

use super::Effect;
use super::reason::Fault;
use crate::codec::PacketType;
use crate::engine::split_borrows::Deliveries;

use crate::types::{ClientId, ConnectionId};

impl Deliveries<'_> {
    /// Reports a connection that the engine, not the driver, has rejected.
    pub(super) fn log_rejection(
        &mut self,
        connection: ConnectionId,
        client_id: Option<ClientId>,
        username: Option<Arc<str>>,
        fault: &Fault,
    ) {
        let Some(state) = self.connections.get(connection) else { return };
        let pending = state.stage.pending();
        let client_id = client_id.or_else(|| Some(pending?.client_id.clone()));
        let username = username.or_else(|| match &pending?.identity {
            Some(identity) => identity.username.clone(),
            None => pending?.given_username.clone(),
        });
        let text = fault.reason_string(PacketType::ConnAck, self.config);
        let reason = text.unwrap_or_else(|| format!("{:?}", fault.reason_code()).into());
        self.effects.push(Effect::Refused { connection, client_id, username, reason });
    }
}
