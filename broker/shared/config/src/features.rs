//! `[sys]`, `[redirect]` and `[delayed]`: what a broker does beside routing messages. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::mqtt::Mqtt;
use crate::validate::{range, well_formed};

/// Far from what a Maximum Packet Size or a text may hold.
const SERVER_REFERENCE_BYTES_MAX: usize = 1024;

/// `[sys]`: topics below `$SYS`, by Mosquitto's names. Each broker of a cluster has its own values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sys {
    /// Between two times that changed values are told, in seconds; 0: there are no such topics.
    pub interval_seconds: u16,
}

impl Default for Sys {
    /// Mosquitto's interval.
    fn default() -> Self {
        Self { interval_seconds: 10 }
    }
}

/// `[redirect]`: another server for clients that this one does not keep. MQTT 5.0 clients are told
/// it with reason code 0x9C. Spec: MQTT 5.0 section 4.11.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Redirect {
    /// Server Reference: as the clients take it, for example `mqtt-b.example:8883`. Told at a drain
    /// and at the end of the process, in place of "server shutting down".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_reference: Option<Arc<str>>,
    /// Whether every client is sent there that connects.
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
        let advice = "name the server that clients are to use, in 1 to 1024 bytes without control \
                      characters, as in \"mqtt-b.example:8883\"";
        well_formed(is_sendable, "redirect.server_reference", text, advice)
    }
}

/// `[delayed]`: `$delayed/<seconds>/<topic>`, what of it is held.
///
/// QoS 1 and 2 are kept by the cluster, unless `durability` is `memory`; the rest by this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Delayed {
    /// Messages held at one time by the cluster, and by this broker, there divided among the
    /// workers; 0: nothing is delayed, and these topics
    /// are like others.
    pub messages_max: u32,
    /// Bytes of these messages, divided likewise.
    pub bytes_max: u64,
    /// Longest delay, in seconds.
    pub seconds_max: u32,
}

impl Default for Delayed {
    /// A few for each of many devices, in a small part of the memory, for a month.
    fn default() -> Self {
        Self { messages_max: 10_000, bytes_max: 64 * 1024 * 1024, seconds_max: 30 * 24 * 3_600 }
    }
}

impl Delayed {
    pub(crate) fn validate(&self, mqtt: &Mqtt) -> Result<(), ConfigError> {
        if self.messages_max == 0 {
            return Ok(());
        }
        range("delayed.seconds_max", self.seconds_max, 1, u32::MAX)?;
        let (bytes, packet) = (self.bytes_max, mqtt.packet_bytes_max);
        if bytes < u64::from(packet) {
            return Err(ConfigError::DelayedBelowPacket { bytes, packet });
        }
        Ok(())
    }
}
