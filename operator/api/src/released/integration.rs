//! `MqttRule` and `MqttBridge`, as released in 0.2.0. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::integration::bridge::{BridgeTopic, Notifications, Remote, Will};
use crate::integration::rule::Action;
use crate::integration::{IntegrationStatus, Queue};
use crate::kinds::stream::RuleStream;
use crate::reference::ClusterRef;

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttRuleSpec`].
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
    #[schemars(with = "crate::latest::MqttRuleSpec", description = "An SQL query over messages, and its actions.")]
    pub struct MqttRuleSpec {
        pub cluster_ref: ClusterRef,
        pub sql: String,
        pub actions: Vec<Action>,
        #[serde(default)]
        pub ordered: bool,
        #[serde(default)]
        pub queue: Queue,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub dead_letter_topic: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub stream: Option<RuleStream>,
    }
}

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttBridgeSpec`].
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
    #[serde(rename_all = "camelCase")]
    #[schemars(with = "crate::latest::MqttBridgeSpec", description = "A bridge to a remote broker.")]
    pub struct MqttBridgeSpec {
        pub cluster_ref: ClusterRef,
        pub remote: Remote,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub topics: Vec<BridgeTopic>,
        #[serde(default)]
        pub notifications: Notifications,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub notification_topic: Option<String>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub forward_state: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub resend_retained: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub drop_while_disconnected: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub will: Option<Will>,
        #[serde(default)]
        pub queue: Queue,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub dead_letter_topic: Option<String>,
    }
}
