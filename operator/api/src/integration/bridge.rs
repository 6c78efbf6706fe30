//! `MqttBridge`: the connection to another broker. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IntegrationStatus, Queue};
use crate::reference::{ClusterRef, SecretName};
use crate::remote::RemoteTls;
use crate::schema;

crate::crds::cluster_resource! {
    /// The connection to another broker.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttBridge",
        plural = "mqttbridges",
        shortname = "mqb",
        status = "IntegrationStatus",
        doc = "Carries messages to and from another broker.",
        printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.delivered"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "!has(self.will) || self.notifications != 'Both'",
         "message": "notifications Both needs the will for itself: leave will out, or use Local"},
    ]))]
    #[serde(rename_all = "camelCase")]
    pub struct MqttBridgeSpec {
        /// The cluster that runs it.
        #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "self == oldSelf",
         "message": "clusterRef can't change: delete this object and create it for the other cluster"},
    ]))]
        pub cluster_ref: ClusterRef,
        /// The far side.
        pub remote: Remote,
        /// What crosses the bridge. A bridge that only rules use needs none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(min = 0, max = 1000))]
        pub topics: Vec<BridgeTopic>,
        /// Where the state of the link is published, as a retained `1` or `0`.
        #[serde(default)]
        pub notifications: Notifications,
        /// The topic of that state; default: `$SYS/broker/connection/CLIENT_ID/state`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::topic_name")]
        pub notification_topic: Option<String>,
        /// Whether an outgoing topic that matches the state's topic carries the `1` of each connection.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub forward_state: bool,
        /// Whether the retained messages go out again when the far side has lost the session.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub resend_retained: bool,
        /// Whether outgoing messages are dropped while there is no connection. Those of rules still wait.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub drop_while_disconnected: bool,
        /// The will on the far side.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub will: Option<Will>,
        /// The limits of the waiting messages.
        #[serde(default)]
        pub queue: Queue,
        /// The topic of refused messages; default: `dead-letter/NAME`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::topic_name")]
        pub dead_letter_topic: Option<String>,
    }
}

/// The far side of a bridge.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.region) || self.profile == 'AwsIotCore'",
     "message": "region needs profile AwsIotCore"},
    {"rule": "!has(self.policyName) || self.profile == 'AzureIotHub'",
     "message": "policyName needs profile AzureIotHub"},
    {"rule": "self.profile != 'AzureIotHub' || has(self.clientID)",
     "message": "Azure IoT Hub needs the device's name: set clientID"},
    {"rule": "self.profile != 'AzureIotHub' || !has(self.protocol) || self.protocol == 'V311'",
     "message": "Azure IoT Hub speaks only V311: remove protocol"},
    {"rule": "self.tls.mode != 'Disable' || !self.address.matches('^(mqtts|wss)://')",
     "message": "the address asks for TLS: remove tls.mode Disable, or use mqtt:// or ws://"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Remote {
    /// Its URL, with the scheme mqtt, mqtts, ws or wss.
    #[schemars(schema_with = "schema::broker_url")]
    pub address: String,
    /// URLs that are tried when `address` fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::broker_urls")]
    pub fallback_addresses: Vec<String>,
    /// Whether all addresses are equal. Otherwise `address` is preferred.
    #[serde(default)]
    pub round_robin: bool,
    /// The version of MQTT; default: V5, and V311 for Azure IoT Hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// The limits and the login of a known service.
    #[serde(default)]
    pub profile: Profile,
    /// The client identifier. For Azure IoT Hub it is the device's. By default it is made from the
    /// names of cluster and bridge.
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
    /// AzureIotHub: the shared access policy, if the key is not the device's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<64>")]
    pub policy_name: Option<String>,
    /// TLS for mqtts and wss addresses.
    #[serde(default)]
    pub tls: RemoteTls,
    /// The ALPN protocol; default: that of the profile, or none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<255>")]
    pub alpn: Option<String>,
    /// Keep Alive; default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 65_535>")]
    pub keep_alive: Option<String>,
    /// Whether the far side starts a new session at each connection.
    #[serde(default)]
    pub clean_start: bool,
    /// V5: how long the far side keeps the session; default: for ever, or 0s with `cleanStart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub session_expiry: Option<String>,
    /// V31 and V311: whether Mosquitto's bridge flag is tried first; default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub try_private: Option<bool>,
    /// Whether outgoing messages keep RETAIN; default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outgoing_retain: Option<bool>,
    /// The largest packet that is sent; default: what the far side or the profile allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub packet_bytes_max: Option<String>,
    /// The most unacknowledged outgoing messages; default: what the far side or the profile allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub inflight_max: Option<u16>,
}

/// A version of MQTT.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// 3.1.
    V31,
    /// 3.1.1.
    V311,
    /// 5.0.
    V5,
}

/// The service on the far side.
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

/// Where a bridge publishes the state of its link.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Notifications {
    /// In this cluster.
    #[default]
    Local,
    /// On both sides.
    Both,
    /// Nowhere.
    None,
}

/// The will of a bridge.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Will {
    /// The topic on the far side.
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

/// Messages that cross. Each loses one side's prefix and gains the other's.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BridgeTopic {
    /// Which way they go.
    #[serde(default)]
    pub direction: Direction,
    /// The topic filter after the prefix. If it is empty, the two prefixes are whole topics.
    #[schemars(schema_with = "schema::filter_after_prefix")]
    pub filter: String,
    /// The highest QoS on the link; default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2))]
    pub qos: Option<u8>,
    /// The prefix in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<512>")]
    pub local_prefix: Option<String>,
    /// The prefix on the far side.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<512>")]
    pub remote_prefix: Option<String>,
}

/// Which way messages cross a bridge.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// To the far side.
    #[default]
    Out,
    /// From the far side.
    In,
    /// Both ways.
    Both,
}
