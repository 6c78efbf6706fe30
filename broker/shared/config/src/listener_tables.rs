//! `[listeners.mqtt]` and `[listeners.limits]`: their keys, defaults and ranges. Pure.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::validate::range;
use crate::{ConfigError, KeyPath, ListenerError, ProtocolVersion};

/// Connections of one listener.
pub(crate) const CONNECTIONS_MAX: u32 = 10_000_000;
/// Far below what a topic may hold.
pub(crate) const MOUNT_POINT_BYTES_MAX: usize = 1024;
/// Leaves most levels to clients.
pub(crate) const MOUNT_POINT_LEVELS_MAX: usize = 16;
/// Leaves room for what tells identifiers apart.
pub(crate) const ID_PREFIX_BYTES_MAX: usize = 64;

/// `[listeners.mqtt]`: what of the protocol a listener's clients may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ListenerMqtt {
    /// Put before every topic that its clients name, and taken away again from what they get: they
    /// see no other topics. Rights are asked for whole topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mount_point: Option<String>,
    /// Highest QoS, 0 to 2: a PUBLISH above ends the connection (0x9B), a SUBSCRIBE above is granted
    /// this one. Spec: MQTT 5.0 section 3.2.2.3.4.
    pub qos_max: u8,
    /// Whether messages may be retained; where not, one ends the connection (0x9A).
    /// Spec: MQTT 5.0 section 3.2.2.3.5.
    pub retain_available: bool,
    /// Versions of the protocol that are taken: `3.1`, `3.1.1` and `5.0`; others get 0x84.
    pub protocol_versions: Cow<'static, [ProtocolVersion]>,
    /// Whether a client without identifier is given one; where not, it is refused (0x85).
    pub assign_client_ids: bool,
    /// How identifiers begin that the broker assigns; default: `dunlin-`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assigned_client_id_prefix: Option<String>,
    /// How the identifier of each client must begin; others are refused (0x87).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_client_id_prefix: Option<String>,
    /// Whether the user's name replaces the client's identifier. Anonymous clients are refused (0x87).
    #[serde(skip_serializing_if = "is_default")]
    pub username_as_client_id: bool,
    /// Largest payload, in bytes; a message with more is refused (0x97). 0 (default): what fits in
    /// `mqtt.packet_bytes_max`.
    #[serde(skip_serializing_if = "is_default")]
    pub payload_bytes_max: u32,
    /// In place of `mqtt.topic_alias_maximum`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_alias_maximum: Option<u16>,
    /// In place of `mqtt.topic_alias_maximum_outbound`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_alias_maximum_outbound: Option<u16>,
}

impl Default for ListenerMqtt {
    fn default() -> Self {
        Self::ALL
    }
}

impl ListenerMqtt {
    /// All of the protocol: the default.
    pub const ALL: Self = Self {
        mount_point: None,
        qos_max: 2,
        retain_available: true,
        protocol_versions: Cow::Borrowed(&ProtocolVersion::ALL),
        assign_client_ids: true,
        assigned_client_id_prefix: None,
        required_client_id_prefix: None,
        username_as_client_id: false,
        payload_bytes_max: 0,
        topic_alias_maximum: None,
        topic_alias_maximum_outbound: None,
    };

    pub(crate) fn validate(&self, name: &str, at: &KeyPath) -> Result<(), ConfigError> {
        range(at.join("mqtt.qos_max"), self.qos_max, 0, 2)?;
        if self.protocol_versions.is_empty() {
            return Err(ListenerError::NoVersion.of(name));
        }
        if let Some(value) = self.mount_point.clone().filter(|value| !is_mount_point(value)) {
            return Err(ListenerError::MountPoint { value }.of(name));
        }
        match self.assigned_client_id_prefix.clone() {
            Some(value)
                if value.len() > ID_PREFIX_BYTES_MAX || value.contains(char::is_control) =>
            {
                Err(ListenerError::IdPrefix { value }.of(name))
            }
            _ => Ok(()),
        }
    }
}

/// The beginning of a topic that clients can have.
fn is_mount_point(text: &str) -> bool {
    let levels = text.bytes().filter(|byte| *byte == b'/').count();
    (1..=MOUNT_POINT_BYTES_MAX).contains(&text.len())
        && levels <= MOUNT_POINT_LEVELS_MAX
        && !text.starts_with('$')
        && !text.chars().any(|c| matches!(c, '+' | '#') || c.is_control())
}

/// `[listeners.limits]`: how many clients a listener takes, and how fast.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(deny_unknown_fields, default)]
pub struct ListenerLimits {
    /// Network Connections at one time. 0 (default): one for each 8 KiB of the memory budget, and at
    /// least 100,000.
    #[serde(skip_serializing_if = "is_default")]
    pub connections: u32,
    /// Network Connections accepted in a second; more wait in the kernel's backlog. 0 (default): as
    /// many as the machine takes in beside its other work.
    #[serde(skip_serializing_if = "is_default")]
    pub connections_per_second: u32,
    /// PUBLISH packets a second that each client is read, if its user's quota is not less; what
    /// is beyond waits in the client. 0 (default): any number, as only the operator of a fleet
    /// knows what its devices send.
    #[serde(skip_serializing_if = "is_default")]
    pub client_publishes_per_second: u32,
    /// Bytes of them; packets that would take longer than 30 seconds are too large. 0: any number.
    #[serde(skip_serializing_if = "is_default")]
    pub client_bytes_per_second: u64,
    /// PUBLISH packets a second that all clients of the listener together are read. 0 (default):
    /// any number.
    #[serde(skip_serializing_if = "is_default")]
    pub publishes_per_second: u32,
    /// Bytes of them. 0 (default): any number.
    #[serde(skip_serializing_if = "is_default")]
    pub bytes_per_second: u64,
}

impl ListenerLimits {
    pub(crate) fn validate(&self, at: &KeyPath) -> Result<(), ConfigError> {
        range(at.join("limits.connections"), self.connections, 0, CONNECTIONS_MAX)?;
        let per_second = self.connections_per_second;
        range(at.join("limits.connections_per_second"), per_second, 0, CONNECTIONS_MAX)
    }
}
