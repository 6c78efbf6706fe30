//! The remote broker's limits, derived from CONNACK, the bridge profile and the settings. Pure.

use std::collections::BTreeSet;

use broker_config::{BridgeProfile, BridgeRemote, BridgeWill, Notifications};
use broker_core::codec::packet::{ConnAckProperties, Publish, PublishProperties};
use mqtt_client::{ProtocolVersion, QoS};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};

use crate::Bridge;

/// Maximum unacknowledged messages per direction.
pub(crate) const WINDOW_MAX: u16 = 1024;
/// The QoS 2 in-flight window for MQTT 3, which cannot negotiate one. Mosquitto acknowledges and
/// then drops messages beyond its own window, 20 by default.
const WINDOW_QOS_2: u16 = 10;

const AWS_PAYLOAD_BYTES_MAX: usize = 128 << 10;
const AWS_TOPIC_BYTES_MAX: usize = 256;
const AWS_SLASHES_MAX: usize = 7;
const AWS_CLIENT_ID_BYTES_MAX: usize = 128;
const AWS_CONTENT_TYPE_BYTES_MAX: usize = 256;
/// For the Correlation Data, and for all User Properties together.
const AWS_PROPERTY_BYTES_MAX: usize = 8 << 10;
const AWS_BYTES_PER_MILLISECOND: u64 = 512;
const AZURE_PACKET_BYTES_MAX: u32 = 256 << 10;
/// AWS IoT Core and Azure IoT Hub both accept 100 messages per second.
const CLOUD_GAP_MILLISECONDS: u64 = 10;

/// The limits of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) version: ProtocolVersion,
    pub(crate) qos_max: QoS,
    profile: BridgeProfile,
    retains: bool,
    /// Whether unacknowledged messages are redelivered on the next connection.
    pub(crate) keeps_session: bool,
    pub(crate) packet_bytes_max: usize,
    pub(crate) keep_alive_seconds: u16,
    window: u16,
    window_qos_2: u16,
}

impl Limits {
    /// The limits before CONNACK.
    pub(crate) fn before_connack(remote: &BridgeRemote) -> Self {
        Self::new(remote, &ConnAckProperties::default())
    }

    pub(crate) fn new(remote: &BridgeRemote, told: &ConnAckProperties<'_>) -> Self {
        let version = match remote.protocol() {
            broker_config::ProtocolVersion::V31 => ProtocolVersion::V31,
            broker_config::ProtocolVersion::V311 => ProtocolVersion::V311,
            broker_config::ProtocolVersion::V5 => ProtocolVersion::V5,
        };
        let asked = remote.keep_alive_seconds;
        let (qos_max, window, bytes, keep_alive) = match remote.profile {
            BridgeProfile::Generic => (QoS::ExactlyOnce, WINDOW_MAX, u32::MAX, asked),
            BridgeProfile::AwsIotCore => (QoS::AtLeastOnce, 100, u32::MAX, asked.clamp(30, 1200)),
            BridgeProfile::AzureIotHub => {
                (QoS::AtLeastOnce, 16, AZURE_PACKET_BYTES_MAX, asked.min(1177))
            }
        };
        let window = min_of(window, [told.receive_maximum, remote.inflight_max]);
        let is_window_known = version.is_v5() || remote.inflight_max.is_some();
        Self {
            version,
            qos_max: min_of(qos_max, [told.maximum_qos]),
            profile: remote.profile,
            retains: remote.outgoing_retain
                && told.retain_available != Some(false)
                && remote.profile != BridgeProfile::AzureIotHub,
            keeps_session: !remote.clean_start
                && told.session_expiry_seconds.or(remote.session_expiry_seconds) != Some(0),
            packet_bytes_max: min_of(bytes, [told.packet_bytes_max, remote.packet_bytes_max])
                as usize,
            keep_alive_seconds: told
                .server_keep_alive_seconds
                .filter(|&s| s > 0)
                .unwrap_or(keep_alive),
            window,
            window_qos_2: if is_window_known { window } else { WINDOW_QOS_2 },
        }
    }

    /// The in-flight limit for sending a message of this QoS.
    pub(crate) fn in_flight_max(&self, qos: QoS) -> usize {
        usize::from(if qos == QoS::ExactlyOnce { self.window_qos_2 } else { self.window })
    }

    /// Whether a message or a will on this topic may have RETAIN.
    pub(crate) fn allows_retain(&self, topic: &str) -> bool {
        self.retains && !(self.profile == BridgeProfile::AwsIotCore && topic.starts_with('$'))
    }

    /// Caps a configured QoS at the allowed maximum.
    pub(crate) fn cap_qos(&self, asked: u8) -> QoS {
        min_of(self.qos_max, [QoS::from_u8(asked)])
    }
}

fn min_of<T: Ord, const N: usize>(first: T, others: [Option<T>; N]) -> T {
    others.into_iter().flatten().fold(first, T::min)
}

/// The pause after a PUBLISH of this size, in milliseconds.
pub(crate) fn publish_gap_ms(profile: BridgeProfile, bytes: usize) -> u64 {
    match profile {
        BridgeProfile::Generic => 0,
        BridgeProfile::AwsIotCore => {
            CLOUD_GAP_MILLISECONDS.max(bytes as u64 / AWS_BYTES_PER_MILLISECOND)
        }
        BridgeProfile::AzureIotHub => CLOUD_GAP_MILLISECONDS,
    }
}

/// The remote topic for connection state notifications. The cloud services disconnect a client that
/// publishes below `$SYS`.
pub(crate) fn remote_notification_topic(bridge: &Bridge<'_>) -> Option<String> {
    let topic = bridge.notification_topic();
    let is_allowed = match bridge.spec.remote.profile {
        BridgeProfile::Generic => true,
        BridgeProfile::AwsIotCore => check_for_aws(&topic, b"").is_ok(),
        BridgeProfile::AzureIotHub => false,
    };
    (is_allowed && bridge.spec.notifications == Notifications::Both).then_some(topic)
}

/// Rejects a message that would make AWS IoT Core close the connection.
pub(crate) fn check_for_aws(topic: &str, payload: &[u8]) -> Result<(), String> {
    // The prefix of Basic Ingest does not count.
    let ingested = topic.strip_prefix("$aws/rules/").and_then(|rest| rest.split_once('/'));
    let counted = ingested.map_or(topic, |(_, rest)| rest);
    let limit = if payload.len() > AWS_PAYLOAD_BYTES_MAX {
        format!("payloads of at most {AWS_PAYLOAD_BYTES_MAX} bytes")
    } else if counted.len() > AWS_TOPIC_BYTES_MAX {
        format!("topics of at most {AWS_TOPIC_BYTES_MAX} bytes")
    } else if counted.matches('/').count() > AWS_SLASHES_MAX {
        format!("topics with at most {AWS_SLASHES_MAX} slashes")
    } else if topic.starts_with('$') && !topic.starts_with("$aws/") {
        "no topic that starts with $, except below $aws".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("AWS IoT Core accepts {limit}"))
}

/// Checks MQTT 5.0 properties against the AWS IoT Core limits.
pub(crate) fn check_properties_for_aws(properties: &PublishProperties<'_>) -> Result<(), String> {
    let user = properties.user_properties.iter().map(|(name, value)| name.len() + value.len());
    let sizes = [
        ("User Properties", user.sum::<usize>(), AWS_PROPERTY_BYTES_MAX),
        (
            "Correlation Data",
            properties.correlation_data.map_or(0, <[u8]>::len),
            AWS_PROPERTY_BYTES_MAX,
        ),
        ("a Content Type", properties.content_type.map_or(0, str::len), AWS_CONTENT_TYPE_BYTES_MAX),
    ];
    match sizes.into_iter().find(|(_, bytes, max)| bytes > max) {
        Some((what, _, max)) => Err(format!("AWS IoT Core accepts {what} of at most {max} bytes")),
        None => Ok(()),
    }
}

/// Checks a CONNECT against the AWS IoT Core limits.
pub(crate) fn check_connect_for_aws(
    client_id: &str,
    will: Option<&BridgeWill>,
) -> Result<(), String> {
    if client_id.len() > AWS_CLIENT_ID_BYTES_MAX {
        return Err(format!(
            "AWS IoT Core accepts client IDs of at most {AWS_CLIENT_ID_BYTES_MAX} bytes: choose a shorter one"
        ));
    }
    let checked = will.map_or(Ok(()), |will| check_for_aws(&will.topic, will.payload.as_bytes()));
    checked.map_err(|limit| format!("{limit}: change the will"))
}

/// Rejects a topic filter that the cloud service forbids. Subscribing to it could close the
/// connection and block all other topics.
pub(crate) fn check_filter(profile: BridgeProfile, filter: &str) -> Result<(), String> {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    let real = shared.map_or(filter, |(_, real)| real);
    match profile {
        BridgeProfile::AwsIotCore if real.starts_with("$aws/rules/") => {
            Err("AWS IoT Core forbids subscriptions to Basic Ingest".into())
        }
        BridgeProfile::AwsIotCore => check_for_aws(real, b""),
        BridgeProfile::AzureIotHub
            if !filter.starts_with("devices/") && !filter.starts_with("$iothub/") =>
        {
            Err("Azure IoT Hub accepts only topic filters below devices/ and $iothub/".into())
        }
        BridgeProfile::AzureIotHub | BridgeProfile::Generic => Ok(()),
    }
}

/// The path of an Azure device, or of a module if the identifier is `DEVICE/MODULE`.
pub(crate) fn azure_device(client_id: &str) -> String {
    format!("devices/{}", client_id.replacen('/', "/modules/", 1))
}

/// Azure IoT Hub has one telemetry topic per device. The original topic, message ID and properties
/// are appended as a URL query. A message already on that topic keeps its query.
pub(crate) fn azure_topic(client_id: &str, publish: &Publish<'_>, id: Option<u64>) -> String {
    if publish.topic.starts_with("$iothub/") {
        return publish.topic.to_owned();
    }
    let events = format!("{}/messages/events/", azure_device(client_id));
    let (topic, query) = match publish.topic.strip_prefix(&events) {
        Some(query) if query.contains('=') => ("", Some(query)),
        rest => (rest.unwrap_or(publish.topic), None),
    };
    let (id, content_type) = (id.map(|id| id.to_string()), publish.properties.content_type);
    let own = [
        ("topic", Some(topic).filter(|topic| !topic.is_empty())),
        ("$.mid", id.as_deref()),
        ("$.ct", content_type),
        ("$.ce", (content_type == Some("application/json")).then_some("utf-8")),
    ];
    let mut pairs: Vec<_> = own.iter().filter_map(|&(name, value)| Some((name, value?))).collect();
    for (name, value) in publish.properties.user_properties {
        if !name.starts_with('$') && name != "topic" {
            pairs.push((name, value));
        }
    }
    let given = query.iter().flat_map(|query| query.split('&')).filter_map(|it| it.split_once('='));
    let given: BTreeSet<_> = given.map(|(name, _)| name.replace("%24", "$")).collect();
    let pairs = pairs.iter().filter(|(name, _)| !given.contains(*name));
    let pairs = pairs.map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    events
        + query.map(str::to_owned).into_iter().chain(pairs).collect::<Vec<_>>().join("&").as_str()
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(crate) fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED)
}
