//! `MqttStream`: messages that clients can read again. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::reference::ClusterRef;
use crate::schema;

crate::crds::cluster_resource! {
    /// Which messages are kept, and for how long. Deleting the object deletes them.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttStream",
        plural = "mqttstreams",
        shortname = "mqst",
        status = "MqttStreamStatus",
        doc = "Keeps the messages of some topics in one order, so that clients and rules can read the past.",
        printcolumn(name = "Messages", type_ = "integer", json_path = ".status.messages"),
        printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes"),
        printcolumn(name = "Limit", type_ = "string", json_path = ".spec.retention.bytes"),
        printcolumn(name = "Oldest", type_ = "date", json_path = ".status.oldest"),
        printcolumn(name = "Refused", type_ = "integer", priority = 1, json_path = ".status.refused"),
    )]
    #[serde(rename_all = "camelCase")]
    pub struct MqttStreamSpec {
        /// The cluster that keeps it.
        #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "self == oldSelf",
         "message": "clusterRef can't change: delete this object and create it for the other cluster"},
    ]))]
        pub cluster_ref: ClusterRef,
        /// The filters of the topics that it keeps, at any QoS.
        #[schemars(schema_with = "filters")]
        pub topics: Vec<String>,
        /// How much it keeps. A lower limit removes old messages at once.
        pub retention: Retention,
        /// What happens at `retention.bytes`.
        #[serde(default)]
        pub when_full: WhenFull,
        /// Groups that exist before their first member. A subscription creates any other group.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(max = 64))]
        #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
        pub groups: Vec<Group>,
    }
}

/// How much a stream keeps.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// How long a message is kept, as `168h` or `7d`; default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "age")]
    pub age: Option<String>,
    /// The most bytes on each broker, at least `64Ki`.
    #[schemars(schema_with = "bytes")]
    pub bytes: String,
}

/// What a full stream does with a new message.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// It drops its oldest messages.
    #[default]
    DropOldest,
    /// It refuses the publisher.
    Refuse,
}

/// A group of readers that share a stream's messages.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    /// The `GROUP` of `$share/GROUP/$stream/NAME/FILTER`.
    #[schemars(schema_with = "group_name")]
    pub name: String,
    /// Where a new group begins: `first` (default), `new`, an age such as `-15m`, a time, or after
    /// an identifier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "start")]
    pub start: Option<String>,
    /// How long a member has to acknowledge a message, `1s` to `24h`; default: `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 86_400>")]
    pub ack_timeout: Option<String>,
    /// How often a message is handed out before the group gives up on it; default: 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    pub tries_max: Option<u32>,
}

/// The stream that a rule reads.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RuleStream {
    /// The MqttStream. It must keep all topics of the query.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// Where the rule begins: `first` (default), `new`, an age such as `-15m`, a time, or after an
    /// identifier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "start")]
    pub start: Option<String>,
}

/// The state of a stream.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttStreamStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The policy revision with which this generation first became Ready, short.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The messages that it holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// Their size on each broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// When the oldest of them arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<Time>,
    /// Messages that it has refused for lack of room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
    /// Its groups by name. Of more than 64, these are the ones with the highest lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<GroupStatus>>,
    /// Settings that are in force, but may do harm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Ready, Compiled, Running, QueueHasRoom and QueuesFit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The state of a group.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// Its name.
    pub name: String,
    /// Its members.
    pub members: u64,
    /// The messages after its position, and those that wait for an acknowledgement.
    pub lag: u64,
    /// Messages that it gave up on after their last try.
    pub given_up: u64,
    /// Messages that retention removed before the group had them.
    pub missed: u64,
}

fn filters(generator: &mut SchemaGenerator) -> Schema {
    let rule =
        r"self.all(t, !t.matches('^\\$(SYS|CONTROL|events|delayed|exclusive|queue|stream)(/|$)'))";
    let message = "a stream keeps what clients publish: give plain topics, as in line/#";
    json_schema!({"type": "array", "items": schema::topic_filter(generator), "minItems": 1,
        "maxItems": 64, "x-kubernetes-validations": [{"rule": rule, "message": message}]})
}

fn age(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^([0-9]{1,9}(d|h|m|s))+$') && self.matches('[1-9]')";
    schema::string(1, 32, &[(rule, "must be a duration of at least 1s, as in 90m, 168h or 7d")])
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

/// The shape of a start. The brokers' own parser checks the date.
fn start(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^(first|earliest|new|latest|[0-9]+|-([0-9]+(d|h|ms|m|s))+\
                |[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[-+][0-9:]+))$')";
    let message = "must be first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, \
                   or a message's identifier";
    schema::string(1, 40, &[(rule, message)])
}
