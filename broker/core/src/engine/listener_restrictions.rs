//! Per-listener MQTT restrictions and mount points.
//!
//! These checks are skipped when all listeners use the defaults.

use std::borrow::Cow;

use broker_config::{ListenerMqtt, ProtocolVersion as Configured};

use super::delayed;
use super::{EngineConfig, Profile};
use crate::codec::ReasonCode;
use crate::codec::packet::{Connect, Publish};
use crate::connection::{ConnectionSlot, Connections};
use crate::session::{SessionSlot, Sessions};
use crate::topic::TopicFilter;
use crate::types::{ProtocolVersion, QoS};

/// Longest topic. Spec: MQTT 5.0 section 1.5.4.
const TOPIC_BYTES_MAX: usize = u16::MAX as usize;

/// The default listener options.
static ALL: ListenerMqtt = ListenerMqtt::ALL;

/// Checks derived from a listener's configuration.
pub(super) trait ListenerRules {
    /// Highest QoS.
    fn qos_max(&self) -> QoS;
    /// Whether a payload is within the listener's limit.
    fn takes_payload(&self, payload: &[u8]) -> bool;
    /// Checks a CONNECT against the listener's restrictions.
    fn check_connect(&self, connect: &Connect<'_>, profile: Profile) -> Result<(), ReasonCode>;
    /// Spec: MQTT 5.0 sections 3.2.2.3.4 and 3.2.2.3.5 [MQTT-3.2.2-12] [MQTT-3.2.2-13].
    fn check_message(&self, qos: QoS, retain: bool) -> Result<(), ReasonCode>;
    /// Prepends the mount point. Fails if the result is too long or has too many levels.
    fn mounted<'a>(&self, topic: &'a str, levels_max: usize) -> Result<Cow<'a, str>, ReasonCode>;
    /// Prepends the mount point to a filter, after any share name.
    fn mounted_filter(&self, text: &str) -> Option<String>;
}

impl ListenerRules for ListenerMqtt {
    fn qos_max(&self) -> QoS {
        QoS::from_u8(self.qos_max).unwrap_or(QoS::ExactlyOnce)
    }

    fn takes_payload(&self, payload: &[u8]) -> bool {
        self.payload_bytes_max == 0 || payload.len() <= self.payload_bytes_max as usize
    }

    fn check_connect(&self, connect: &Connect<'_>, profile: Profile) -> Result<(), ReasonCode> {
        let version = match connect.version {
            ProtocolVersion::V31 => Configured::V31,
            ProtocolVersion::V311 => Configured::V311,
            ProtocolVersion::V5 => Configured::V5,
        };
        if !self.protocol_versions.contains(&version) {
            return Err(ReasonCode::UnsupportedProtocolVersion);
        }
        if connect.client_id.is_empty() && !self.assign_client_ids {
            return Err(match profile {
                Profile::Mosquitto if connect.version.is_v5() => ReasonCode::UnspecifiedError,
                _ => ReasonCode::ClientIdentifierNotValid,
            });
        }
        let Some(will) = &connect.will else { return Ok(()) };
        if !self.takes_payload(will.payload) {
            return Err(ReasonCode::PacketTooLarge);
        }
        self.check_message(will.qos, will.retain)
    }

    fn check_message(&self, qos: QoS, retain: bool) -> Result<(), ReasonCode> {
        if qos as u8 > self.qos_max {
            return Err(ReasonCode::QoSNotSupported);
        }
        if retain && !self.retain_available {
            return Err(ReasonCode::RetainNotSupported);
        }
        Ok(())
    }

    fn mounted<'a>(&self, topic: &'a str, levels_max: usize) -> Result<Cow<'a, str>, ReasonCode> {
        let Some(mount) = &self.mount_point else { return Ok(topic.into()) };
        let whole = format!("{mount}{topic}");
        let levels = whole.bytes().filter(|byte| *byte == b'/').count() + 1;
        match levels > levels_max || whole.len() > TOPIC_BYTES_MAX {
            true => Err(ReasonCode::TopicNameInvalid),
            false => Ok(whole.into()),
        }
    }

    fn mounted_filter(&self, text: &str) -> Option<String> {
        let mount = self.mount_point.as_deref()?;
        let filter = TopicFilter::parse_unbounded(text).ok()?.filter();
        Some(format!("{}{mount}{filter}", &text[..text.len() - filter.len()]))
    }
}

impl EngineConfig {
    /// The MQTT options of a listener.
    pub(super) fn listener_options(&self, listener: u8) -> &ListenerMqtt {
        self.listeners.get(usize::from(listener)).unwrap_or(&ALL)
    }
}

/// Looks up the listener options of the engine's clients.
#[derive(Clone, Copy)]
pub(super) struct Listeners<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a Connections,
    pub(super) sessions: &'a Sessions,
}

impl<'a> Listeners<'a> {
    /// The options of a connection's listener.
    pub(super) fn options_of(self, slot: ConnectionSlot) -> &'a ListenerMqtt {
        match self.connections.at(slot) {
            Some(connection) if !self.config.listeners.is_empty() => {
                self.config.listener_options(connection.listener)
            }
            _ => &ALL,
        }
    }

    /// The options of a session's listener.
    pub(super) fn options_of_session(self, slot: SessionSlot) -> &'a ListenerMqtt {
        let connection = self.sessions.get(slot).and_then(|session| session.connection);
        connection.map_or(&ALL, |connection| self.options_of(connection))
    }

    pub(super) fn topic_alias_maximum(self, slot: ConnectionSlot) -> u16 {
        self.options_of(slot).topic_alias_maximum.unwrap_or(self.config.mqtt.topic_alias_maximum)
    }

    /// Whether the payload exceeds the listener's limit.
    pub(super) fn is_payload_too_large(self, slot: ConnectionSlot, publish: &Publish<'_>) -> bool {
        !self.config.listeners.is_empty() && !self.options_of(slot).takes_payload(publish.payload)
    }

    /// Prepends the mount point to `named`. Fails if the listener does not allow the PUBLISH.
    pub(super) fn topic_on_listener<'p>(
        self,
        slot: ConnectionSlot,
        publish: &Publish<'_>,
        named: &'p str,
    ) -> Result<Cow<'p, str>, ReasonCode> {
        self.config.mounted_topic(self.options_of(slot), publish, named)
    }
}

impl EngineConfig {
    /// As [`Listeners::topic_on_listener`], for a listener with these options.
    #[inline]
    pub(super) fn mounted_topic<'p>(
        &self,
        options: &ListenerMqtt,
        publish: &Publish<'_>,
        named: &'p str,
    ) -> Result<Cow<'p, str>, ReasonCode> {
        options.check_message(publish.qos, publish.retain)?;
        let levels_max = self.mqtt.topic_levels_max as usize;
        match delayed::parse(named).filter(|_| self.is_delayed(named)) {
            Some((_, topic)) if options.mount_point.is_some() => {
                let delay = &named[..named.len() - topic.len()];
                let topic = options.mounted(topic, levels_max)?;
                Ok(format!("{delay}{topic}").into())
            }
            _ => options.mounted(named, levels_max),
        }
    }
}
