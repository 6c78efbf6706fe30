//! `[[bridge]]`: settings of a bridge to a remote broker. Pure.

use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::QueueSpec;
use crate::listener::ProtocolVersion;
use crate::outbound_connection::{RemoteTls, Secret, host_and_port};
use crate::raw::is_default;

/// A bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "each is a key of the file")]
pub struct BridgeSpec {
    /// Unique among bridges: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// The dead-letter topic; default: `dead-letter/NAME`.
    pub dead_letter_topic: Option<String>,
    /// Where the connection state is published, as a retained `1` or `0`.
    pub notifications: Notifications,
    /// The connection state topic; default: `$SYS/broker/connection/CLIENT_ID/state`.
    pub notification_topic: Option<String>,
    /// Whether the state `1` is forwarded on connect if an outgoing filter matches its topic.
    #[serde(skip_serializing_if = "is_default")]
    pub forward_state: bool,
    /// Whether retained messages are resent when either broker has lost the session.
    #[serde(skip_serializing_if = "is_default")]
    pub resend_retained: bool,
    /// Whether outgoing messages are dropped while disconnected. Messages from rules stay queued.
    #[serde(skip_serializing_if = "is_default")]
    pub drop_while_disconnected: bool,
    /// Whether changes in `broker.toml` apply only after the current connection closes.
    #[serde(skip_serializing_if = "is_default")]
    pub reload_lazily: bool,
    /// The remote broker.
    pub remote: BridgeRemote,
    /// The will on the remote broker. Cannot be combined with `notifications = "both"`.
    pub will: Option<BridgeWill>,
    /// Outgoing queue limits.
    pub queue: QueueSpec,
    /// Up to 1,000 topic mappings. A bridge used only by rules needs none.
    pub topics: Vec<BridgeTopic>,
}

impl BridgeSpec {
    /// Returns the dead-letter topic.
    pub fn dead_letter_topic(&self) -> String {
        super::dead_letter_topic(self.dead_letter_topic.as_deref(), &self.name)
    }

    /// Every secret, in a fixed order.
    pub fn secrets_mut(&mut self) -> Vec<&mut Secret> {
        let BridgeRemote { username, password, aws, azure, .. } = &mut self.remote;
        let mut secrets: Vec<_> = username.iter_mut().chain(password).collect();
        if let Some(aws) = aws {
            secrets.extend([&mut aws.access_key_id, &mut aws.secret_access_key]);
            secrets.extend(&mut aws.session_token);
        }
        secrets.extend(azure.iter_mut().map(|azure| &mut azure.shared_access_key));
        secrets
    }
}

/// Where a bridge publishes its connection state.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Notifications {
    /// Disabled.
    Off,
    /// On this broker.
    #[default]
    Local,
    /// On both brokers. The remote `0` is the bridge's will.
    Both,
}

/// `[bridge.remote]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "each is a key of the file")]
pub struct BridgeRemote {
    /// Keeps the bridge disconnected and preserves its queue. Other `remote` keys become optional.
    #[serde(skip_serializing_if = "is_default")]
    pub suspended: bool,
    /// 1 to 16 `mqtt://`, `mqtts://`, `ws://` or `wss://` URLs, tried in order.
    #[serde(alias = "address", deserialize_with = "super::words")]
    pub addresses: Vec<String>,
    /// Whether all addresses have equal priority. Otherwise the first is preferred.
    pub round_robin: bool,
    /// The source address; default: chosen by the system.
    pub bind_address: Option<IpAddr>,
    /// The MQTT version; default: 5.0, or 3.1.1 for Azure IoT Hub.
    pub protocol: Option<ProtocolVersion>,
    /// Preset limits and authentication for a cloud service.
    pub profile: BridgeProfile,
    /// The client ID; default: the cluster or host name, a dot and the bridge name.
    pub client_id: Option<String>,
    /// The username.
    pub username: Option<Secret>,
    /// The password.
    pub password: Option<Secret>,
    /// Keep Alive, at least 1; default: 60.
    pub keep_alive_seconds: u16,
    /// Whether each connection starts a new remote session.
    pub clean_start: bool,
    /// MQTT 5.0: Session Expiry Interval; default: unlimited, or 0 with `clean_start`.
    pub session_expiry_seconds: Option<u32>,
    /// MQTT 3: whether the bridge first tries Mosquitto's bridge flag; default: true.
    pub try_private: bool,
    /// Whether outgoing messages keep RETAIN; default: true.
    pub outgoing_retain: bool,
    /// Whether to unsubscribe from outgoing-only topics on the remote broker.
    pub attempt_unsubscribe: bool,
    /// Maximum outgoing packet size; default: the remote broker's or profile's limit.
    pub packet_bytes_max: Option<u32>,
    /// Maximum in-flight outgoing messages; default: the remote broker's or profile's limit.
    pub inflight_max: Option<u16>,
    /// MQTT 5.0: maximum in-flight incoming messages; default: automatic.
    pub receive_maximum: Option<u16>,
    /// The initial reconnect backoff, at least 1; default: 500.
    pub reconnect_min_milliseconds: u32,
    /// The maximum reconnect backoff; default: 30,000.
    pub reconnect_max_milliseconds: u32,
    /// The ALPN protocol; default: the profile's, if any.
    pub alpn: Option<String>,
    /// A directory of PEM CA certificates, in addition to `tls.ca_file`.
    pub ca_dir: Option<PathBuf>,
    /// TLS for `mqtts` and `wss` addresses.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
    /// AWS IoT Core: log in with Signature Version 4 instead of a certificate.
    pub aws: Option<AwsLogin>,
    /// Azure IoT Hub: log in with SAS tokens instead of a certificate.
    pub azure: Option<AzureLogin>,
}

impl Default for BridgeRemote {
    fn default() -> Self {
        Self {
            suspended: false,
            addresses: Vec::new(),
            round_robin: false,
            bind_address: None,
            protocol: None,
            profile: BridgeProfile::Generic,
            client_id: None,
            username: None,
            password: None,
            keep_alive_seconds: 60,
            clean_start: false,
            session_expiry_seconds: None,
            try_private: true,
            outgoing_retain: true,
            attempt_unsubscribe: false,
            packet_bytes_max: None,
            inflight_max: None,
            receive_maximum: None,
            reconnect_min_milliseconds: 500,
            reconnect_max_milliseconds: 30_000,
            alpn: None,
            ca_dir: None,
            tls: RemoteTls::default(),
            aws: None,
            azure: None,
        }
    }
}

impl BridgeRemote {
    /// The version of MQTT. The default is 5.0, and 3.1.1 for Azure IoT Hub.
    pub fn protocol(&self) -> ProtocolVersion {
        self.protocol.unwrap_or(match self.profile {
            BridgeProfile::AzureIotHub => ProtocolVersion::V311,
            BridgeProfile::Generic | BridgeProfile::AwsIotCore => ProtocolVersion::V5,
        })
    }
}

/// The parts of a broker's URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BridgeAddress<'a> {
    /// Whether the scheme is `mqtts` or `wss`.
    pub is_tls: bool,
    /// A name or an IP address, without brackets.
    pub host: &'a str,
    /// The port; by default 1883, 8883, 80 or 443.
    pub port: u16,
    /// For `ws` and `wss`: the path with its query, which is empty if the URL has none.
    pub websocket_path: Option<&'a str>,
}

impl<'a> BridgeAddress<'a> {
    /// Parses an `mqtt`, `mqtts`, `ws` or `wss` URL; `None` if malformed or it has credentials.
    pub fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let (is_tls, is_websocket, port) = match scheme.to_ascii_lowercase().as_str() {
            "mqtt" => (false, false, 1883),
            "mqtts" => (true, false, 8883),
            "ws" => (false, true, 80),
            "wss" => (true, true, 443),
            _ => return None,
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = host_and_port(authority, port)?;
        let is_path =
            path.bytes().all(|b| b.is_ascii_graphic()) && (is_websocket || path.len() < 2);
        is_path.then_some(Self { is_tls, host, port, websocket_path: is_websocket.then_some(path) })
    }
}

/// The type of remote broker.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum BridgeProfile {
    /// Any broker.
    #[default]
    Generic,
    /// AWS IoT Core.
    AwsIotCore,
    /// Azure IoT Hub. The client ID is the device ID.
    AzureIotHub,
}

/// `[bridge.remote.aws]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwsLogin {
    /// The region; default: the label after `.iot.` in the host name.
    pub region: Option<String>,
    /// The access key ID.
    pub access_key_id: Secret,
    /// The secret access key.
    pub secret_access_key: Secret,
    /// The session token for temporary credentials.
    pub session_token: Option<Secret>,
}

/// `[bridge.remote.azure]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AzureLogin {
    /// The device or policy key, in Base64.
    pub shared_access_key: Secret,
    /// The shared access policy; omit for a device key.
    pub policy_name: Option<String>,
    /// The lifetime of a token, from 2 seconds to a year; default: 3,600.
    pub token_seconds: Option<u32>,
}

/// `[bridge.will]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeWill {
    /// The topic on the remote broker.
    pub topic: String,
    /// The payload, at most 65,535 bytes.
    pub payload: String,
    /// The QoS, 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
}

/// `[[bridge.topics]]`. Forwarding replaces the source prefix with the destination prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeTopic {
    /// The forwarding direction; default: out.
    pub direction: Direction,
    /// The topic filter after the prefix. If empty, the prefixes are complete topics.
    pub filter: String,
    /// Maximum QoS over the bridge, 0 to 2; default: 1.
    pub qos: u8,
    /// The prefix on this broker.
    pub local_prefix: String,
    /// The prefix on the remote broker.
    pub remote_prefix: String,
}

impl Default for BridgeTopic {
    fn default() -> Self {
        let (filter, local_prefix, remote_prefix) = Default::default();
        Self { direction: Direction::Out, filter, qos: 1, local_prefix, remote_prefix }
    }
}

impl BridgeTopic {
    /// The topic filter on this broker.
    pub fn local_filter(&self) -> String {
        format!("{}{}", self.local_prefix, self.filter)
    }

    /// The topic filter on the remote broker.
    pub fn remote_filter(&self) -> String {
        format!("{}{}", self.remote_prefix, self.filter)
    }
}

/// A bridge's forwarding direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// To the remote broker.
    #[serde(alias = "Out")]
    Out,
    /// From the remote broker.
    #[serde(alias = "In")]
    In,
    /// Both directions.
    #[serde(alias = "Both")]
    Both,
}
