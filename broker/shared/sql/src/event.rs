//! The broker events that `FROM` can select, and their fields.

use crate::input::COMMON_FIELDS;

/// A broker event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A client has connected.
    Connected,
    /// A connection has closed.
    Disconnected,
    /// A CONNECT was accepted or refused.
    Connack,
    /// A session has subscribed.
    Subscribed,
    /// A session has unsubscribed.
    Unsubscribed,
    /// A message was not delivered to any session.
    Dropped,
    /// One session's copy of a message was dropped, or has expired.
    DeliveryDropped,
    /// A message or connection failed schema validation.
    SchemaFailed,
    /// Retention removed messages that a stream reader had not yet read.
    StreamOvertaken,
    /// A consumer group stopped retrying a stream message.
    StreamGivenUp,
    /// A message was sent to a subscriber.
    Delivered,
    /// A subscriber has acknowledged a message.
    Acked,
    /// A session has ended.
    SessionEnded,
    /// A device has been offline or silent for too long, or has recovered.
    DeviceAlert,
    /// A client has had a drop, a refusal or a forced disconnect.
    ClientProblem,
}

impl Event {
    /// Every event.
    pub const ALL: [Self; 15] = [
        Self::Connected,
        Self::Disconnected,
        Self::Connack,
        Self::Subscribed,
        Self::Unsubscribed,
        Self::Dropped,
        Self::DeliveryDropped,
        Self::SchemaFailed,
        Self::StreamOvertaken,
        Self::StreamGivenUp,
        Self::Delivered,
        Self::Acked,
        Self::SessionEnded,
        Self::DeviceAlert,
        Self::ClientProblem,
    ];

    /// The topic on which rules receive the event.
    pub fn topic(self) -> &'static str {
        self.topics()[0]
    }

    /// Its topic in older and in newer versions of EMQX.
    pub(crate) fn topics(self) -> [&'static str; 2] {
        match self {
            Self::Connected => ["$events/client_connected", "$events/client/connected"],
            Self::Disconnected => ["$events/client_disconnected", "$events/client/disconnected"],
            Self::Connack => ["$events/client_connack", "$events/client/connack"],
            Self::Subscribed => ["$events/session_subscribed", "$events/session/subscribed"],
            Self::Unsubscribed => ["$events/session_unsubscribed", "$events/session/unsubscribed"],
            Self::Dropped => ["$events/message_dropped", "$events/message/dropped"],
            Self::DeliveryDropped => {
                ["$events/delivery_dropped", "$events/message/delivery_dropped"]
            }
            Self::SchemaFailed => {
                ["$events/schema_validation_failed", "$events/schema_validation/failed"]
            }
            Self::StreamOvertaken => ["$events/stream_overtaken", "$events/stream/overtaken"],
            Self::StreamGivenUp => ["$events/stream_given_up", "$events/stream/given_up"],
            Self::Delivered => ["$events/message_delivered", "$events/message/delivered"],
            Self::Acked => ["$events/message_acked", "$events/message/acked"],
            Self::SessionEnded => ["$events/session_ended", "$events/session/ended"],
            Self::DeviceAlert => ["$events/device_alert", "$events/device/alert"],
            Self::ClientProblem => ["$events/client_problem", "$events/client/problem"],
        }
    }

    /// Whether a filter selects the event. Wildcards omit the events that rules of earlier versions
    /// do not expect.
    pub(crate) fn is_selected_by(self, filter: &str) -> bool {
        self.topics().into_iter().any(|name| match self {
            Self::Delivered
            | Self::Acked
            | Self::SessionEnded
            | Self::DeviceAlert
            | Self::ClientProblem => filter == name,
            _ => mqtt_protocol::topic::matches(filter, name),
        })
    }

    /// The event that has this topic, in either spelling.
    pub fn from_topic(topic: &str) -> Option<Self> {
        topic.strip_prefix('$')?;
        Self::ALL.into_iter().find(|event| event.topics().contains(&topic))
    }

    /// The value of the field `event`.
    pub(crate) fn name(self) -> String {
        self.topic().trim_start_matches("$events/").replacen('_', ".", 1)
    }

    /// The fields that a rule may use, as in EMQX. Unsupported fields have no value.
    pub fn fields(self) -> impl Iterator<Item = &'static str> {
        const CLIENT: &str = "clientid username peerhost peername sockname mountpoint client_attrs";
        const CONNECT: &str =
            "proto_name proto_ver keepalive clean_start expiry_interval connected_at conn_props";
        const MESSAGE: &str = "reason topic payload qos flags pub_props publish_received_at";
        const DELIVERY: &str = "topic payload qos flags pub_props publish_received_at packet_id from_clientid from_username";
        let groups: &[&str] = match self {
            Self::Connected => &[CLIENT, CONNECT, "is_bridge receive_maximum sequence"],
            Self::Disconnected => &[
                CLIENT,
                "proto_name proto_ver reason connected_at disconnected_at disconn_props",
                "sequence",
            ],
            Self::Connack => &[CLIENT, CONNECT, "reason_code"],
            Self::Subscribed => &[CLIENT, "topic qos sub_props"],
            Self::Unsubscribed => &[CLIENT, "topic qos unsub_props"],
            Self::Dropped => &[CLIENT, MESSAGE],
            Self::DeliveryDropped => &[CLIENT, MESSAGE, "from_clientid from_username"],
            Self::SchemaFailed => &[CLIENT, MESSAGE, "validation outcome"],
            Self::StreamOvertaken => &[CLIENT, "topic stream_name stream_group stream_missed"],
            Self::StreamGivenUp => {
                &[CLIENT, "topic stream_name stream_group stream_id stream_tries"]
            }
            Self::Delivered => &[CLIENT, DELIVERY],
            Self::Acked => &[CLIENT, DELIVERY, "reason_code puback_props"],
            Self::SessionEnded => &[CLIENT, "reason"],
            Self::ClientProblem => &[CLIENT, "reason topic detail"],
            Self::DeviceAlert => {
                &["clientid username alert status online since last_published_at sequence"]
            }
        };
        COMMON_FIELDS.into_iter().chain(groups.iter().flat_map(|group| group.split(' ')))
    }
}
