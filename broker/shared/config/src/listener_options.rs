//! Per-listener MQTT settings and limits: `[listeners.mqtt]` and `[listeners.limits]`. Pure.

use std::borrow::Cow;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::validate::check_range;
use crate::{ConfigError, KeyPath, ListenerError, ProtocolVersion};

/// Upper bound of a listener's connection limit.
pub(crate) const CONNECTIONS_MAX: u32 = 10_000_000;
/// Well below the maximum topic length.
pub(crate) const MOUNT_POINT_BYTES_MAX: usize = 1024;
/// Leaves most levels to clients.
pub(crate) const MOUNT_POINT_LEVELS_MAX: usize = 16;
/// Leaves space for the unique part of a client ID.
pub(crate) const ID_PREFIX_BYTES_MAX: usize = 64;

/// `[listeners.mqtt]`: MQTT features available on a listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ListenerMqtt {
    /// A topic prefix that confines clients: added to incoming topics and stripped from outgoing
    /// ones. ACLs apply to the full topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mount_point: Option<String>,
    /// Maximum QoS, 0 to 2. A higher PUBLISH closes the connection (0x9B); a higher SUBSCRIBE is
    /// downgraded. Spec: MQTT 5.0 section 3.2.2.3.4.
    pub qos_max: u8,
    /// Whether retained messages are allowed; if not, publishing one closes the connection (0x9A).
    /// Spec: MQTT 5.0 section 3.2.2.3.5.
    pub retain_available: bool,
    /// Accepted MQTT versions, from `3.1`, `3.1.1` and `5.0`; others are rejected (0x84).
    pub protocol_versions: Cow<'static, [ProtocolVersion]>,
    /// Whether clients without a client ID are assigned one; otherwise they are rejected (0x85).
    pub assign_client_ids: bool,
    /// The prefix of assigned client IDs; default: `dunlin-`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assigned_client_id_prefix: Option<String>,
    /// The required client ID prefix; other clients are rejected (0x87).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_client_id_prefix: Option<String>,
    /// Whether the username replaces the client ID. Anonymous clients are rejected (0x87).
    #[serde(skip_serializing_if = "is_default")]
    pub username_as_client_id: bool,
    /// Maximum payload size in bytes; larger messages are rejected (0x97). 0 (default): only
    /// `mqtt.packet_bytes_max` applies.
    #[serde(skip_serializing_if = "is_default")]
    pub payload_bytes_max: u32,
    /// Overrides `mqtt.topic_alias_maximum`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_alias_maximum: Option<u16>,
    /// Overrides `mqtt.topic_alias_maximum_outbound`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_alias_maximum_outbound: Option<u16>,
}

impl Default for ListenerMqtt {
    fn default() -> Self {
        Self::ALL
    }
}

impl ListenerMqtt {
    /// The default: all features enabled.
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
        check_range(at.join("mqtt.qos_max"), self.qos_max, 0, 2)?;
        if self.protocol_versions.is_empty() {
            return Err(ListenerError::NoVersion.for_listener(name));
        }
        if let Some(value) = self.mount_point.clone().filter(|value| !is_mount_point(value)) {
            return Err(ListenerError::MountPoint { value }.for_listener(name));
        }
        match self.assigned_client_id_prefix.clone() {
            Some(value)
                if value.len() > ID_PREFIX_BYTES_MAX || value.contains(char::is_control) =>
            {
                Err(ListenerError::IdPrefix { value }.for_listener(name))
            }
            _ => Ok(()),
        }
    }
}

/// Whether `text` is a valid prefix for client topics.
fn is_mount_point(text: &str) -> bool {
    let levels = text.bytes().filter(|byte| *byte == b'/').count();
    (1..=MOUNT_POINT_BYTES_MAX).contains(&text.len())
        && levels <= MOUNT_POINT_LEVELS_MAX
        && !text.starts_with('$')
        && !text.chars().any(|c| matches!(c, '+' | '#') || c.is_control())
}

/// `[listeners.limits]`: a listener's connection and rate limits.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(deny_unknown_fields, default)]
pub struct ListenerLimits {
    /// Maximum concurrent connections. 0 (default): one per 8 KiB of the memory budget, and at
    /// least 100,000.
    #[serde(skip_serializing_if = "is_default")]
    pub connections: u32,
    /// Connection rate limit; excess connections wait in the listen backlog. 0 (default): adapts to
    /// the broker's load.
    #[serde(skip_serializing_if = "is_default")]
    pub connections_per_second: u32,
    /// PUBLISH rate limit per client, unless the user's quota is lower. The broker pauses reading
    /// from faster clients. 0 (default): unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub client_publishes_per_second: u32,
    /// Byte rate limit per client; a packet needing over 30 seconds is too large. 0: unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub client_bytes_per_second: u64,
    /// PUBLISH rate limit across the listener's clients. 0 (default): unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub publishes_per_second: u32,
    /// Byte rate limit across the listener's clients. 0 (default): unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub bytes_per_second: u64,
}

impl ListenerLimits {
    pub(crate) fn validate(&self, at: &KeyPath) -> Result<(), ConfigError> {
        check_range(at.join("limits.connections"), self.connections, 0, CONNECTIONS_MAX)?;
        let per_second = self.connections_per_second;
        check_range(at.join("limits.connections_per_second"), per_second, 0, CONNECTIONS_MAX)
    }
}

/// The settings of a listener for HTTP publishing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ListenerHttp {
    /// Seconds until an idle connection is closed, 1 to 65,535. Set it above your load balancer's
    /// timeout. Default: 75.
    pub idle_timeout_seconds: NonZeroU16,
    /// Whether a message without subscribers gets 200 instead of 202, as from AWS IoT Core.
    pub always_200: bool,
}

impl Default for ListenerHttp {
    fn default() -> Self {
        Self { idle_timeout_seconds: const { NonZeroU16::new(75).unwrap() }, always_200: false }
    }
}
