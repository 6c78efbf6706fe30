//! `MqttRule` and `MqttBridge`. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::integration::bridge::{BridgeTopic, Notifications, Remote, Will};
use crate::integration::rule::Action;
use crate::integration::{IntegrationStatus, Queue};
use crate::kinds::stream::RuleStream;
use crate::reference::ClusterRef;
use crate::schema;

crate::crds::cluster_resource! {
    /// An SQL query over messages, and its actions.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttRule",
        plural = "mqttrules",
        shortname = "mqr",
        status = "IntegrationStatus",
        doc = "Selects messages or events with SQL and forwards the results.",
        printcolumn(name = "Matched", type_ = "integer", json_path = ".status.matched"),
        printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.delivered"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[serde(rename_all = "camelCase")]
    #[non_exhaustive]
    pub struct MqttRuleSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: ClusterRef,
        /// The query in EMQX's dialect, such as `SELECT payload.t AS t FROM "devices/+/telemetry"`.
        #[schemars(schema_with = "schema::text::<65_536>")]
        pub sql: String,
        /// Actions run for each result row. `${name}` expands to a selected field.
        #[schemars(length(min = 1, max = 16))]
        pub actions: Vec<Action>,
        /// Whether each publisher's messages are delivered in order. An ordered rule runs on one
        /// broker at a time.
        #[serde(default)]
        pub ordered: bool,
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
        /// A stream to read, which allows replay; default: live messages.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub stream: Option<RuleStream>,
    }
}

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
    #[non_exhaustive]
    pub struct MqttBridgeSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: ClusterRef,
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

/// Whether a full queue drops or rejects messages.
// Not a value of `queue.whenFull`, because released clients could not decode it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// Drops the message that `queue.whenFull` selects.
    Drop,
    /// Rejects a new QoS 1 or 2 message, and drops one with QoS 0.
    Refuse,
}
