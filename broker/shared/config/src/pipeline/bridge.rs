//! `[[bridge]]`: the connection to another broker. Pure.

use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::QueueSpec;
use crate::listener::ProtocolVersion;
use crate::raw::is_default;
use crate::remote::{RemoteTls, Secret, host_and_port};

/// A bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "each is a key of the file")]
pub struct BridgeSpec {
    /// Unique among bridges: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// The topic of refused messages; absent: `dead-letter/NAME`.
    pub dead_letter_topic: Option<String>,
    /// Where the state of the link is published, as a retained `1` or `0`.
    pub notifications: Notifications,
    /// The topic of that state; absent: `$SYS/broker/connection/CLIENT_ID/state`.
    pub notification_topic: Option<String>,
    /// Whether an outgoing topic that matches the state's topic carries the `1` of each connection.
    #[serde(skip_serializing_if = "is_default")]
    pub forward_state: bool,
    /// Whether the retained messages go out again when either side has not kept its part of the session.
    #[serde(skip_serializing_if = "is_default")]
    pub resend_retained: bool,
    /// Whether outgoing messages are dropped while there is no connection. Those of rules still wait.
    #[serde(skip_serializing_if = "is_default")]
    pub drop_while_disconnected: bool,
    /// Whether a changed table of `broker.toml` waits for the end of the current connection.
    #[serde(skip_serializing_if = "is_default")]
    pub reload_lazily: bool,
    /// The far side.
    pub remote: BridgeRemote,
    /// The will on the far side. [`Notifications::Both`] needs the will for itself.
    pub will: Option<BridgeWill>,
    /// The limits of the queue of outgoing messages.
    pub queue: QueueSpec,
    /// What crosses the bridge; at most 1,000. A bridge that only rules use has none.
    pub topics: Vec<BridgeTopic>,
}

impl BridgeSpec {
    /// The topic of refused messages.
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

/// Where a bridge publishes the state of its link.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Notifications {
    /// Nowhere.
    Off,
    /// On this broker.
    #[default]
    Local,
    /// On both brokers. On the far side, the `0` is the bridge's will.
    Both,
}

/// `[bridge.remote]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "each is a key of the file")]
pub struct BridgeRemote {
    /// Whether the bridge stays disconnected. It keeps its queue, and needs no other key here.
    #[serde(skip_serializing_if = "is_default")]
    pub suspended: bool,
    /// 1 to 16 URLs that [`BridgeAddress::parse`] reads. The next one is tried when one fails.
    #[serde(alias = "address", deserialize_with = "super::words")]
    pub addresses: Vec<String>,
    /// Whether all addresses are equal. Otherwise the first is preferred.
    pub round_robin: bool,
    /// The local address of the connection; absent: the system chooses.
    pub bind_address: Option<IpAddr>,
    /// The version of MQTT; see [`BridgeRemote::protocol`] for the default.
    pub protocol: Option<ProtocolVersion>,
    /// The limits and the login of a known service.
    pub profile: BridgeProfile,
    /// The client identifier; absent: the cluster's or the machine's name, a dot and the bridge's.
    pub client_id: Option<String>,
    /// The user name.
    pub username: Option<Secret>,
    /// The password.
    pub password: Option<Secret>,
    /// Keep Alive, at least 1; default: 60.
    pub keep_alive_seconds: u16,
    /// Whether the far side starts a new session at each connection.
    pub clean_start: bool,
    /// MQTT 5.0: Session Expiry Interval; absent: for ever, or 0 with `clean_start`.
    pub session_expiry_seconds: Option<u32>,
    /// MQTT 3: whether the bridge first tries Mosquitto's bridge flag; default: true.
    pub try_private: bool,
    /// Whether outgoing messages keep RETAIN; default: true.
    pub outgoing_retain: bool,
    /// Whether the bridge unsubscribes on the far side from topics that only go out.
    pub attempt_unsubscribe: bool,
    /// The largest packet that is sent; absent: what the far side or the profile allows.
    pub packet_bytes_max: Option<u32>,
    /// Most unacknowledged outgoing messages; absent: what the far side or the profile allows.
    pub inflight_max: Option<u16>,
    /// MQTT 5.0: most unacknowledged incoming messages; absent: the bridge chooses.
    pub receive_maximum: Option<u16>,
    /// The first pause before a new connection, at least 1; default: 500.
    pub reconnect_min_milliseconds: u32,
    /// The longest such pause; default: 30,000.
    pub reconnect_max_milliseconds: u32,
    /// The ALPN protocol; absent: that of the profile, or none.
    pub alpn: Option<String>,
    /// A folder of trust anchors in PEM, beside `tls.ca_file`.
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
    /// Reads `mqtt://`, `mqtts://`, `ws://` or `wss://`; `None` if malformed or with credentials.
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

/// The service on the far side.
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
    /// Azure IoT Hub. The client identifier is the device's.
    AzureIotHub,
}

/// `[bridge.remote.aws]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwsLogin {
    /// The region; absent: the label after `.iot.` in the host's name.
    pub region: Option<String>,
    /// The identifier of the access key.
    pub access_key_id: Secret,
    /// The access key.
    pub secret_access_key: Secret,
    /// The token of temporary credentials.
    pub session_token: Option<Secret>,
}

/// `[bridge.remote.azure]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AzureLogin {
    /// The key of the device or of the policy, in base 64.
    pub shared_access_key: Secret,
    /// The shared access policy; absent: the key is the device's.
    pub policy_name: Option<String>,
    /// The lifetime of a token, from 2 seconds to a year; absent: 3,600.
    pub token_seconds: Option<u32>,
}

/// `[bridge.will]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeWill {
    /// The topic on the far side.
    pub topic: String,
    /// The payload, at most 65,535 bytes.
    pub payload: String,
    /// 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
}

/// `[[bridge.topics]]`. A message that crosses loses one side's prefix and gains the other's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeTopic {
    /// Which way messages go; default: out.
    pub direction: Direction,
    /// The topic filter after the prefix. If it is empty, the two prefixes are whole topics.
    pub filter: String,
    /// The highest QoS on the link, 0 to 2; default: 1.
    pub qos: u8,
    /// The prefix on this broker.
    pub local_prefix: String,
    /// The prefix on the far side.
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

    /// The topic filter on the far side.
    pub fn remote_filter(&self) -> String {
        format!("{}{}", self.remote_prefix, self.filter)
    }
}

/// Which way messages cross a bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// To the far side.
    #[serde(alias = "Out")]
    Out,
    /// From the far side.
    #[serde(alias = "In")]
    In,
    /// Both ways.
    #[serde(alias = "Both")]
    Both,
}
