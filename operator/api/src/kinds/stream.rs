//! The `MqttStream` resource: a replayable message log. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::reference::LocalClusterRef;
use crate::{meta_schema, schema};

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
    pub struct MqttStreamSpec {
        /// The cluster that stores this stream.
        pub cluster_ref: LocalClusterRef,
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

/// A stream's retention limits.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Maximum message age, such as `168h` or `7d`; default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::nonzero_duration")]
    pub age: Option<String>,
    /// Maximum bytes per broker, at least `64Ki`.
    #[schemars(schema_with = "bytes")]
    pub bytes: String,
}

/// How a full stream handles a new message.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// Drops the oldest messages.
    #[default]
    DropOldest,
    /// Rejects the new message.
    Refuse,
}

/// The stream that a rule reads.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RuleStream {
    /// The MqttStream name. The stream must cover all topics of the query.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// The start position: `first` (default), `new`, an age such as `-15m`, a time, or a message ID
    /// (exclusive).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "start")]
    pub start: Option<String>,
}

/// The observed state of a stream.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttStreamStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The abbreviated policy revision at which this generation first became Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The number of stored messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// The stored bytes per broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// The arrival time of the oldest message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub oldest: Option<Time>,
    /// Messages rejected for lack of storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
    /// Consumer groups by name, limited to the 64 with the highest lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<GroupStatus>>,
    /// Warnings about active settings that may cause problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Ready, Compiled, Running, QueueHasRoom and QueuesFit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// The status of a consumer group.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// The group name.
    pub name: String,
    /// The number of members.
    pub members: u64,
    /// Undelivered plus unacknowledged messages.
    pub lag: u64,
    /// Messages abandoned after the last delivery attempt.
    pub given_up: u64,
    /// Messages deleted by retention before delivery to the group.
    pub missed: u64,
}

fn filters(generator: &mut SchemaGenerator) -> Schema {
    let rule =
        r"self.all(t, !t.matches('^\\$(SYS|CONTROL|events|delayed|exclusive|queue|stream)(/|$)'))";
    let message =
        "a stream stores messages that clients publish: use ordinary topics, as in line/#";
    json_schema!({"type": "array", "items": schema::topic_filter(generator), "minItems": 1,
        "maxItems": 64, "x-kubernetes-validations": [{"rule": rule, "message": message}]})
}

fn bytes(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^[0-9]{1,15}(k|M|G|T|Ki|Mi|Gi|Ti)?$') && \
                quantity(self).compareTo(quantity('64Ki')) >= 0";
    let message = "must be a whole number of bytes from 64Ki, as in 500Mi or 10Gi";
    schema::string(1, 24, &[(rule, message)])
}

fn group_name(_: &mut SchemaGenerator) -> Schema {
    let rule = r"!self.matches('[/+#\\x00-\\x1f\\x7f-\\x{9f}]')";
    let message = "a group's name is one level of a topic: remove /, +, # and control characters";
    schema::string(1, 253, &[(rule, message)])
}

/// The syntax of a start position. The broker's parser validates the date.
fn start(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^(first|earliest|new|latest|[0-9]+|-([0-9]+(d|h|ms|m|s))+\
                |[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[-+][0-9:]+))$')";
    let message = "must be first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, \
        or a message ID";
    schema::string(1, 40, &[(rule, message)])
}
