//! Records connects, rejections and disconnects in the connection timeline, with their causes.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;

use broker_admin_api::ClientEventKind;
use broker_policy::realm::login_name;

use super::Engine;
use super::losses::{Affected, Lost};
use super::reason::Fault;
use super::split_borrows::Emitter;
use crate::codec::{PacketType, ReasonCode};
use crate::connection_history::{Entry, truncate, truncate_shared};
use crate::loss_reason::LossReason;
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};

/// A takeover of a connection younger than this suggests that two devices share a client ID.
const TAKEOVER_LOOP_MILLIS: u64 = 60_000;

/// The known details of a rejected client.
#[derive(Debug, Clone, Copy, Default)]
pub struct RejectedClient<'a> {
    /// The source address.
    pub address: Option<SocketAddr>,
    /// Its Client Identifier.
    pub client_id: Option<&'a str>,
    /// The claimed username. It must not be a token.
    pub username: Option<&'a str>,
}

impl Engine {
    /// Records a connection's source address. Call it before [`receive`](Self::receive).
    pub fn record_address(&mut self, id: ConnectionId, address: Option<SocketAddr>) {
        self.connections.set_address(id, address);
    }

    /// The [recorded](Self::record_address) address, which remains available after a disconnect.
    #[must_use]
    pub fn address_of(&self, id: ConnectionId) -> Option<SocketAddr> {
        self.connections.address(id)
    }

    /// Adds a rejection to the timeline. The driver calls it for its own rejections and for each
    /// [`Effect::Refused`](super::Effect::Refused), as only it knows which usernames may be
    /// secrets.
    pub fn record_rejection(
        &mut self,
        now: Millis,
        who: RejectedClient<'_>,
        reason: Cow<'static, str>,
    ) {
        let kept =
            |name: Option<&str>| name.filter(|name| !name.is_empty()).map(truncate).map(Arc::from);
        let reason = if reason.contains(' ') { reason } else { split_camel_case(&reason).into() };
        let (client, lost) = (Affected::Rejected(who), Lost::Other(None));
        self.deliveries().record_loss(now, client, LossReason::ConnectRejected, lost, &reason);
        let entry = Entry::new(now, ClientEventKind::Refused, who.address, reason);
        let (client_id, username) = (kept(who.client_id), kept(who.username));
        self.timeline.record(Entry { client_id, username, ..entry });
    }
}

impl Emitter<'_> {
    /// Adds a connection event, with the client's authenticated identity.
    pub(super) fn add_to_timeline(
        &mut self,
        now: Millis,
        id: ConnectionId,
        kind: ClientEventKind,
        reason: impl Into<Cow<'static, str>>,
    ) {
        let Some(connection) = self.connections.get(id) else { return };
        let mut entry = Entry::new(now, kind, self.connections.address(id), reason.into());
        let session = connection.session.and_then(|slot| self.sessions.get(slot));
        let (client_id, identity) = match (session, connection.stage.pending()) {
            // Callers come and go with their requests, which would look like one flapping client.
            (Some(session), _) if session.client_id.is_http() => return,
            (Some(session), _) => {
                entry.claims = [session.claim; 2];
                (Some(&session.client_id), Some(&session.identity))
            }
            (None, Some(pending)) => (Some(&pending.client_id), pending.identity.as_ref()),
            (None, None) => (None, None),
        };
        entry.client_id = client_id.map(|client_id| truncate_shared(client_id.to_shared()));
        entry.username = identity.and_then(|identity| {
            let stored = identity.username.as_ref()?;
            let name = login_name(Some(stored))?;
            Some(truncate_shared(if name.len() == stored.len() {
                Arc::clone(stored)
            } else {
                name.into()
            }))
        });
        self.timeline.record(entry);
    }

    /// Records a lost connection. One without a CONNECT may be a health check.
    pub(super) fn record_connection_lost(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id) else { return };
        let reason = match (connection.is_open(), connection.stage.pending()) {
            (true, _) => "the connection was closed or lost without DISCONNECT",
            (false, Some(_)) => "the client disconnected before CONNACK",
            (false, None) => return,
        };
        self.add_to_timeline(now, id, ClientEventKind::Disconnected, reason);
    }

    /// Records a DISCONNECT from the client.
    pub(super) fn record_disconnect(&mut self, now: Millis, id: ConnectionId, code: ReasonCode) {
        let reason: Cow<'_, _> = match code {
            ReasonCode::Success => "the client sent DISCONNECT".into(),
            _ => format!("the client sent DISCONNECT: {}", split_camel_case(&format!("{code:?}")))
                .into(),
        };
        self.add_to_timeline(now, id, ClientEventKind::Disconnected, reason);
    }

    /// Records a close by the broker. A rejected connection has already been recorded. Returns the
    /// client's loss, unless the close is routine.
    pub(super) fn record_close(
        &mut self,
        now: Millis,
        id: ConnectionId,
        fault: Option<Fault>,
    ) -> Option<(SessionSlot, LossReason, Cow<'static, str>)> {
        let connection = self.connections.get(id).filter(|it| it.is_open())?;
        let (session, age, mut loss) =
            (connection.session, now.since(connection.connected_at), None);
        let reason = match fault {
            None => {
                loss = Some(LossReason::Closed);
                "the broker could not store a message or send a response".into()
            }
            Some(Fault::Code(ReasonCode::SessionTakenOver)) => {
                let reason = "taken over by another connection with this client ID";
                self.add_to_timeline(now, id, ClientEventKind::TakenOver, reason);
                return (age < TAKEOVER_LOOP_MILLIS).then_some((
                    session?,
                    LossReason::TakenOver,
                    "".into(),
                ));
            }
            Some(Fault::Code(ReasonCode::KeepAliveTimeout)) => {
                "keep-alive timeout: no packet received within 1.5 intervals".into()
            }
            Some(Fault::Code(ReasonCode::ServerShuttingDown)) => {
                "the broker was drained or shut down".into()
            }
            Some(Fault::Code(ReasonCode::AdministrativeAction)) => {
                loss = Some(LossReason::AccessRevoked);
                "the user was deleted, suspended or changed, so it must authenticate again".into()
            }
            Some(fault) => {
                let text =
                    fault.reason_string(PacketType::Disconnect, self.config).unwrap_or_else(|| {
                        split_camel_case(&format!("{:?}", fault.reason_code())).into()
                    });
                loss = match fault.reason_code() {
                    _ if fault == Fault::Erased => None,
                    _ if matches!(
                        fault,
                        Fault::Login(_) | Fault::Revoked | Fault::Banned { .. }
                    ) =>
                    {
                        Some(LossReason::AccessRevoked)
                    }
                    ReasonCode::PacketTooLarge => Some(LossReason::PacketTooLarge),
                    ReasonCode::QuotaExceeded => Some(LossReason::LimitReached),
                    // Rebalancing and draining are no fault of the device.
                    ReasonCode::UseAnotherServer
                    | ReasonCode::ServerMoved
                    | ReasonCode::ServerShuttingDown => None,
                    _ => Some(LossReason::Closed),
                };
                text
            }
        };
        let loss = session.zip(loss).map(|(slot, loss)| (slot, loss, Cow::clone(&reason)));
        self.add_to_timeline(now, id, ClientEventKind::Disconnected, reason);
        loss
    }
}

/// The name of a reason code, such as `ServerBusy`, as separate words.
fn split_camel_case(name: &str) -> String {
    super::events::snake_case(name).replace('_', " ")
}
