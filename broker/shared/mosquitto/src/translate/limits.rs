//! Translates packet and session limits, with Mosquitto's defaults. Pure.

use broker_config::{Limits, Mqtt, Sessions};

use super::Translator;
use super::protocol::topic_aliases;
use crate::model::MosquittoConfig;

/// Mosquitto 2.1's default. Earlier versions had no limit.
const PACKET_BYTES_MAX: u32 = 2_000_000;
/// The broker's minimum memory budget.
const MEMORY_BYTES_MIN: u64 = 64 << 20;
const INFLIGHT_MAX: u16 = 20;
const QUEUED_MESSAGES_MAX: u32 = 1_000;
/// Represents "unlimited": the largest configurable value.
pub(super) const QUEUED_MESSAGES_UNLIMITED: u32 = 100_000_000;
/// Represents "unlimited": more than any machine has, but valid in TOML.
const BYTES_UNLIMITED: u64 = 1 << 50;
/// The protocol maximum. Spec: MQTT 5.0 section 1.5.5, plus the fixed header.
pub(super) const PACKET_BYTES_PROTOCOL: u32 = 268_435_455 + 5;
/// Mosquitto accepts 200 separators.
const TOPIC_LEVELS_MAX: u16 = 201;
/// The largest configurable value, since Mosquitto has no limit.
const SUBSCRIPTIONS_MAX: u32 = 10_000_000;
const HOUR: u64 = 3_600;

impl Translator<'_> {
    pub(super) fn mqtt(&mut self, config: &MosquittoConfig) -> Mqtt {
        let global = &config.global;
        let defaults = Mqtt::default();
        let asked = global.integer("max_packet_size").and_then(|bytes| u32::try_from(bytes).ok());
        let packet_bytes_max = asked.unwrap_or(PACKET_BYTES_MAX).min(PACKET_BYTES_PROTOCOL);
        Mqtt {
            message_expiry_max_seconds: 0,
            on_denial: defaults.on_denial,
            emqx_compatibility: false,
            packet_bytes_max,
            receive_maximum: inflight(config),
            topic_alias_maximum: topic_aliases(&config.listeners[0], "max_topic_alias"),
            topic_alias_maximum_outbound: topic_aliases(
                &config.listeners[0],
                "max_topic_alias_broker",
            ),
            response_information: None,
            keep_alive_max_seconds: match global.integer("max_keepalive") {
                Some(seconds @ 1..65_535) => u16::try_from(seconds).unwrap_or(u16::MAX),
                // Mosquitto's default: accept the client's value.
                _ => 0,
            },
            topic_levels_max: TOPIC_LEVELS_MAX,
            client_id_bytes_max: defaults.client_id_bytes_max,
            connect_timeout_seconds: defaults.connect_timeout_seconds,
            output_bytes_max: defaults.output_bytes_max,
            shared_subscription_strategy: defaults.shared_subscription_strategy,
            upgrade_outgoing_qos: global.bool("upgrade_outgoing_qos") == Some(true),
            profile: defaults.profile,
        }
    }

    /// Process-wide limits, such as `memory_limit` and `global_max_clients`.
    pub(super) fn limits(&mut self, config: &MosquittoConfig) -> Limits {
        let positive = |name| config.global.integer(name).filter(|count| *count > 0);
        let asked = positive("memory_limit").and_then(|bytes| u64::try_from(bytes).ok());
        let memory_bytes_max = asked.map_or(0, |bytes| bytes.max(MEMORY_BYTES_MIN));
        if let Some(setting) = config.global.get("memory_limit").filter(|_| asked.is_some()) {
            let what = match asked == Some(memory_bytes_max) {
                true => {
                    "publishers are paused at 70% of the limit, and new clients are rejected at 85%"
                }
                false => "raised to the minimum of 64 MiB",
            };
            self.warn(Some(&setting.at), format!("memory_limit: {what}"));
        }
        let count = |name| positive(name).map_or(0, |n| u32::try_from(n).unwrap_or(u32::MAX));
        Limits {
            connections_max: count("global_max_connections"),
            clients_max: count("global_max_clients"),
            memory_bytes_max,
            orphan_retention_seconds: self.orphan_retention(config),
            ..Limits::default()
        }
    }

    /// Parsed strictly, because reading `24h` as 24 seconds would delete data.
    fn orphan_retention(&mut self, config: &MosquittoConfig) -> Option<u32> {
        let name = "orphan_retention_seconds";
        let setting = config.global.get(name)?;
        let seconds = setting.text.parse().ok();
        if seconds.is_none() {
            self.errors.push(crate::error::ConfError::Value {
                at: setting.at.clone(),
                name,
                value: setting.text.clone(),
                expected: "a number of seconds, such as 86400".to_owned(),
            });
        }
        seconds
    }

    pub(super) fn sessions(&mut self, config: &MosquittoConfig, is_persistent: bool) -> Sessions {
        let global = &config.global;
        let positive = |name| global.integer(name).filter(|count| *count > 0);
        // Zero or less means unlimited.
        let queued_messages_max = match global.integer("max_queued_messages") {
            None => QUEUED_MESSAGES_MAX,
            Some(count) => u32::try_from(count)
                .ok()
                .filter(|count| *count > 0)
                .map_or(QUEUED_MESSAGES_UNLIMITED, |count| count.min(QUEUED_MESSAGES_UNLIMITED)),
        };
        let bytes = |name| positive(name).map_or(BYTES_UNLIMITED, i64::unsigned_abs);
        if let Some(setting) = global.get("max_inflight_bytes")
            && is_persistent
            && positive("max_inflight_bytes").is_some()
        {
            let what = "with persistence, the in-flight messages of a persistent session are \
                limited by count; use `max_inflight_messages`";
            self.warn(Some(&setting.at), format!("max_inflight_bytes: {what}"));
        }
        let clients = positive("global_max_clients");
        Sessions {
            expiry_max_seconds: self.expiration(config),
            inflight_max: inflight(config),
            inflight_bytes_max: bytes("max_inflight_bytes"),
            queued_messages_max,
            queued_bytes_max: bytes("max_queued_bytes"),
            subscriptions_max: Some(SUBSCRIPTIONS_MAX),
            durable_max: clients.map_or(Sessions::default().durable_max, i64::unsigned_abs),
            ..Sessions::default()
        }
    }

    /// `persistent_client_expiration` in seconds. If unset, the client's expiry interval applies.
    fn expiration(&mut self, config: &MosquittoConfig) -> u32 {
        let Some(setting) = config.global.get("persistent_client_expiration") else {
            return u32::MAX;
        };
        let word = setting.text.split(' ').next().unwrap_or_default();
        let unit = |suffix| match suffix {
            's' => Some(1),
            'h' => Some(HOUR),
            'd' => Some(24 * HOUR),
            'w' => Some(7 * 24 * HOUR),
            'm' => Some(30 * 24 * HOUR),
            'y' => Some(365 * 24 * HOUR),
            _ => None,
        };
        let seconds = word.char_indices().next_back().and_then(|(at, suffix)| {
            let count: u64 = word[..at].parse().ok().filter(|count| *count > 0)?;
            count.checked_mul(unit(suffix)?)
        });
        match seconds {
            Some(seconds) => u32::try_from(seconds).unwrap_or(u32::MAX),
            None => {
                self.errors.push(crate::error::ConfError::Value {
                    at: setting.at.clone(),
                    name: "persistent_client_expiration",
                    value: setting.text.clone(),
                    expected: "a number followed by h, d, w, m or y, such as 14d".to_owned(),
                });
                u32::MAX
            }
        }
    }
}

/// The in-flight limit per direction; 0 means unlimited.
fn inflight(config: &MosquittoConfig) -> u16 {
    match config.global.integer("max_inflight_messages") {
        None => INFLIGHT_MAX,
        Some(..=0) => u16::MAX,
        Some(count) => u16::try_from(count).unwrap_or(u16::MAX),
    }
}

/// Contrary to its manual, Mosquitto 2.0 disables `check_retain_source` by default.
pub(super) fn retained(config: &MosquittoConfig) -> broker_config::Retained {
    let check_source = config.global.bool("check_retain_source") == Some(true);
    broker_config::Retained { check_source, ..Default::default() }
}
