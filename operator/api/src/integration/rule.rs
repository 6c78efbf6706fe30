//! `MqttRule`: which messages, and what becomes of them. Pure.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IntegrationStatus, Queue};
use crate::kinds::stream::RuleStream;
use crate::reference::ClusterRef;
use crate::schema;

crate::crds::cluster_resource! {
    /// Which messages, and what becomes of them.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttRule",
        plural = "mqttrules",
        shortname = "mqr",
        status = "IntegrationStatus",
        doc = "Selects messages or events with SQL, and sends them on.",
        printcolumn(name = "Matched", type_ = "integer", json_path = ".status.matched"),
        printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.delivered"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[serde(rename_all = "camelCase")]
    pub struct MqttRuleSpec {
        /// The cluster that runs it.
        #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "self == oldSelf",
         "message": "clusterRef can't change: delete this object and create it for the other cluster"},
    ]))]
        pub cluster_ref: ClusterRef,
        /// The query in EMQX's dialect, such as `SELECT payload.t AS t FROM "devices/+/telemetry"`.
        #[schemars(schema_with = "schema::text::<65_536>")]
        pub sql: String,
        /// What is done with each row. In their texts, `${name}` stands for a selected field.
        #[schemars(length(min = 1, max = 16))]
        pub actions: Vec<Action>,
        /// Whether the targets get each publisher's messages in order. One broker at a time runs an
        /// ordered rule.
        #[serde(default)]
        pub ordered: bool,
        /// The limits of the waiting messages.
        #[serde(default)]
        pub queue: Queue,
        /// The topic of refused messages; default: `dead-letter/NAME`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::topic_name")]
        pub dead_letter_topic: Option<String>,
        /// A stream to read, so that the rule can start in the past; default: it gets live messages.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub stream: Option<RuleStream>,
    }
}

/// What a rule does with a row: exactly one of these.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.sink) ? 1 : 0) + (has(self.republish) ? 1 : 0) + (has(self.bridge) ? 1 : 0) == 1",
     "message": "an action takes exactly one of sink, republish and bridge: start the next action with a dash"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Action {
    /// Writes it to an MqttSink.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sink: Option<SinkAction>,
    /// Publishes it in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub republish: Option<Publication>,
    /// Publishes it on the far side of an MqttBridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridge: Option<BridgeAction>,
}

/// A message that is made from a row.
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

/// A message for the far side of a bridge. Its topic gets no prefix.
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
    /// Kafka: the record's key; default: the publisher's client identifier.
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
    /// HTTP: the path and query that follow the sink's URL.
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
