//! `[sessions]`, `[retained]` and `[limits]`, and what of them follows from the memory budget. Pure.

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::listener_tables::{CONNECTIONS_MAX, ListenerLimits};
use crate::mqtt::Mqtt;
use crate::raw::{is_default, is_u32};
use crate::validate::{holds_packet, range};

/// Queue limit of one Session.
pub(crate) const QUEUED_MESSAGES_MAX: u32 = 100_000_000;
/// Below it the broker would not come up.
const MEMORY_BYTES_MIN: u64 = 64 << 20;
/// Subscriptions of one Session.
const SUBSCRIPTIONS_MAX: u32 = 10_000_000;
const SUBSCRIPTIONS_DEFAULT: u32 = 1_000;

/// Bytes of queued messages of durable sessions in memory, where there is that much: what fifty
/// thousand messages of half a kilobyte take.
pub const DURABLE_CACHE_BYTES: u64 = 32 << 20;

/// Percent of the memory budget that they have at most, unless it is configured.
const DURABLE_CACHE_PERCENT: u64 = 10;

/// The default memory budget, in percent of the system's limit. The rest is for the page cache of
/// the log, and for messages that arrive before a threshold is noticed.
pub const BUDGET_PERCENT: u64 = 75;

/// Percent of the memory budget that all queues of sessions that are not durable may have.
const QUEUED_PERCENT: u64 = 20;
/// The same for durable sessions.
const DURABLE_PERCENT: u64 = 20;
/// The same for retained messages. With the two above this stays 15 % below the mark from which
/// publishers are held back, so that the defaults leave connections room and never reach it.
const RETAINED_PERCENT: u64 = 15;
/// What the smallest message takes in a queue, in bytes: its place and what points at it included.
const MESSAGE_BYTES_MIN: u64 = 256;
/// The budget for each durable session that is allowed by default. It leaves room for the session's
/// connection and its messages.
const BUDGET_PER_SESSION: u64 = 4 << 10;
/// The same for a connection of a listener.
const BUDGET_PER_CONNECTION: u64 = 8 << 10;
/// Small brokers allow so many, and rely on the marks of the budget.
const SESSIONS_DEFAULT_MIN: u64 = 1_000_000;
const CONNECTIONS_DEFAULT_MIN: u64 = 100_000;
/// The budget where neither the configuration nor the system says what there is: what a small
/// server has.
const BUDGET_UNKNOWN: u64 = 4 << 30;

/// `[sessions]`: limits of a Session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sessions {
    /// Longest Session Expiry Interval, in seconds; a client that asks for more is given this.
    pub expiry_max_seconds: u32,
    /// Unacknowledged QoS 1 and 2 messages on their way to one client.
    pub inflight_max: u16,
    /// Messages queued for one Session.
    pub queued_messages_max: u32,
    /// Bytes queued for one Session.
    pub queued_bytes_max: u64,
    /// Bytes of unacknowledged messages on their way to one client whose session ends with its
    /// connection or its broker; one message always may. 0 (default): as many as may be queued.
    #[serde(skip_serializing_if = "is_default")]
    pub inflight_bytes_max: u64,
    /// Bytes queued for all Sessions of the broker together that end with their connections or their
    /// broker. 0 (default): a fifth of the memory budget, so that queues never make memory scarce.
    #[serde(skip_serializing_if = "is_default")]
    pub queued_bytes_total_max: u64,
    /// Messages queued for all of them together, and as many again for all durable ones. 0
    /// (default): one for each 256 bytes that the queues may have together, as the smallest
    /// message takes that much.
    #[serde(skip_serializing_if = "is_default")]
    pub queued_messages_total_max: u64,
    /// Subscriptions of one Session. Default 1,000: more than any device holds, and it bounds what
    /// one client can make the routing tables of all brokers hold.
    #[serde(skip_serializing_if = "is_u32::<SUBSCRIPTIONS_DEFAULT>")]
    pub subscriptions_max: u32,
    /// Sessions that outlive their connections, in the whole cluster. 0 (default): one for each 4 KiB
    /// of the memory budget, and at least 1,000,000.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_max: u64,
    /// Bytes queued for all of them together. 0 (default): a fifth of the memory budget of the
    /// broker that takes the message.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_bytes_max: u64,
    /// Bytes of those messages that each broker keeps in memory, as they are read from there at once;
    /// the others are on its disk. 0 (default): 32 MiB, or a tenth of the memory budget if that is
    /// less.
    #[serde(skip_serializing_if = "is_default")]
    pub durable_cache_bytes: u64,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            expiry_max_seconds: 168 * 3_600,
            inflight_max: 1_024,
            queued_messages_max: 10_000,
            queued_bytes_max: 64 * 1024 * 1024,
            inflight_bytes_max: 0,
            queued_bytes_total_max: 0,
            queued_messages_total_max: 0,
            subscriptions_max: SUBSCRIPTIONS_DEFAULT,
            durable_max: 0,
            durable_bytes_max: 0,
            durable_cache_bytes: 0,
        }
    }
}

impl Sessions {
    pub(crate) fn validate(&self, mqtt: &Mqtt) -> Result<(), ConfigError> {
        let (inflight, queued) = (self.inflight_max, self.queued_messages_max);
        range("sessions.inflight_max", inflight, 1, u16::MAX)?;
        range("sessions.subscriptions_max", self.subscriptions_max, 1, SUBSCRIPTIONS_MAX)?;
        range("sessions.queued_messages_max", queued, 1, QUEUED_MESSAGES_MAX)?;
        // For Mosquitto, an empty queue takes any message, and what is in flight counts apart.
        if mqtt.is_strict() && queued < u32::from(inflight) {
            return Err(ConfigError::QueueBelowInflight { inflight, queued });
        }
        holds_packet("sessions.queued_bytes_max", self.queued_bytes_max, mqtt)?;
        let min = if self.durable_bytes_max == 0 { 0 } else { mqtt.packet_bytes_max.into() };
        range("sessions.durable_bytes_max", self.durable_bytes_max, min, u64::MAX)
    }

    /// Gives the limits that the configuration leaves open their share of a memory budget.
    #[must_use]
    pub fn within(self, budget: Option<u64>) -> Self {
        let queued = or(self.queued_bytes_total_max, percent(budget, QUEUED_PERCENT));
        let durable = or(self.durable_bytes_max, percent(budget, DURABLE_PERCENT));
        let cache = DURABLE_CACHE_BYTES.min(percent(budget, DURABLE_CACHE_PERCENT));
        let messages = queued.max(durable) / MESSAGE_BYTES_MIN;
        let sessions = budget.unwrap_or(BUDGET_UNKNOWN) / BUDGET_PER_SESSION;
        Self {
            durable_max: or(self.durable_max, sessions.max(SESSIONS_DEFAULT_MIN)),
            queued_bytes_total_max: queued,
            durable_bytes_max: durable,
            durable_cache_bytes: or(self.durable_cache_bytes, cache),
            queued_messages_total_max: or(self.queued_messages_total_max, messages),
            ..self
        }
    }
}

impl ListenerLimits {
    /// As [`Sessions::within`].
    #[must_use]
    pub fn within(self, budget: Option<u64>) -> Self {
        let fitting = budget.unwrap_or(BUDGET_UNKNOWN) / BUDGET_PER_CONNECTION;
        let default = fitting.clamp(CONNECTIONS_DEFAULT_MIN, CONNECTIONS_MAX.into());
        Self { connections: or(self.connections.into(), default) as u32, ..self }
    }
}

/// `[retained]`: limits of the store of retained messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Retained {
    /// Retained messages in the cluster.
    pub messages_max: u64,
    /// Bytes of all retained messages, topics included. 0 (default): 15 % of the memory budget of
    /// the broker that takes the message.
    #[serde(skip_serializing_if = "is_default")]
    pub bytes_max: u64,
    /// Longest time that one is kept, in seconds, whatever its Message Expiry Interval. 0
    /// (default): as long as it asks, since a last known value has no age of its own.
    #[serde(skip_serializing_if = "is_default")]
    pub expiry_max_seconds: u32,
    /// Whether a new subscription gets a retained message only while its publisher may publish it.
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
        range("retained.messages_max", self.messages_max, 1, u64::MAX)
    }

    /// As [`Sessions::within`].
    #[must_use]
    pub fn within(self, budget: Option<u64>) -> Self {
        Self { bytes_max: or(self.bytes_max, percent(budget, RETAINED_PERCENT)), ..self }
    }
}

/// `[limits]`: of the whole process.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Network Connections in all. 0 (default): as many as there may be open files, so that who is
    /// beyond is told so rather than left in the kernel's backlog.
    pub connections_max: u32,
    /// Connected clients and the sessions of disconnected ones together. A client that has a session
    /// can always reconnect. 0 (default): any number.
    #[serde(skip_serializing_if = "is_default")]
    pub clients_max: u32,
    /// Network Connections of one address. 0 (default): any number, as whole sites stand behind one
    /// address.
    pub connections_per_address_max: u32,
    /// Network Connections of one user with different Client Identifiers, where the user's own quota
    /// is not less. 0 (default): any number, as fleets share a user.
    pub connections_per_user_max: u32,
    /// Bytes of memory that the process may use: from 70 % on the heaviest publishers wait, from 85 %
    /// on new clients are refused. 0 (default): three quarters of the memory of the machine, or of
    /// the control group if that is less.
    pub memory_bytes_max: u64,
}

impl Limits {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let min = if self.memory_bytes_max == 0 { 0 } else { MEMORY_BYTES_MIN };
        range("limits.memory_bytes_max", self.memory_bytes_max, min, u64::MAX)
    }
}

const fn or(configured: u64, otherwise: u64) -> u64 {
    if configured == 0 { otherwise } else { configured }
}

fn percent(budget: Option<u64>, percent: u64) -> u64 {
    budget.unwrap_or(BUDGET_UNKNOWN) / 100 * percent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_by_default_stays_well_below_the_first_mark_of_the_budget() {
        for budget in [64 << 20, 512 << 20, 64 << 30] {
            let sessions = Sessions::default().within(Some(budget));
            let retained = Retained::default().within(Some(budget)).bytes_max;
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
    fn what_is_configured_holds_whatever_the_budget() {
        let configured = Sessions {
            queued_bytes_total_max: 1,
            queued_messages_total_max: 2,
            durable_bytes_max: 3,
            durable_cache_bytes: 4,
            durable_max: 5,
            ..Sessions::default()
        };
        assert_eq!(configured.within(Some(1 << 30)), configured);
        assert_eq!(configured.within(None), configured);
        let retained = Retained { bytes_max: 4, ..Retained::default() };
        assert_eq!(retained.within(Some(1 << 30)), retained);
    }
}
