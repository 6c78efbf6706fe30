//! Reports rejected clients to the log, the audit trail and the timeline.

use std::borrow::Cow;

use broker_core::engine::RejectedClient;
use broker_core::types::{ClientId, ConnectionId};
use broker_policy::realm::login_name;

use super::connection_log;
use super::state::Worker;

/// The reason's label for the log and audit trail, and its description for the timeline.
pub(super) type Why<'a> = (&'a str, Cow<'static, str>);

pub(super) const QUOTA_USED: &str = "the user's connection quota is reached";

impl Worker {
    /// Reports a rejection by the engine.
    pub(super) fn on_rejection(
        &self,
        connection: ConnectionId,
        client_id: Option<&ClientId>,
        username: Option<&str>,
        reason: Cow<'static, str>,
    ) {
        let username = login_name(username).map(|name| self.redact_username(name));
        let why = match self.has_revoked_certificate(connection) {
            true => ("CertificateRevoked", "the client's certificate is revoked".into()),
            false => (&*reason, reason.clone()),
        };
        self.report_rejection(connection, client_id, username, why);
    }

    /// Reports to the log, audit trail and timeline. The username must be [redacted](Self::redact_username).
    pub(super) fn report_rejection(
        &self,
        connection: ConnectionId,
        client_id: Option<&ClientId>,
        username: Option<&str>,
        (label, words): Why<'_>,
    ) {
        let address = self.engine.borrow().address_of(connection);
        connection_log::log_rejected(address, client_id, username, label);
        self.record_rejection(connection, client_id, username, words);
    }

    /// Reports only to the timeline and traces. The client ID defaults to the connection's.
    pub(super) fn record_rejection(
        &self,
        connection: ConnectionId,
        client_id: Option<&ClientId>,
        username: Option<&str>,
        reason: Cow<'static, str>,
    ) {
        let mut engine = self.engine.borrow_mut();
        engine.trace_rejection(connection, username, &reason);
        let client_id = client_id.or_else(|| engine.inspect().client_id_of(connection)).cloned();
        let client_id = client_id.as_ref().map(ClientId::as_str);
        let who = RejectedClient { address: engine.address_of(connection), client_id, username };
        engine.record_rejection(self.now(), who, reason);
    }
}
