//! The `MqttBridge` resource: a bridge to a remote broker. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IntegrationStatus, Queue, WhenFull};
use crate::reference::{LocalClusterRef, SecretName};
use crate::remote::RemoteTls;
use crate::schema;

crate::crds::cluster_resource! {
    /// A bridge to a remote broker.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttBridge",
        plural = "mqttbridges",
        shortname = "mqb",
        status = "IntegrationStatus",
        doc = "Forwards messages to and from a remote broker.",
        printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.delivered"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "!has(self.will) || self.notifications != 'Both'",
         "message": "notifications Both uses the connection's will: remove will, or use Local"},
    ]))]
    #[serde(rename_all = "camelCase")]
    pub struct MqttBridgeSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: LocalClusterRef,
        /// The remote broker.
        pub remote: Remote,
        /// Topic mappings. A bridge used only by rules needs none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(min = 0, max = 1000))]
        pub topics: Vec<BridgeTopic>,
        /// Where the connection state is published, as a retained `1` or `0`.
        #[serde(default)]
        pub notifications: Notifications,
        /// The connection state topic; default: `$SYS/broker/connection/CLIENT_ID/state`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::topic_name")]
        pub notification_topic: Option<String>,
        /// Whether the state `1` is forwarded on connect if an outgoing filter matches its topic.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub forward_state: bool,
        /// Whether retained messages are resent when the remote broker has lost the session.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub resend_retained: bool,
        /// Whether outgoing messages are dropped while disconnected. Messages from rules stay
        /// queued.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub drop_while_disconnected: bool,
        /// The will on the remote broker.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub will: Option<Will>,
        /// Queue limits.
        #[serde(default)]
        pub queue: Queue,
        /// Whether a full queue rejects new messages, or drops as in `queue.whenFull`; default: Drop.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub when_full: Option<WhenFull>,
        /// The dead-letter topic; default: `dead-letter/NAME`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::topic_name")]
        pub dead_letter_topic: Option<String>,
    }
}

/// A bridge's remote broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.region) || self.profile == 'AwsIotCore'",
     "message": "region needs profile AwsIotCore"},
    {"rule": "!has(self.policyName) || self.profile == 'AzureIotHub'",
     "message": "policyName needs profile AzureIotHub"},
    {"rule": "self.profile != 'AzureIotHub' || has(self.clientID)",
     "message": "Azure IoT Hub needs the device ID: set clientID"},
    {"rule": "self.profile != 'AzureIotHub' || !has(self.protocol) || self.protocol == 'V311'",
     "message": "Azure IoT Hub supports only V311: remove protocol"},
    {"rule": "self.tls.mode != 'Disable' || !self.address.matches('^(mqtts|wss)://')",
     "message": "the address requires TLS: remove tls.mode Disable, or use mqtt:// or ws://"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Remote {
    /// The broker URL, with scheme mqtt, mqtts, ws or wss.
    #[schemars(schema_with = "schema::broker_url")]
    pub address: String,
    /// URLs that are tried when `address` fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::broker_urls")]
    pub fallback_addresses: Vec<String>,
    /// Whether all addresses have equal priority. Otherwise `address` is preferred.
    #[serde(default)]
    pub round_robin: bool,
    /// The MQTT version; default: V5, or V311 for Azure IoT Hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// Preset limits and authentication for a cloud service.
    #[serde(default)]
    pub profile: Profile,
    /// The client ID (Azure IoT Hub: the device ID); default: derived from the cluster and bridge
    /// names.
    #[serde(rename = "clientID")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub client_id: Option<String>,
    /// A Secret with `username` and `password`, or `tls.crt` and `tls.key`, and optionally
    /// `ca.crt`. AwsIotCore also takes `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
    /// `AWS_SESSION_TOKEN`. AzureIotHub also takes `sharedAccessKey`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// AwsIotCore: the region; default: the one in the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<64>")]
    pub region: Option<String>,
    /// AzureIotHub: the shared access policy; omit for a device key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<64>")]
    pub policy_name: Option<String>,
    /// TLS for mqtts and wss addresses.
    #[serde(default)]
    pub tls: RemoteTls,
    /// The ALPN protocol; default: the profile's, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<255>")]
    pub alpn: Option<String>,
    /// Keep Alive; default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 65_535>")]
    pub keep_alive: Option<String>,
    /// Whether each connection starts a new remote session.
    #[serde(default)]
    pub clean_start: bool,
    /// V5: the Session Expiry Interval; default: unlimited, or 0s with `cleanStart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub session_expiry: Option<String>,
    /// V31 and V311: whether Mosquitto's bridge flag is tried first; default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub try_private: Option<bool>,
    /// Whether outgoing messages keep RETAIN; default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outgoing_retain: Option<bool>,
    /// Maximum outgoing packet size; default: the remote broker's or profile's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub packet_bytes_max: Option<String>,
    /// Maximum in-flight outgoing messages; default: the remote broker's or profile's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub inflight_max: Option<u16>,
}

/// An MQTT protocol version.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// 3.1.
    V31,
    /// 3.1.1.
    V311,
    /// 5.0.
    V5,
}

/// The type of remote broker.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Any broker.
    #[default]
    Generic,
    /// AWS IoT Core.
    AwsIotCore,
    /// Azure IoT Hub.
    AzureIotHub,
}

/// Where a bridge publishes its connection state.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Notifications {
    /// In this cluster.
    #[default]
    Local,
    /// Locally and on the remote broker.
    Both,
    /// Disabled.
    None,
}

/// The will of a bridge.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Will {
    /// The topic on the remote broker.
    #[schemars(schema_with = "schema::topic_name")]
    pub topic: String,
    /// The payload.
    #[serde(default)]
    #[schemars(schema_with = "schema::bounded::<65_535>")]
    pub payload: String,
    /// The QoS.
    #[serde(default)]
    #[schemars(range(min = 0, max = 2))]
    pub qos: u8,
    /// The RETAIN flag.
    #[serde(default)]
    pub retain: bool,
}

/// A topic mapping. Forwarding replaces the source prefix with the destination prefix.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BridgeTopic {
    /// The forwarding direction.
    #[serde(default)]
    pub direction: Direction,
    /// The topic filter after the prefix. If empty, the prefixes are complete topics.
    #[schemars(schema_with = "schema::filter_after_prefix")]
    pub filter: String,
    /// Maximum QoS over the bridge; default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2))]
    pub qos: Option<u8>,
    /// The prefix in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<512>")]
    pub local_prefix: Option<String>,
    /// The prefix on the remote broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<512>")]
    pub remote_prefix: Option<String>,
}

/// A bridge's forwarding direction.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// To the remote broker.
    #[default]
    Out,
    /// From the remote broker.
    In,
    /// Both directions.
    Both,
}
