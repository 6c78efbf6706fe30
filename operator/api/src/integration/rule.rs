//! The `MqttRule` resource: an SQL query over messages, and its actions. Pure.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IntegrationStatus, Queue, WhenFull};
use crate::kinds::stream::RuleStream;
use crate::reference::LocalClusterRef;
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
    pub struct MqttRuleSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: LocalClusterRef,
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

/// An action run for each result row. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.sink) ? 1 : 0) + (has(self.republish) ? 1 : 0) + (has(self.bridge) ? 1 : 0) == 1",
     "message": "an action requires exactly one of sink, republish and bridge: start the next action with a dash"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Action {
    /// Writes the row to an MqttSink.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sink: Option<SinkAction>,
    /// Publishes the row in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub republish: Option<Publication>,
    /// Publishes the row to an MqttBridge's remote broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridge: Option<BridgeAction>,
}

/// A message built from a result row.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.qos) || !has(self.qosFrom)",
     "message": "set either qos or qosFrom"},
    {"rule": "!has(self.retain) || !has(self.retainFrom)",
     "message": "set either retain or retainFrom"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Publication {
    /// The topic.
    #[schemars(schema_with = "schema::text::<1024>")]
    pub topic: String,
    /// The payload; default: the row as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<65_536>")]
    pub payload: Option<String>,
    /// The QoS; default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2))]
    pub qos: Option<u8>,
    /// Takes the QoS from the row, as in `${qos}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub qos_from: Option<String>,
    /// The RETAIN flag; default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
    /// Takes the RETAIN flag from the row, as in `${flags.retain}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub retain_from: Option<String>,
    /// User properties.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::annotations")]
    pub user_properties: BTreeMap<String, String>,
}

/// A message for a bridge's remote broker. No topic prefix is added.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BridgeAction {
    /// The name of the MqttBridge.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// The message.
    #[serde(flatten)]
    pub message: Publication,
}

/// A write to a sink. The sink's type decides which fields apply.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SinkAction {
    /// The name of the MqttSink.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// PostgreSQL and MySQL: one statement. Each `${name}` becomes a bound parameter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<65_536>")]
    pub statement: Option<String>,
    /// Redis: the command and its arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::arguments")]
    pub command: Vec<String>,
    /// Kafka: the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub topic: Option<String>,
    /// Kafka: the record's key; default: the publisher's client ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<4096>")]
    pub key: Option<String>,
    /// Kafka: the record's value; default: the row as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<65_536>")]
    pub value: Option<String>,
    /// HTTP: the method; default: POST.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<HttpMethod>,
    /// HTTP: the path and query appended to the sink's URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<4096>")]
    pub path: Option<String>,
    /// HTTP: the body; default: the row as JSON, or nothing for GET and DELETE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<65_536>")]
    pub body: Option<String>,
    /// Kafka and HTTP: headers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::annotations")]
    pub headers: BTreeMap<String, String>,
}

/// The method of an HTTP request.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
pub enum HttpMethod {
    /// POST.
    Post,
    /// PUT.
    Put,
    /// PATCH.
    Patch,
    /// GET.
    Get,
    /// DELETE.
    Delete,
}
