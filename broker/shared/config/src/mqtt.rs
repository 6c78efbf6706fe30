//! `[mqtt]`: protocol settings and limits. Pure.

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::raw::{is_default, is_u16};
use crate::validate::{check_format, check_range, check_size};

/// Largest packet of the protocol. Spec: MQTT 5.0 section 1.5.5, plus the fixed header.
pub(crate) const PACKET_BYTES_MAX: u32 = 268_435_455 + 5;
/// Maximum packet size in a cluster: the packet, its topic and a shared subscription's filter must
/// fit in an 8 MiB peer frame.
const CLUSTER_PACKET_BYTES_MAX: u32 = 7 << 20;
/// Large enough for a CONNECT with every field set.
const PACKET_BYTES_MIN: u32 = 1024;
/// Mosquitto's minimum.
const MOSQUITTO_PACKET_BYTES_MIN: u32 = 20;
/// Well below the MQTT packet and string size limits.
const RESPONSE_INFORMATION_BYTES_MAX: usize = 1024;
/// The deepest topic that the broker can match.
const TOPIC_LEVELS_MAX: u16 = 201;
const TOPIC_LEVELS_DEFAULT: u16 = 128;
const TOPIC_ALIAS_MAXIMUM_OUTBOUND: u16 = 32;
/// Every server must accept client IDs of this length. [MQTT-3.1.3-5]
const CLIENT_ID_BYTES_MIN: u16 = 23;

/// `[mqtt]`: packet and connection limits, and protocol options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mqtt {
    /// Maximum incoming packet size, in bytes. Spec: MQTT 5.0 section 3.2.2.3.6.
    pub packet_bytes_max: u32,
    /// Maximum unacknowledged QoS 1 and 2 messages from a client. Spec: MQTT 5.0 section 3.2.2.3.3.
    pub receive_maximum: u16,
    /// Maximum Topic Aliases from a client. Spec: MQTT 5.0 section 3.2.2.3.8.
    pub topic_alias_maximum: u16,
    /// Maximum Topic Aliases sent to a client, capped by the client's limit; 0 disables them. Spec:
    /// MQTT 5.0 section 3.1.2.11.5.
    #[serde(skip_serializing_if = "is_u16::<TOPIC_ALIAS_MAXIMUM_OUTBOUND>")]
    pub topic_alias_maximum_outbound: u16,
    /// The topic prefix returned to clients that request Response Information; `%c` expands to the
    /// client ID. ACLs still apply. Spec: MQTT 5.0 section 4.10.1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_information: Option<String>,
    /// Maximum Keep Alive in seconds, applied to clients that request more or none. 0: no limit.
    pub keep_alive_max_seconds: u16,
    /// Maximum Message Expiry Interval in seconds, applied to messages with a longer one or none. 0
    /// (default): no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub message_expiry_max_seconds: u32,
    /// Maximum levels in a topic or filter (`a/b` has two), which bounds matching cost. At most
    /// 201, as in Mosquitto; default: 128.
    #[serde(skip_serializing_if = "is_u16::<TOPIC_LEVELS_DEFAULT>")]
    pub topic_levels_max: u16,
    /// Maximum length of the client ID in a CONNECT, in bytes. At least 23; default: 65,535.
    #[serde(skip_serializing_if = "is_u16::<{ u16::MAX }>")]
    pub client_id_bytes_max: u16,
    /// Timeout from accept to CONNACK, including the TLS handshake, in seconds.
    pub connect_timeout_seconds: u16,
    /// Output buffer limit per client, in bytes; above it, QoS 0 messages are dropped.
    pub output_bytes_max: u32,
    /// How a shared subscription selects a member for each message; default: `round_robin`. Must be
    /// the same on all brokers of a cluster.
    pub shared_subscription_strategy: SharedSubscriptionStrategy,
    /// Whether to deliver at the subscription's QoS even if the message's QoS is lower. By default
    /// the lower one applies, as MQTT specifies.
    #[serde(skip_serializing_if = "is_default")]
    pub upgrade_outgoing_qos: bool,
    /// The behaviour where the MQTT specification allows a choice.
    #[serde(skip_serializing_if = "is_default")]
    pub profile: Profile,
    /// What happens when an ACL denies a PUBLISH or SUBSCRIBE; default: `reject`.
    #[serde(skip_serializing_if = "is_default")]
    pub on_denial: OnDenial,
    /// Whether to publish EMQX's `$SYS/brokers/NODE/clients/ID/connected` and `disconnected` topics,
    /// serve `POST /api/v5/publish` on HTTP listeners, select all fields in `FOREACH` without `DO`, and
    /// emit `no_subscribers` events for messages that only rules, bridges or streams read.
    #[serde(skip_serializing_if = "is_default")]
    pub emqx_compatibility: bool,
}

impl Default for Mqtt {
    fn default() -> Self {
        Self {
            packet_bytes_max: 1024 * 1024,
            receive_maximum: Self::RECEIVE_MAXIMUM,
            topic_alias_maximum: 32,
            topic_alias_maximum_outbound: TOPIC_ALIAS_MAXIMUM_OUTBOUND,
            response_information: None,
            keep_alive_max_seconds: 3_600,
            message_expiry_max_seconds: 0,
            topic_levels_max: TOPIC_LEVELS_DEFAULT,
            client_id_bytes_max: u16::MAX,
            connect_timeout_seconds: 10,
            output_bytes_max: 4 * 1024 * 1024,
            shared_subscription_strategy: SharedSubscriptionStrategy::default(),
            upgrade_outgoing_qos: false,
            profile: Profile::default(),
            on_denial: OnDenial::default(),
            emqx_compatibility: false,
        }
    }
}

impl Mqtt {
    /// The default of `receive_maximum`.
    pub const RECEIVE_MAXIMUM: u16 = 1_024;

    /// Whether limits must be mutually consistent. Mosquitto accepts any combination.
    pub(crate) fn is_strict(&self) -> bool {
        self.profile != Profile::Mosquitto
    }

    pub(crate) fn validate(&self, is_clustered: bool) -> Result<(), ConfigError> {
        let packet = self.packet_bytes_max;
        let min = if self.is_strict() { PACKET_BYTES_MIN } else { MOSQUITTO_PACKET_BYTES_MIN };
        check_range("mqtt.packet_bytes_max", packet, min, PACKET_BYTES_MAX)?;
        check_range("mqtt.topic_levels_max", self.topic_levels_max, 1, TOPIC_LEVELS_MAX)?;
        check_range(
            "mqtt.client_id_bytes_max",
            self.client_id_bytes_max,
            CLIENT_ID_BYTES_MIN,
            u16::MAX,
        )?;
        check_range("mqtt.receive_maximum", self.receive_maximum, 1, u16::MAX)?;
        check_range("mqtt.connect_timeout_seconds", self.connect_timeout_seconds, 1, 600)?;
        check_size("mqtt.output_bytes_max", self.output_bytes_max.into(), self)?;
        if is_clustered && packet > CLUSTER_PACKET_BYTES_MAX {
            return Err(ConfigError::PacketAboveFrame { packet, max: CLUSTER_PACKET_BYTES_MAX });
        }
        let Some(text) = &self.response_information else { return Ok(()) };
        let is_topic = (1..=RESPONSE_INFORMATION_BYTES_MAX).contains(&text.len())
            && !text.contains(['\0', '+', '#']);
        let advice = "must be a topic name of 1 to 1024 bytes, without wildcards";
        check_format(is_topic, "mqtt.response_information", text, advice)
    }
}

/// The behaviour where the MQTT specification allows a choice.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// Dunlin's native behaviour.
    #[default]
    Dunlin,
    /// Responses to clients match Mosquitto's.
    Mosquitto,
}

/// What happens when an ACL denies a PUBLISH or SUBSCRIBE.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum OnDenial {
    /// The message or subscription is rejected, and the connection stays open.
    #[default]
    Reject,
    /// The connection is closed with 0x87, like EMQX's `deny_action = disconnect`.
    Disconnect,
    /// A PUBLISH closes the connection and a SUBSCRIBE is rejected, as in HiveMQ.
    DisconnectPublisher,
}

/// How a shared subscription selects a member; the same on all brokers of a cluster. Connected
/// members are always preferred. Spec: MQTT 5.0 section 4.8.2.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SharedSubscriptionStrategy {
    /// Each member in turn, across all brokers, like Mosquitto. Spreads load regardless of
    /// publishers and topics.
    #[default]
    RoundRobin,
    /// A random member.
    Random,
    /// The same member until it leaves.
    Sticky,
    /// By hash of the publisher's client ID; stable while membership is unchanged.
    HashClient,
    /// By hash of the topic; stable while membership is unchanged.
    HashTopic,
    /// Round robin among members on the publisher's broker, or among all if it has none.
    LocalFirst,
}
