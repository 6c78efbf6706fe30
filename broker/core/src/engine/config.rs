//! What an engine is told: the tables of `broker.toml`, and what its driver derives from them. Pure data.

use std::sync::Arc;

pub use broker_config::{ListenerMqtt, Profile, SharedSubscriptionStrategy};
use broker_config::{Mqtt, Redirect, Retained, Sessions};

use super::rate::ListenerRates;
use super::{AutoSubscription, DelayedLimits, DurabilityRule};
use crate::topic::Rewrite;
use crate::types::{NodeId, QoS};

/// Limits that the engine holds its clients to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineConfig {
    /// Random number of this engine, from which it derives assigned Client Identifiers and its
    /// random choices.
    pub seed: u64,
    /// The engine's node.
    pub node: NodeId,
    /// The engine's number among the workers of its node: the destination that it is to them.
    pub worker: u8,
    /// `[mqtt]`.
    pub mqtt: Mqtt,
    /// `[sessions]`, after [`Sessions::within`] has filled in what follows from the memory budget.
    pub sessions: Sessions,
    /// `[retained]`.
    pub retained: Retained,
    /// `[redirect]`.
    pub redirect: Redirect,
    /// This engine's share of `sessions.queued_bytes_total_max`. Messages count until they are
    /// acknowledged, and in each session that they wait in.
    pub queued_bytes_share: u64,
    /// Its share of `sessions.queued_messages_total_max`.
    pub queued_messages_share: u64,
    /// `limits.clients_max`; 0 is unlimited.
    pub clients_max: u32,
    /// How fast the clients of each listener may publish, by its number; empty where none is
    /// limited.
    pub listener_rates: Arc<[ListenerRates]>,
    /// What the clients of each listener may use, by its number; empty where none differs.
    pub listeners: Arc<[ListenerMqtt]>,
    /// Other topics in place of those that clients name; the first rule that is for one decides.
    pub rewrites: Arc<[Rewrite]>,
    /// Subscriptions that every client is given at CONNECT which has the right to them.
    pub auto_subscriptions: Arc<[AutoSubscription]>,
    /// Topics whose messages of QoS 1 and 2 are acknowledged otherwise than when they are committed.
    pub durability_rules: Arc<[DurabilityRule]>,
    /// What it holds for `$delayed` topics.
    pub delayed: DelayedLimits,
    /// Whether the driver takes commands below `$CONTROL`. They are refused otherwise.
    pub takes_commands: bool,
}

/// The defaults of `broker.toml`, but sessions and keep alive last as long as clients ask, and there
/// is no memory budget.
impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            seed: 0,
            node: NodeId(0),
            worker: 0,
            mqtt: Mqtt { keep_alive_max_seconds: 0, ..Mqtt::default() },
            sessions: Sessions {
                expiry_max_seconds: u32::MAX,
                queued_messages_total_max: u64::MAX,
                durable_bytes_max: u64::MAX,
                ..Sessions::default()
            },
            retained: Retained::default(),
            redirect: Redirect::default(),
            queued_bytes_share: 1 << 30,
            queued_messages_share: u64::MAX,
            clients_max: 0,
            listener_rates: Arc::default(),
            listeners: Arc::default(),
            rewrites: Arc::default(),
            auto_subscriptions: Arc::default(),
            durability_rules: Arc::default(),
            delayed: DelayedLimits::NONE,
            takes_commands: false,
        }
    }
}

impl EngineConfig {
    /// The same with a change.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// From accept until CONNECT is answered, TLS included.
    #[must_use]
    pub fn connect_timeout_millis(&self) -> u64 {
        u64::from(self.mqtt.connect_timeout_seconds) * 1000
    }

    /// With which QoS a message goes to a Subscription. Spec: MQTT 5.0 section 3.8.4 [MQTT-3.8.4-8].
    pub(super) fn sent_qos(&self, published: QoS, subscribed: QoS) -> QoS {
        if self.mqtt.upgrade_outgoing_qos { subscribed } else { published.min(subscribed) }
    }

    /// Whether the limit of bytes in flight can be reached within a window of so many messages.
    pub(super) fn may_fill_by_bytes(&self, window: u16) -> bool {
        let bytes = self.sessions.inflight_bytes_max;
        bytes != 0 && bytes < u64::from(window) * u64::from(self.mqtt.packet_bytes_max)
    }

    /// Most bytes of a session that are sent and not acknowledged.
    pub(super) fn in_flight_bytes(&self) -> usize {
        match self.sessions.inflight_bytes_max {
            0 => size(self.sessions.queued_bytes_max),
            bytes => size(bytes),
        }
    }
}

/// A limit of bytes as a size in memory.
pub(super) fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
