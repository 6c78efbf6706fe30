//! Builds and sends a successful CONNACK within the client's Maximum Packet Size.
//!
//! Spec: MQTT 5.0 section 3.2.

use std::sync::Arc;

use super::listener_restrictions::ListenerRules as _;
use super::{EngineConfig, Profile};
use crate::codec::packet::{ConnAck, ConnAckProperties, Packet, SITE_PROPERTY};
use crate::codec::{ReasonCode, Sensitive, UserProperties};
use crate::connection::{PendingConnect, slot_of};
use crate::engine::split_borrows::Deliveries;
use crate::session::SessionSlot;
use crate::types::{ConnectionId, ProtocolVersion, QoS};

impl Deliveries<'_> {
    /// Returns `false` if even the minimal CONNACK exceeds the client's Maximum Packet Size.
    pub(super) fn send_connack(
        &mut self,
        id: ConnectionId,
        session: SessionSlot,
        pending: &PendingConnect,
        keep_alive: u16,
    ) -> bool {
        let Some(session) = self.sessions.get(session) else { return false };
        let response_information = self.config.response_information(pending);
        let options = self.listeners().options_of(slot_of(id));
        let maximum_qos = (options.qos_max() != QoS::ExactlyOnce).then_some(options.qos_max());
        let retain_available = (!options.retain_available).then_some(false);
        let topic_alias_maximum = self.listeners().topic_alias_maximum(slot_of(id));
        let has_other_expiry = session.expiry_seconds != pending.session_expiry_seconds;
        self.counters.limits.session_expiry += u64::from(has_other_expiry);
        self.counters.limits.keep_alive += u64::from(keep_alive != pending.keep_alive_seconds);
        let packet_bytes_max =
            self.connections.get(id).map_or(self.config.mqtt.packet_bytes_max, |connection| {
                self.config.packet_bytes_max(connection)
            });
        let client_id = session.client_id.clone();
        let exchange = self.connections.get(id).and_then(|state| state.exchange.as_deref());
        let method = exchange.map(|exchange| Arc::clone(&exchange.method));
        let site = pending.wants_site.then(|| self.durable.site_id()).flatten();
        let site = site.map(|site| format!("{site:x}"));
        let site = site.as_deref().map(|site| (SITE_PROPERTY, site));
        let properties = ConnAckProperties {
            user_properties: UserProperties::from_pairs(site.as_slice()),
            session_expiry_seconds: has_other_expiry.then_some(session.expiry_seconds),
            receive_maximum: Some(self.config.mqtt.receive_maximum),
            packet_bytes_max: Some(packet_bytes_max),
            assigned_client_id: pending.is_client_id_assigned.then(|| client_id.as_str()),
            topic_alias_maximum: Some(topic_alias_maximum),
            maximum_qos,
            retain_available,
            server_keep_alive_seconds: (keep_alive != pending.keep_alive_seconds)
                .then_some(keep_alive),
            response_information: response_information.as_deref(),
            authentication_method: method.as_deref(),
            authentication_data: pending.authentication_data.as_deref().map(Sensitive),
            ..ConnAckProperties::default()
        };
        let properties = match self.config.mqtt.profile {
            Profile::Dunlin => properties,
            Profile::Mosquitto => properties.as_mosquitto(),
        };
        let session_present = pending.session_present;
        let packet = ConnAck { session_present, reason_code: ReasonCode::Success, properties };
        connack_fallbacks(packet)
            .into_iter()
            .any(|packet| self.outputs().send(slot_of(id), &Packet::ConnAck(packet)))
    }
}

impl EngineConfig {
    /// MQTT 3.1.1 has no Server Keep Alive, so those clients keep their requested value.
    pub(super) fn granted_keep_alive(
        &self,
        pending: &PendingConnect,
        version: ProtocolVersion,
    ) -> u16 {
        let (requested, most) = (pending.keep_alive_seconds, self.mqtt.keep_alive_max_seconds);
        match most {
            0 => requested,
            _ if !version.is_v5() => requested,
            _ if requested == 0 => most,
            _ => requested.min(most),
        }
    }

    /// Spec: MQTT 5.0 section 4.10.1 [MQTT-3.1.2-28].
    fn response_information(&self, pending: &PendingConnect) -> Option<String> {
        let pattern = self.mqtt.response_information.as_deref();
        let pattern = pattern.filter(|_| pending.wants_response_information)?;
        let text = pattern.replace("%c", pending.client_id.as_str());
        (text.len() <= usize::from(u16::MAX)).then_some(text)
    }
}

/// The full CONNACK, then shorter fallbacks without Response Information and topic aliases.
fn connack_fallbacks(packet: ConnAck<'_>) -> [ConnAck<'_>; 3] {
    let properties = ConnAckProperties { response_information: None, ..packet.properties };
    let without_hint = ConnAck { properties, ..packet };
    let properties = ConnAckProperties { topic_alias_maximum: None, ..properties };
    [packet, without_hint, ConnAck { properties, ..packet }]
}
