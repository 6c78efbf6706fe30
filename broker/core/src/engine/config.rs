//! Engine configuration: `broker.toml` tables and values derived by the driver. Pure data.

use std::sync::Arc;

use broker_config::{Devices, Mqtt, Redirect, Retained, Sessions};
pub use broker_config::{ListenerMqtt, Profile, SharedSubscriptionStrategy};

use super::rate_limit::ListenerRates;
use super::{AutoSubscription, Budgets, DelayedLimits, DurabilityRule};

use crate::topic::Rewrite;
use crate::types::{NodeId, QoS};

/// The initial limit of uncommitted bytes for all engines of a broker. With the light clients' extra
/// quarter, they fit in one log entry.
pub const UNCOMMITTED_BYTES_MAX: u64 = 384 << 10;

/// The settings and client limits of an engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineConfig {
    /// The seed for assigned client IDs and other random choices.
    pub seed: u64,
    /// The engine's node.
    pub node: NodeId,
    /// The broker's name in topics.
    pub node_name: Arc<str>,
    /// The engine's worker index on its node, which other workers use as its destination.
    pub worker: u8,
    /// `[mqtt]`.
    pub mqtt: Mqtt,
    /// `[sessions]`, with the defaults that [`Sessions::with_budget`] derives from the memory budget.
    pub sessions: Sessions,
    /// `[retained]`.
    pub retained: Retained,
    /// `[redirect]`.
    pub redirect: Redirect,
    /// The use of the limits that all engines share.
    pub budgets: Budgets,
    /// The uncommitted bytes at which this engine pauses publishers.
    pub uncommitted_bytes_max: u64,
    /// `limits.clients_max`; 0 is unlimited.
    pub clients_max: u32,
    /// Publish rate limits by listener index; empty if no listener has any.
    pub listener_rates: Arc<[ListenerRates]>,
    /// MQTT options by listener index; empty if all use the defaults.
    pub listeners: Arc<[ListenerMqtt]>,
    /// Topic rewrite rules. The first match applies.
    pub rewrites: Arc<[Rewrite]>,
    /// Subscriptions added at CONNECT for every client that is authorised for them.
    pub auto_subscriptions: Arc<[AutoSubscription]>,
    /// Per-topic overrides of when QoS 1 and 2 messages are acknowledged (default: on commit).
    pub durability_rules: Arc<[DurabilityRule]>,
    /// Limits for `$delayed` messages.
    pub delayed: DelayedLimits,
    /// `[devices]`, with its derived limit.
    pub devices: Devices,
    /// Whether the driver handles `$CONTROL` commands. Otherwise they are rejected.
    pub handles_commands: bool,
}

/// The `broker.toml` defaults, without a memory budget or caps on expiry and keep alive.
impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            seed: 0,
            node: NodeId(0),
            node_name: "dunlin".into(),
            worker: 0,
            mqtt: Mqtt { keep_alive_max_seconds: 0, ..Mqtt::default() },
            sessions: Sessions {
                expiry_max_seconds: u32::MAX,
                queued_bytes_total_max: 1 << 30,
                queued_messages_total_max: u64::MAX,
                durable_bytes_max: u64::MAX,
                ..Sessions::default()
            },
            retained: Retained::default(),
            redirect: Redirect::default(),
            budgets: Budgets::default(),
            uncommitted_bytes_max: UNCOMMITTED_BYTES_MAX,
            clients_max: 0,
            listener_rates: Arc::default(),
            listeners: Arc::default(),
            rewrites: Arc::default(),
            auto_subscriptions: Arc::default(),
            durability_rules: Arc::default(),
            delayed: DelayedLimits::NONE,
            devices: Devices { enabled: Some(false), ..Devices::default() },
            handles_commands: false,
        }
    }
}

impl EngineConfig {
    /// Returns the configuration with `change` applied.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// The time allowed from accept to CONNACK, including the TLS handshake.
    #[must_use]
    pub fn connect_timeout_millis(&self) -> u64 {
        u64::from(self.mqtt.connect_timeout_seconds) * 1000
    }

    /// The delivery QoS for a subscription. Spec: MQTT 5.0 section 3.8.4 [MQTT-3.8.4-8].
    pub(super) fn delivery_qos(&self, published: QoS, subscribed: QoS) -> QoS {
        if self.mqtt.upgrade_outgoing_qos { subscribed } else { published.min(subscribed) }
    }

    /// Whether `window` messages can reach the in-flight byte limit.
    pub(super) fn may_reach_byte_limit(&self, window: u16) -> bool {
        let bytes = self.sessions.inflight_bytes_max;
        bytes != 0 && bytes < u64::from(window) * u64::from(self.mqtt.packet_bytes_max)
    }

    /// Maximum unacknowledged bytes per session.
    pub(super) fn in_flight_bytes_max(&self) -> usize {
        match self.sessions.inflight_bytes_max {
            0 => to_usize(self.sessions.queued_bytes_max),
            bytes => to_usize(bytes),
        }
    }
}

/// Converts a byte limit to `usize`.
pub(super) fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
