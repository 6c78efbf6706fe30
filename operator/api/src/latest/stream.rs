//! `MqttStream` and its consumer groups. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::stream::{MqttStreamStatus, Retention, WhenFull, filters, group_name, start};
use crate::reference::ClusterRef;
use crate::schema;

crate::crds::cluster_resource! {
    /// A stream's topics and retention. By default, its messages outlive the object by 24 hours.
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
    #[non_exhaustive]
    pub struct MqttStreamSpec {
        /// The cluster that stores this stream.
        pub cluster_ref: ClusterRef,
        /// Topic filters whose messages are stored, at any QoS.
        #[schemars(schema_with = "filters")]
        pub topics: Vec<String>,
        /// Retention limits. Lowering one deletes old messages immediately, except that a lower
        /// `bytes` deletes nothing with `whenFull: Refuse`.
        pub retention: Retention,
        /// The action when `retention.bytes` is reached.
        #[serde(default)]
        pub when_full: WhenFull,
        /// Consumer groups to create in advance. Others are created on subscription.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(max = 64))]
        #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
        pub groups: Vec<Group>,
    }
}

/// A consumer group, whose members share a stream's messages.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Group {
    /// The `GROUP` of `$share/GROUP/$stream/NAME/FILTER`.
    #[schemars(schema_with = "group_name")]
    pub name: String,
    /// A new group's start position: `first` (default), `new`, an age such as `-15m`, a time, or a
    /// message ID (exclusive).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "start")]
    pub start: Option<String>,
    /// How long a member has to acknowledge a message, `1s` to `24h`; default: `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 86_400>")]
    pub ack_timeout: Option<String>,
    /// Maximum delivery attempts per message; default: 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    pub tries_max: Option<u32>,
    /// Whether a message waits until the earlier ones on its topic are finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
}
