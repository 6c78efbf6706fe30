//! `MqttStream` and its consumer groups, as released in 0.2.0. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::stream::{MqttStreamStatus, Retention, WhenFull};
use crate::reference::ClusterRef;

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttStreamSpec`].
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttStream",
        plural = "mqttstreams",
        shortname = "mqst",
        status = "MqttStreamStatus",
        doc = "Stores messages on selected topics in order, for clients and rules to replay.",
        printcolumn(name = "Messages", type_ = "integer", json_path = ".status.messages"),
        printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes"),
        printcolumn(name = "Limit", type_ = "string", json_path = ".spec.retention.bytes"),
        printcolumn(name = "Oldest", type_ = "date", json_path = ".status.oldest"),
        printcolumn(name = "Refused", type_ = "integer", priority = 1, json_path = ".status.refused"),
    )]
    #[serde(rename_all = "camelCase")]
    #[schemars(with = "crate::latest::MqttStreamSpec", description = "A stream's topics and retention. By default, its messages outlive the object by 24 hours.")]
    pub struct MqttStreamSpec {
        pub cluster_ref: ClusterRef,
        pub topics: Vec<String>,
        pub retention: Retention,
        #[serde(default)]
        pub when_full: WhenFull,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub groups: Vec<Group>,
    }
}

/// Superseded by [`crate::latest::Group`].
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::Group")]
pub struct Group {
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack_timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tries_max: Option<u32>,
}
