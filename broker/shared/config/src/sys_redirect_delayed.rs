//! Settings of `$SYS` topics, client redirection and delayed messages. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::mqtt::Mqtt;
use crate::validate::{check_format, check_range};

/// Well below the MQTT packet and string size limits.
const SERVER_REFERENCE_BYTES_MAX: usize = 1024;

/// `[sys]`: Mosquitto-compatible `$SYS` topics. Values are per broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sys {
    /// The interval for publishing changed values, in seconds; 0 disables the topics.
    pub interval_seconds: u16,
}

impl Default for Sys {
    /// Mosquitto's interval.
    fn default() -> Self {
        Self { interval_seconds: 10 }
    }
}

/// `[redirect]`: redirects MQTT 5.0 clients to another server with reason code 0x9C. Spec: MQTT 5.0
/// section 4.11.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Redirect {
    /// The Server Reference, such as `mqtt-b.example:8883`. Sent on drain and shutdown instead of
    /// "server shutting down".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_reference: Option<Arc<str>>,
    /// Whether to redirect every new connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub refuse_connects: bool,
}

impl Redirect {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let Some(text) = &self.server_reference else {
            return if self.refuse_connects { Err(ConfigError::NoServerReference) } else { Ok(()) };
        };
        let is_sendable = (1..=SERVER_REFERENCE_BYTES_MAX).contains(&text.len())
            && !text.contains(char::is_control);
        let advice = "must be a server address of 1 to 1024 bytes without control characters, as \
            in \"mqtt-b.example:8883\"";
        check_format(is_sendable, "redirect.server_reference", text, advice)
    }
}

/// `[delayed]`: limits for messages to `$delayed/<seconds>/<topic>`.
///
/// QoS 1 and 2 messages are replicated unless `durability` is `memory`; others stay on this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Delayed {
    /// Maximum pending messages, for the cluster and, separately, for this broker.
    /// With 0, `$delayed` topics are ordinary topics.
    pub messages_max: u32,
    /// Maximum total size of pending messages, counted in the same way.
    pub bytes_max: u64,
    /// Maximum delay, in seconds.
    pub seconds_max: u32,
}

impl Default for Delayed {
    /// Allows a few messages per device of a large fleet, delayed by up to a month.
    fn default() -> Self {
        Self { messages_max: 10_000, bytes_max: 64 * 1024 * 1024, seconds_max: 30 * 24 * 3_600 }
    }
}

impl Delayed {
    pub(crate) fn validate(&self, mqtt: &Mqtt) -> Result<(), ConfigError> {
        if self.messages_max == 0 {
            return Ok(());
        }
        check_range("delayed.seconds_max", self.seconds_max, 1, u32::MAX)?;
        let (bytes, packet) = (self.bytes_max, mqtt.packet_bytes_max);
        if bytes < u64::from(packet) {
            return Err(ConfigError::DelayedBelowPacket { bytes, packet });
        }
        Ok(())
    }
}
