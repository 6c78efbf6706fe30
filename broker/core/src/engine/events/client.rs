//! Connection and subscription events. They are proposed immediately, which keeps them in order
//! with the client's messages. The device registry, if enabled, emits connects and disconnects.

use serde_json::{Value, json};

use super::Event;
use super::sys_topics::Announcement;
use crate::codec::ReasonCode;
use crate::codec::packet::Connect;
use crate::connection::{PendingConnect, slot_of};
use crate::engine::connect::requested_expiry_seconds;
use crate::engine::reason::Fault;
use crate::engine::split_borrows::Emitter;
use crate::feed::Stamp;
use crate::session::{SessionSlot, Subscription};
use crate::state::end_reason;
use crate::types::{ConnectionId, Millis, ProtocolVersion};

/// The source of the CONNECT details for a CONNACK event.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) enum Attempt<'a> {
    /// The packet itself, when it is rejected immediately.
    Packet(&'a Connect<'a>),
    /// The pending CONNECT, already taken from the connection.
    Pending(&'a PendingConnect),
    /// The pending CONNECT in the connection's stage. Without one, no event is emitted.
    InStage,
    /// The packet could not be read.
    Unreadable,
}

impl Emitter<'_> {
    /// Emits the event for an accepted or rejected CONNECT.
    pub(in crate::engine) fn emit_connack(
        &mut self,
        now: Millis,
        id: ConnectionId,
        attempt: Attempt<'_>,
        reason_code: ReasonCode,
    ) {
        if !self.durable.wants_event(Event::ConnAck)
            // A rejected client cannot be throttled, and must not fill the proposal queue.
            || (reason_code != ReasonCode::Success && !self.durable.has_event_capacity())
        {
            return;
        }
        let Some(connection) = self.connections.get(id) else { return };
        let (client_id, username, mut fields) = match (attempt, connection.stage.pending()) {
            (Attempt::Packet(connect), _) => {
                let expiry = requested_expiry_seconds(connect);
                let session_fields =
                    connect_fields(connect.clean_start, connect.keep_alive_seconds, expiry);
                (connect.client_id, connect.user_name, session_fields)
            }
            (Attempt::Pending(pending), _) | (Attempt::InStage, Some(pending)) => {
                let expiry = pending.session_expiry_seconds;
                let session_fields =
                    connect_fields(pending.clean_start, pending.keep_alive_seconds, expiry);
                let proved = pending.identity.as_ref().map(|identity| &identity.username);
                let username = proved.unwrap_or(&pending.given_username);
                (pending.client_id.as_str(), username.as_deref(), session_fields)
            }
            (Attempt::InStage, None) => return,
            (Attempt::Unreadable, _) => ("", None, json!({})),
        };
        fields["reason_code"] = json!(connack_reason(reason_code, connection.version));
        let stamp = Stamp::of(now, client_id, username.or(connection.certificate_name.as_deref()));
        let stamp = Stamp { address: self.connections.address(id), ..stamp };
        self.emit_connection_event(Event::ConnAck, id, stamp, fields);
    }

    /// Emits the connected event, with the granted Keep Alive. The caller publishes the result.
    pub(in crate::engine) fn emit_connected(
        &mut self,
        now: Millis,
        id: ConnectionId,
        pending: &PendingConnect,
        keep_alive_seconds: u16,
    ) -> Option<Announcement> {
        self.emit_connack(now, id, Attempt::Pending(pending), ReasonCode::Success);
        let expiry = pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds);
        let session_fields = || connect_fields(pending.clean_start, keep_alive_seconds, expiry);
        let event_fields = self.registry_event_fields(id);
        if !self.devices().report_connected(now, id, pending, event_fields)
            && let Some(stamp) = self.open_stamp(now, Event::Connected, id)
        {
            let mut fields = session_fields();
            fields["is_bridge"] = json!(self.connections.get(id).map(|state| state.is_bridge));
            fields["connected_at"] = json!(self.durable.date(now).0);
            self.emit_connection_event(Event::Connected, id, stamp, fields);
        }
        self.details.clear_packet_fields(id);
        let mut fields = self.config.mqtt.emqx_compatibility.then(session_fields)?;
        // EMQX's event has seconds, but its topic has milliseconds.
        fields["expiry_interval"] = json!(u64::from(expiry) * 1_000);
        self.client_announcement(now, id, "connected", fields)
    }

    /// Emits the disconnected event before a close, unless the client was never accepted.
    pub(in crate::engine) fn emit_disconnected(
        &mut self,
        now: Millis,
        id: ConnectionId,
        reason: impl Fn() -> String,
    ) {
        let stamp = self.open_stamp(now, Event::Disconnected, id);
        let has_registry = self.durable.device_registry(self.config).is_some();
        let is_announced = self.config.mqtt.emqx_compatibility;
        let Some(reason) = (has_registry || is_announced || stamp.is_some()).then(reason) else {
            return;
        };
        if is_announced {
            let fields = json!({"reason": reason, "disconnected_at": self.durable.date(now).0});
            self.details.disconnect_notice =
                self.client_announcement(now, id, "disconnected", fields);
        }
        let event_fields = self.registry_event_fields(id);
        let is_reported =
            has_registry && self.devices().report_disconnected(now, id, &reason, event_fields);
        let Some(stamp) = stamp.filter(|_| !is_reported) else { return };
        let connected_at = self.connections.get(id).map(|it| self.durable.date(it.connected_at).0);
        let disconnected_at = self.durable.date(now).0;
        let fields = json!({"reason": reason, "connected_at": connected_at, "disconnected_at": disconnected_at});
        self.emit_connection_event(Event::Disconnected, id, stamp, fields);
    }

    /// Emits the event for an added or removed subscription.
    pub(in crate::engine) fn emit_subscription(
        &mut self,
        now: Millis,
        event: Event,
        slot: SessionSlot,
        subscription: &Subscription,
    ) {
        let Some(stamp) = self.client_stamp(now, event, slot) else { return };
        let Subscription { filter, options, .. } = subscription;
        let mut fields = json!({"topic": &**filter, "qos": options.qos.as_u8()});
        let name = if event == Event::Subscribed { "sub_props" } else { "unsub_props" };
        fields[name] = self.take_filter_properties(slot, subscription);
        self.durable.emit(event, stamp, fields);
        self.feeds().propose_client_events(slot);
    }

    /// Emits the event for an in-memory session that is about to be removed.
    pub(in crate::engine) fn emit_session_ended(&mut self, now: Millis, slot: SessionSlot) {
        if let Some(stamp) = self.client_stamp(now, Event::SessionEnded, slot)
            && let Some(session) = self.sessions.get(slot)
            && session.durable.is_none()
            && session.has_claim()
        {
            let reason = end_reason(session.is_persistent() && session.expires_at <= now);
            self.durable.emit(Event::SessionEnded, stamp, json!({"reason": reason}));
        }
    }

    fn open_stamp(&mut self, now: Millis, event: Event, id: ConnectionId) -> Option<Stamp> {
        let slot = self.connections.get(id).filter(|state| state.is_open())?.session?;
        self.client_stamp(now, event, slot)
    }

    /// HTTP callers emit no client events: a rule would conclude that the device is offline.
    fn client_stamp(&mut self, now: Millis, event: Event, slot: SessionSlot) -> Option<Stamp> {
        let stamp = self.feeds().event_stamp(now, event, slot)?;
        (!self.sessions.get(slot)?.client_id.is_http()).then_some(stamp)
    }

    fn emit_connection_event(
        &mut self,
        event: Event,
        id: ConnectionId,
        stamp: Stamp,
        mut fields: Value,
    ) {
        let version = self.connections.version(slot_of(id));
        fields["proto_name"] = json!(if version.is_v31() { "MQIsdp" } else { "MQTT" });
        fields["proto_ver"] = json!(version.level());
        if let (Value::Object(fields), Value::Object(more)) =
            (&mut fields, self.connection_fields(id))
        {
            fields.extend(more);
        }
        self.durable.emit(event, stamp, fields);
        // The disconnect event follows the will.
        if event != Event::Disconnected {
            self.feeds().propose_events();
        }
    }
}

fn connect_fields(clean_start: bool, keep_alive: u16, expiry: u32) -> Value {
    json!({"clean_start": clean_start, "keepalive": keep_alive, "expiry_interval": expiry})
}

/// The EMQX-compatible reason for a broker-initiated disconnect.
pub(in crate::engine) fn disconnect_reason(fault: Option<Fault>) -> String {
    let word = match fault.map(|fault| fault.reason_code()) {
        None => "internal_error",
        Some(ReasonCode::AdministrativeAction) => "kicked",
        Some(ReasonCode::KeepAliveTimeout) => "keepalive_timeout",
        Some(ReasonCode::SessionTakenOver) => "takenover",
        Some(reason_code) => return snake_case(&format!("{reason_code:?}")),
    };
    word.to_owned()
}

/// EMQX uses different names for MQTT 3 return codes.
fn connack_reason(reason_code: ReasonCode, version: ProtocolVersion) -> String {
    let word = match (reason_code, version.is_v5()) {
        (ReasonCode::Success, false) => "connection_accepted",
        (ReasonCode::UnsupportedProtocolVersion, false) => "unacceptable_protocol_version",
        (ReasonCode::BadUserNameOrPassword, false) => "malformed_username_or_password",
        (ReasonCode::NotAuthorized, false) => "unauthorized_client",
        _ => return snake_case(&format!("{reason_code:?}")),
    };
    word.to_owned()
}

pub(in crate::engine) fn snake_case(name: &str) -> String {
    let name = name.replace("QoS", "Qos").replace("UserName", "Username");
    let mut word = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !word.is_empty() {
            word.push('_');
        }
        word.push(letter.to_ascii_lowercase());
    }
    word
}
