//! `[sessions]`, `[retained]` and `[limits]`, with defaults derived from the memory budget. Pure.

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::listener_options::{CONNECTIONS_MAX, ListenerLimits};
use crate::mqtt::Mqtt;
use crate::raw::is_default;
use crate::validate::{check_range, check_size};

/// Upper bound of a session's queue limit.
pub(crate) const QUEUED_MESSAGES_MAX: u32 = 100_000_000;
/// The broker cannot start with less memory.
const MEMORY_BYTES_MIN: u64 = 64 << 20;
/// Upper bound of a session's subscription limit.
const SUBSCRIPTIONS_MAX: u32 = 10_000_000;
/// The subscriptions that a session may have by default, if the broker has memory for them.
const SUBSCRIPTIONS_DEFAULT: u32 = 100_000;
/// The subscriptions that every session may have by default.
const SUBSCRIPTIONS_GUARANTEED: u32 = 1_000;

/// Default message cache size for durable sessions: about 50,000 messages of 512 bytes.
pub const DURABLE_CACHE_BYTES: u64 = 32 << 20;

/// Caps the default cache size, as a percentage of the memory budget.
const DURABLE_CACHE_PERCENT: u64 = 10;

/// The default memory budget, in percent of the system's limit. The rest is for the page cache of
/// the log, and for messages that arrive before a threshold is noticed.
pub const BUDGET_PERCENT: u64 = 75;

/// Percentage of the memory budget for in-memory session queues.
const QUEUED_PERCENT: u64 = 20;
/// Percentage of the memory budget for durable session queues.
const DURABLE_PERCENT: u64 = 20;
/// Percentage for retained messages. The three shares total 15 % below the backpressure threshold,
/// which leaves memory for connections.
const RETAINED_PERCENT: u64 = 15;
/// Bytes used by the smallest queued message, including its slot and references.
const MESSAGE_BYTES_MIN: u64 = 256;
/// Budget per durable session for the default session limit, including its connection and messages.
const BUDGET_PER_SESSION: u64 = 4 << 10;
/// Budget per connection for a listener's default connection limit.
const BUDGET_PER_CONNECTION: u64 = 8 << 10;
/// Floor of the default limit; small brokers rely on the memory thresholds instead.
const SESSIONS_DEFAULT_MIN: u64 = 1_000_000;
const CONNECTIONS_DEFAULT_MIN: u64 = 100_000;
/// The budget if neither the configuration nor the system specifies a memory size.
const BUDGET_UNKNOWN: u64 = 4 << 30;

/// `[sessions]`: session limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sessions {
    /// Maximum Session Expiry Interval, in seconds; longer requests are capped.
    pub expiry_max_seconds: u32,
    /// The expiry of MQTT 3 persistent sessions, which cannot request one, in seconds. 0 (default):
    /// `expiry_max_seconds`.
    #[serde(skip_serializing_if = "is_default")]
    pub mqtt3_expiry_seconds: u32,
    /// Maximum in-flight QoS 1 and 2 messages to a client.
    pub inflight_max: u16,
    /// Maximum queued messages per session.
    pub queued_messages_max: u32,
    /// Maximum queued bytes per session.
    pub queued_bytes_max: u64,
    /// Maximum in-flight bytes per in-memory session; one message is always allowed. 0 (default):
    /// the queue limit.
    #[serde(skip_serializing_if = "is_default")]
    pub inflight_bytes_max: u64,
    /// Maximum queued bytes across the broker's in-memory sessions. 0 (default): a fifth of the
    /// memory budget.
    #[serde(skip_serializing_if = "is_default")]
    pub queued_bytes_total_max: u64,
    /// Maximum queued messages across in-memory sessions, and separately across durable sessions. 0
    /// (default): one per 256 bytes (the smallest message) of the total byte limit.
    #[serde(skip_serializing_if = "is_default")]
    pub queued_messages_total_max: u64,
    /// Maximum subscriptions per session. Default: 1,000, and up to 100,000 while all subscriptions
    /// take less than half of `queued_bytes_total_max`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions_max: Option<u32>,
    /// Maximum durable sessions in the cluster. 0 (default): one per 4 KiB of the memory budget,
    /// and at least 1,000,000.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_max: u64,
    /// Maximum queued bytes across durable sessions. 0 (default): a fifth of the receiving broker's
    /// memory budget.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_bytes_max: u64,
    /// Each broker's memory cache for durable sessions' messages; the rest are read from disk. 0
    /// (default): 32 MiB, or a tenth of the memory budget if lower.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_cache_bytes: u64,
    /// How a session's full queue handles a new message; default: `drop_newest`.
    #[serde(skip_serializing_if = "is_default")]
    pub when_full: SessionWhenFull,
}

/// How a session's full queue handles a new message.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SessionWhenFull {
    /// Drops it for this session.
    #[default]
    #[serde(alias = "DropNewest")]
    DropNewest,
    /// Rejects it for all durable subscribers.
    #[serde(alias = "Refuse")]
    Refuse,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            expiry_max_seconds: 168 * 3_600,
            mqtt3_expiry_seconds: 0,
            inflight_max: 1_024,
            queued_messages_max: 10_000,
            queued_bytes_max: 64 * 1024 * 1024,
            inflight_bytes_max: 0,
            queued_bytes_total_max: 0,
            queued_messages_total_max: 0,
            subscriptions_max: None,
            durable_max: 0,
            durable_bytes_max: 0,
            durable_cache_bytes: 0,
            when_full: SessionWhenFull::DropNewest,
        }
    }
}

impl Sessions {
    /// Whether a full queue rejects messages.
    #[must_use]
    pub fn rejects_when_full(&self) -> bool {
        self.when_full == SessionWhenFull::Refuse
    }

    /// The most subscriptions that a session can have.
    #[must_use]
    pub fn subscription_limit(&self) -> usize {
        self.subscriptions_max.unwrap_or(SUBSCRIPTIONS_DEFAULT) as usize
    }

    /// The subscriptions that a session can have whatever the others do.
    #[must_use]
    pub fn subscriptions_guaranteed(&self) -> usize {
        self.subscriptions_max.unwrap_or(SUBSCRIPTIONS_GUARANTEED) as usize
    }

    pub(crate) fn validate(&self, mqtt: &Mqtt) -> Result<(), ConfigError> {
        let (inflight, queued) = (self.inflight_max, self.queued_messages_max);
        check_range("sessions.inflight_max", inflight, 1, u16::MAX)?;
        check_range(
            "sessions.subscriptions_max",
            self.subscription_limit() as u32,
            1,
            SUBSCRIPTIONS_MAX,
        )?;
        check_range("sessions.queued_messages_max", queued, 1, QUEUED_MESSAGES_MAX)?;
        // In Mosquitto, an empty queue accepts any message, and in-flight messages count
        // separately.
        if mqtt.is_strict() && queued < u32::from(inflight) {
            return Err(ConfigError::QueueBelowInflight { inflight, queued });
        }
        check_size("sessions.queued_bytes_max", self.queued_bytes_max, mqtt)?;
        let min = if self.durable_bytes_max == 0 { 0 } else { mqtt.packet_bytes_max.into() };
        check_range("sessions.durable_bytes_max", self.durable_bytes_max, min, u64::MAX)
    }

    /// Derives unset limits from the memory budget.
    #[must_use]
    pub fn with_budget(self, budget: Option<u64>) -> Self {
        let queued = nonzero_or(self.queued_bytes_total_max, percent(budget, QUEUED_PERCENT));
        let durable = nonzero_or(self.durable_bytes_max, percent(budget, DURABLE_PERCENT));
        let cache = DURABLE_CACHE_BYTES.min(percent(budget, DURABLE_CACHE_PERCENT));
        let messages = queued.max(durable) / MESSAGE_BYTES_MIN;
        let sessions = budget.unwrap_or(BUDGET_UNKNOWN) / BUDGET_PER_SESSION;
        Self {
            durable_max: nonzero_or(self.durable_max, sessions.max(SESSIONS_DEFAULT_MIN)),
            queued_bytes_total_max: queued,
            durable_bytes_max: durable,
            durable_cache_bytes: nonzero_or(self.durable_cache_bytes, cache),
            queued_messages_total_max: nonzero_or(self.queued_messages_total_max, messages),
            ..self
        }
    }
}

impl ListenerLimits {
    /// As [`Sessions::with_budget`].
    #[must_use]
    pub fn with_budget(self, budget: Option<u64>) -> Self {
        let fitting = budget.unwrap_or(BUDGET_UNKNOWN) / BUDGET_PER_CONNECTION;
        let default = fitting.clamp(CONNECTIONS_DEFAULT_MIN, CONNECTIONS_MAX.into());
        Self { connections: nonzero_or(self.connections.into(), default) as u32, ..self }
    }
}

/// `[retained]`: retained message limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Retained {
    /// Maximum retained messages in the cluster.
    pub messages_max: u64,
    /// Maximum total size, including topics. 0 (default): 15 % of the receiving broker's memory
    /// budget.
    #[serde(skip_serializing_if = "is_default")]
    pub bytes_max: u64,
    /// Maximum lifetime in seconds, regardless of the Message Expiry Interval. 0 (default): no
    /// limit.
    #[serde(skip_serializing_if = "is_default")]
    pub expiry_max_seconds: u32,
    /// Whether a retained message is delivered only while its publisher is still authorised.
    #[serde(skip_serializing_if = "is_default")]
    pub check_source: bool,
}

impl Default for Retained {
    fn default() -> Self {
        Self { messages_max: 1_000_000, bytes_max: 0, expiry_max_seconds: 0, check_source: false }
    }
}

impl Retained {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        check_range("retained.messages_max", self.messages_max, 1, u64::MAX)
    }

    /// As [`Sessions::with_budget`].
    #[must_use]
    pub fn with_budget(self, budget: Option<u64>) -> Self {
        Self { bytes_max: nonzero_or(self.bytes_max, percent(budget, RETAINED_PERCENT)), ..self }
    }
}

/// `[limits]`: process-wide limits.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Maximum connections. 0 (default): derived from the open file limit, so that excess clients
    /// are rejected instead of waiting in the listen backlog.
    pub connections_max: u32,
    /// Maximum connected clients plus offline sessions. A client with a session can always
    /// reconnect. 0 (default): unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub clients_max: u32,
    /// Maximum connections per IP address. 0 (default): unlimited, as sites may be behind NAT.
    pub connections_per_address_max: u32,
    /// Maximum connections with distinct client IDs per user, unless the user's quota is lower. 0
    /// (default): unlimited, as fleets may share a user.
    pub connections_per_user_max: u32,
    /// The memory budget in bytes. At 70 % the busiest publishers are paused; at 85 % new clients
    /// are rejected. 0 (default): 75 % of the machine's memory, or of the cgroup limit if lower.
    pub memory_bytes_max: u64,
    /// How long a stream, consumer group or integration queue is kept after its definition is
    /// removed; default: 86,400 (24 hours). With 0 it is deleted immediately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orphan_retention_seconds: Option<u32>,
}

impl Limits {
    /// The default of `orphan_retention_seconds`. A change requires a new feature level.
    pub const ORPHAN_RETENTION_SECONDS: u32 = 24 * 3_600;

    /// The configured or default retention period of orphans, in seconds.
    #[must_use]
    pub fn orphan_retention(&self) -> u32 {
        self.orphan_retention_seconds.unwrap_or(Self::ORPHAN_RETENTION_SECONDS)
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let min = if self.memory_bytes_max == 0 { 0 } else { MEMORY_BYTES_MIN };
        check_range("limits.memory_bytes_max", self.memory_bytes_max, min, u64::MAX)
    }
}

pub(crate) const fn nonzero_or(configured: u64, otherwise: u64) -> u64 {
    if configured == 0 { otherwise } else { configured }
}

pub(crate) fn percent(budget: Option<u64>, percent: u64) -> u64 {
    budget.unwrap_or(BUDGET_UNKNOWN) / 100 * percent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_storage_limits_stay_well_below_the_first_memory_watermark() {
        for budget in [64 << 20, 512 << 20, 64 << 30] {
            let sessions = Sessions::default().with_budget(Some(budget));
            let retained = Retained::default().with_budget(Some(budget)).bytes_max;
            let queued = sessions.queued_bytes_total_max;
            let durable = sessions.durable_bytes_max;
            assert!(queued + durable + retained < budget / 100 * 60, "{budget}");
            assert!(queued.min(durable).min(retained) > budget / 100 * 14, "{budget}");
            let messages = sessions.queued_messages_total_max;
            assert_eq!(messages, queued / MESSAGE_BYTES_MIN);
            let cache = sessions.durable_cache_bytes;
            assert!(cache <= 32 << 20 && cache <= budget / 10 && cache > 6 << 20, "{cache}");
        }
    }

    #[test]
    fn configured_limits_apply_regardless_of_the_memory_budget() {
        let configured = Sessions {
            queued_bytes_total_max: 1,
            queued_messages_total_max: 2,
            durable_bytes_max: 3,
            durable_cache_bytes: 4,
            durable_max: 5,
            ..Sessions::default()
        };
        assert_eq!(configured.with_budget(Some(1 << 30)), configured);
        assert_eq!(configured.with_budget(None), configured);
        let retained = Retained { bytes_max: 4, ..Retained::default() };
        assert_eq!(retained.with_budget(Some(1 << 30)), retained);
    }
}
