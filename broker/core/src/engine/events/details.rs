//! What client events report about a connection, apart from its session. It is recorded only while
//! a rule or the EMQX-compatible topics need it.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::sys_topics::Announcement;
use super::without_nulls;
use crate::codec::UserProperties;
use crate::codec::packet::{Connect, Disconnect};
use crate::connection::slot_of;
use crate::engine::Engine;
use crate::engine::split_borrows::Emitter;
use crate::session::{SessionSlot, Subscription};
use crate::types::ConnectionId;

/// Events omit the User Properties and Reason String of a control packet above this size.
const PROPERTY_BYTES_MAX: usize = 1_024;
/// Maximum filters per connection whose properties await their event.
const FILTERS_MAX: usize = 16;

/// The details of an engine's connections.
#[derive(Debug, Default)]
pub(in crate::engine) struct ConnectionDetails {
    all: HashMap<ConnectionId, Details, foldhash::fast::FixedState>,
    /// The topic and payload that announce a disconnect, once the connection has left its session.
    pub(super) disconnect_notice: Option<Announcement>,
}

#[derive(Debug, Default)]
struct Details {
    local: Option<SocketAddr>,
    /// The event fields from CONNECT or DISCONNECT.
    packet: Option<Box<Value>>,
    /// The User Properties of SUBSCRIBE and UNSUBSCRIBE, by filter.
    filters: BTreeMap<String, Value>,
}

impl ConnectionDetails {
    pub(in crate::engine) fn remove(&mut self, id: ConnectionId) {
        if !self.all.is_empty() {
            self.all.remove(&id);
        }
    }

    pub(super) fn local_address(&self, id: ConnectionId) -> Option<SocketAddr> {
        self.all.get(&id)?.local
    }

    /// Drops the fields of CONNECT after its events.
    pub(super) fn clear_packet_fields(&mut self, id: ConnectionId) {
        self.all.get_mut(&id).into_iter().for_each(|it| it.packet = None);
    }

    /// Takes a pending disconnect. Published any earlier, it could reach the client after DISCONNECT.
    pub(in crate::engine) const fn take_disconnect_notice(&mut self) -> Option<Announcement> {
        self.disconnect_notice.take()
    }
}

pub(super) fn user_properties(properties: UserProperties<'_>) -> Value {
    let bytes: usize = properties.iter().map(|(name, value)| name.len() + value.len() + 5).sum();
    if bytes <= PROPERTY_BYTES_MAX { properties.iter().collect() } else { Value::Null }
}

pub(super) fn reason_string(text: Option<&str>) -> Option<&str> {
    text.filter(|text| text.len() <= PROPERTY_BYTES_MAX)
}

impl Engine {
    /// Whether the driver should [record](Self::record_local_address) a new connection's local address.
    pub fn needs_local_address(&mut self) -> bool {
        self.config.mqtt.emqx_compatibility || self.durable.wants_client_events()
    }

    /// Records the address that the client has connected to.
    pub fn record_local_address(&mut self, id: ConnectionId, address: Option<SocketAddr>) {
        if self.connections.get(id).is_some() {
            self.details.all.entry(id).or_default().local = address;
        }
    }
}

impl Emitter<'_> {
    pub(in crate::engine) fn record_connect_properties(
        &mut self,
        id: ConnectionId,
        connect: &Connect<'_>,
    ) {
        if !self.durable.wants_client_events() {
            return;
        }
        let given = &connect.properties;
        let properties = without_nulls(json!({
            "User-Property": user_properties(given.user_properties),
            "Session-Expiry-Interval": given.session_expiry_seconds,
            "Receive-Maximum": given.receive_maximum,
            "Maximum-Packet-Size": given.packet_bytes_max,
            "Topic-Alias-Maximum": given.topic_alias_maximum,
            "Request-Response-Information": given.request_response_information.map(u8::from),
            "Request-Problem-Information": given.request_problem_information.map(u8::from),
            "Authentication-Method": reason_string(given.authentication_method),
        }));
        let window = self.connections.get(id).map(|it| it.send_window_max());
        let fields = json!({"conn_props": properties, "receive_maximum": window});
        self.details.all.entry(id).or_default().packet = Some(fields.into());
    }

    pub(in crate::engine) fn record_disconnect_fields(
        &mut self,
        id: ConnectionId,
        packet: &Disconnect<'_>,
    ) {
        if self.durable.wants_client_events() {
            let properties = without_nulls(json!({
                "User-Property": user_properties(packet.user_properties),
                "Session-Expiry-Interval": packet.session_expiry_seconds,
                "Reason-String": reason_string(packet.reason_string),
            }));
            self.details.all.entry(id).or_default().packet =
                Some(json!({"disconn_props": properties}).into());
        }
    }

    pub(in crate::engine) fn record_filter_properties<'a>(
        &mut self,
        id: ConnectionId,
        filters: impl Iterator<Item = &'a str>,
        properties: UserProperties<'_>,
    ) {
        if !self.durable.wants_client_events() {
            return;
        }
        let listener = self.listeners().options_of(slot_of(id));
        let filters = Vec::from_iter(
            filters.filter(|it| it.len() <= PROPERTY_BYTES_MAX).take(FILTERS_MAX).map(|text| {
                let text = self.config.queue_filter(text).unwrap_or_else(|| text.to_owned());
                self.config.effective_filter(listener, &text).unwrap_or(text)
            }),
        );
        let known = &mut self.details.all.entry(id).or_default().filters;
        // Rejected filters have no event that would remove them.
        if known.len() + filters.len() > FILTERS_MAX {
            known.clear();
        }
        known.extend(filters.into_iter().map(|filter| (filter, user_properties(properties))));
    }

    /// The fields `sockname`, `mountpoint` and those of the last CONNECT or DISCONNECT.
    pub(super) fn connection_fields(&self, id: ConnectionId) -> Value {
        let details = self.details.all.get(&id);
        let mut fields = details.and_then(|it| it.packet.as_deref().cloned()).unwrap_or_default();
        fields["sockname"] = json!(details.and_then(|it| it.local));
        fields["mountpoint"] = json!(self.listeners().options_of(slot_of(id)).mount_point);
        without_nulls(fields)
    }

    /// The field `sub_props` or `unsub_props`.
    pub(super) fn take_filter_properties(
        &mut self,
        slot: SessionSlot,
        subscription: &Subscription,
    ) -> Value {
        let connection =
            self.sessions.get(slot).and_then(|session| self.connections.of_session(session));
        let details = connection.and_then(|it| self.details.all.get_mut(&it.id));
        let given = details.and_then(|it| it.filters.remove(&*subscription.filter));
        without_nulls(json!({
            "User-Property": given.unwrap_or_else(|| json!({})),
            "Subscription-Identifier": subscription.id.map(|id| id.get()),
        }))
    }

    /// The [fields](Self::connection_fields) for the registry's event, if a rule needs it.
    pub(super) fn registry_event_fields(&mut self, id: ConnectionId) -> Option<String> {
        (self.durable.device_registry(self.config).is_some() && self.durable.wants_client_events())
            .then(|| self.connection_fields(id).to_string())
    }
}
