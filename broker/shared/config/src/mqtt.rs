//! `[mqtt]`: its keys, their defaults and their ranges. Pure.

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::raw::{is_default, is_u16};
use crate::validate::{holds_packet, range, well_formed};

/// Largest packet of the protocol. Spec: MQTT 5.0 section 1.5.5, plus the fixed header.
pub(crate) const PACKET_BYTES_MAX: u32 = 268_435_455 + 5;
/// Largest packet in a cluster: with its topic, and that of a group, it goes to other brokers in one
/// frame of 8 MiB.
const CLUSTER_PACKET_BYTES_MAX: u32 = 7 << 20;
/// A CONNECT with every field in use fits.
const PACKET_BYTES_MIN: u32 = 1024;
/// Mosquitto's least.
const MOSQUITTO_PACKET_BYTES_MIN: u32 = 20;
/// Far from what a Maximum Packet Size or a text may hold.
const RESPONSE_INFORMATION_BYTES_MAX: usize = 1024;
/// The most that the broker matches.
const TOPIC_LEVELS_MAX: u16 = 201;
const TOPIC_LEVELS_DEFAULT: u16 = 128;
const TOPIC_ALIAS_MAXIMUM_OUTBOUND: u16 = 32;

/// `[mqtt]`: limits of a packet and of a Network Connection, and choices of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mqtt {
    /// Largest packet that is read, in bytes. Spec: MQTT 5.0 section 3.2.2.3.6.
    pub packet_bytes_max: u32,
    /// Unacknowledged QoS 1 and 2 PUBLISH packets taken from one client at a time.
    /// Spec: MQTT 5.0 section 3.2.2.3.3.
    pub receive_maximum: u16,
    /// Topic Aliases a client may set. Spec: MQTT 5.0 section 3.2.2.3.8.
    pub topic_alias_maximum: u16,
    /// Topic Aliases that the broker sets for a client, or fewer if the client takes fewer; 0 for
    /// none. Spec: MQTT 5.0 section 3.1.2.11.5.
    #[serde(skip_serializing_if = "is_u16::<TOPIC_ALIAS_MAXIMUM_OUTBOUND>")]
    pub topic_alias_maximum_outbound: u16,
    /// Told to clients that ask where to have answers sent: the beginning of topics, `%c` stands
    /// for the client identifier. Their rights are those of the policy. Spec: MQTT 5.0 section 4.10.1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_information: Option<String>,
    /// Longest keep alive, in seconds; a client that asks for more, or none, is given this. 0: as
    /// long as it asks.
    pub keep_alive_max_seconds: u16,
    /// Longest Message Expiry Interval, in seconds: a message that asks for more, or has none, is
    /// given this. 0 (default): as long as it asks, since only the publisher knows how long a
    /// message is good for.
    #[serde(skip_serializing_if = "is_default")]
    pub message_expiry_max_seconds: u32,
    /// Levels of a Topic Name or Topic Filter (`a/b` has two), at most 201, as many as Mosquitto takes.
    /// Default 128: far above what topics have, and it bounds the work of a match.
    #[serde(skip_serializing_if = "is_u16::<TOPIC_LEVELS_DEFAULT>")]
    pub topic_levels_max: u16,
    /// From accept until CONNECT is answered, TLS included, in seconds.
    pub connect_timeout_seconds: u16,
    /// Bytes waiting in memory for one client's socket; beyond, QoS 0 messages to it are dropped.
    pub output_bytes_max: u32,
    /// Which member of a group gets a message of a Shared Subscription: `round_robin` (default:
    /// spreads the work whatever the publishers and topics), `random`, `sticky`, `hash_client`,
    /// `hash_topic` or `local_first`. The same on every broker of a cluster.
    pub shared_subscription_strategy: SharedSubscriptionStrategy,
    /// Whether a message is sent with the QoS of the Subscription where that is higher than the one it was
    /// published with. The specification has the lower one of both, and so has the broker by default.
    #[serde(skip_serializing_if = "is_default")]
    pub upgrade_outgoing_qos: bool,
    /// Whose habits the broker has where the specification leaves a choice.
    #[serde(skip_serializing_if = "is_default")]
    pub profile: Profile,
}

impl Default for Mqtt {
    fn default() -> Self {
        Self {
            packet_bytes_max: 1024 * 1024,
            receive_maximum: 1_024,
            topic_alias_maximum: 32,
            topic_alias_maximum_outbound: TOPIC_ALIAS_MAXIMUM_OUTBOUND,
            response_information: None,
            keep_alive_max_seconds: 3_600,
            message_expiry_max_seconds: 0,
            topic_levels_max: TOPIC_LEVELS_DEFAULT,
            connect_timeout_seconds: 10,
            output_bytes_max: 4 * 1024 * 1024,
            shared_subscription_strategy: SharedSubscriptionStrategy::default(),
            upgrade_outgoing_qos: false,
            profile: Profile::default(),
        }
    }
}

impl Mqtt {
    /// Whether limits must fit together. Mosquitto's users set what they like.
    pub(crate) fn is_strict(&self) -> bool {
        self.profile != Profile::Mosquitto
    }

    pub(crate) fn validate(&self, is_clustered: bool) -> Result<(), ConfigError> {
        let packet = self.packet_bytes_max;
        let min = if self.is_strict() { PACKET_BYTES_MIN } else { MOSQUITTO_PACKET_BYTES_MIN };
        range("mqtt.packet_bytes_max", packet, min, PACKET_BYTES_MAX)?;
        range("mqtt.topic_levels_max", self.topic_levels_max, 1, TOPIC_LEVELS_MAX)?;
        range("mqtt.receive_maximum", self.receive_maximum, 1, u16::MAX)?;
        range("mqtt.connect_timeout_seconds", self.connect_timeout_seconds, 1, 600)?;
        holds_packet("mqtt.output_bytes_max", self.output_bytes_max.into(), self)?;
        if is_clustered && packet > CLUSTER_PACKET_BYTES_MAX {
            return Err(ConfigError::PacketAboveFrame { packet, max: CLUSTER_PACKET_BYTES_MAX });
        }
        let Some(text) = &self.response_information else { return Ok(()) };
        let is_topic = (1..=RESPONSE_INFORMATION_BYTES_MAX).contains(&text.len())
            && !text.contains(['\0', '+', '#']);
        let advice = "write 1 to 1024 bytes of a topic name, without wildcards";
        well_formed(is_topic, "mqtt.response_information", text, advice)
    }
}

/// Whose habits the broker has where the specification leaves a choice.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// Its own.
    #[default]
    Dunlin,
    /// Mosquitto's: what a client can see of an answer is as Mosquitto sends it.
    Mosquitto,
}

/// Which member of a group gets a message of a Shared Subscription; the same on every broker of a
/// cluster. Connected members come first, whatever it is. Spec: MQTT 5.0 section 4.8.2.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SharedSubscriptionStrategy {
    /// One after the other, over all brokers. The default: it needs no thought about publishers or
    /// topics to spread the work, and Mosquitto does so too.
    #[default]
    RoundRobin,
    /// Anyone.
    Random,
    /// The same member until it leaves.
    Sticky,
    /// By the publisher's Client Identifier: its messages go to one member as long as the members
    /// stay.
    HashClient,
    /// By the Topic Name: a topic's messages go to one member as long as the members stay.
    HashTopic,
    /// In turn among the members on the publisher's broker; if there are none, among all.
    LocalFirst,
}
