//! `[[rule]]`: a rule's query and actions. Pure.
//!
//! A *template* is a string in which `${name}` expands to a field that the rule selects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::QueueSpec;
use crate::raw::is_default;

/// A rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleSpec {
    /// Unique among rules: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// The query.
    pub sql: String,
    /// Whether each publisher's messages are delivered in order.
    pub ordered: bool,
    /// The dead-letter topic; default: `dead-letter/NAME`.
    pub dead_letter_topic: Option<String>,
    /// Queue limits.
    pub queue: QueueSpec,
    /// 1 to 16 actions, run for each result row.
    pub actions: Vec<ActionSpec>,
    /// A stream to read, which allows replay; default: live messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<crate::RuleStream>,
}

impl RuleSpec {
    /// Returns the dead-letter topic.
    pub fn dead_letter_topic(&self) -> String {
        super::dead_letter_topic(self.dead_letter_topic.as_deref(), &self.name)
    }
}

/// An action run for each result row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActionSpec {
    /// Publishes the row on this broker.
    Republish(RepublishAction),
    /// Writes the row to a sink.
    Sink(SinkAction),
    /// Publishes the row to a bridge's remote broker.
    Bridge(BridgeAction),
}

/// A fixed value, or a template such as `"${qos}"`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(untagged, expecting = "expected a value, or a template such as \"${qos}\"")]
pub enum Setting<T> {
    /// The same for every row.
    Fixed(T),
    /// Taken from the row.
    Template(String),
}

/// The `republish` action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RepublishAction {
    /// The topic template.
    pub topic: String,
    /// The QoS, 0 to 2; default: 1.
    pub qos: Option<Setting<u8>>,
    /// The RETAIN flag; default: false.
    pub retain: Option<Setting<bool>>,
    /// The payload template; default: the row as JSON.
    pub payload: Option<String>,
    /// User properties, with templates as values.
    #[serde(skip_serializing_if = "is_default")]
    pub user_properties: BTreeMap<String, String>,
}

/// The `bridge` action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeAction {
    /// The bridge.
    pub name: String,
    /// The remote topic template. No prefix is added.
    pub topic: String,
    /// The QoS, 0 to 2; default: 1.
    pub qos: Option<Setting<u8>>,
    /// The RETAIN flag; default: false.
    pub retain: Option<Setting<bool>>,
    /// The payload template; default: the row as JSON.
    pub payload: Option<String>,
    /// User properties, with templates as values.
    #[serde(skip_serializing_if = "is_default")]
    pub user_properties: BTreeMap<String, String>,
}

/// The `sink` action. Valid keys depend on the sink type. All strings but `name` are templates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SinkAction {
    /// The sink.
    pub name: String,
    /// PostgreSQL and MySQL: one statement; required.
    pub statement: Option<String>,
    /// Redis: the command and its arguments; required.
    #[serde(skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    /// Kafka: the topic; required.
    pub topic: Option<String>,
    /// Kafka: the record's key; default: the publisher's client ID.
    pub key: Option<String>,
    /// Kafka: the record's value; default: the row as JSON.
    pub value: Option<String>,
    /// HTTP: the method; default: POST.
    pub method: Option<HttpMethod>,
    /// HTTP: the path and query appended to the sink's URL.
    pub path: Option<String>,
    /// HTTP: the body; default: the row as JSON, or nothing for GET and DELETE.
    pub body: Option<String>,
    /// Kafka and HTTP: headers.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: BTreeMap<String, String>,
}

/// The method of an HTTP request.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum HttpMethod {
    /// POST.
    #[default]
    #[serde(alias = "post")]
    Post,
    /// PUT.
    #[serde(alias = "put")]
    Put,
    /// PATCH.
    #[serde(alias = "patch")]
    Patch,
    /// GET.
    #[serde(alias = "get")]
    Get,
    /// DELETE.
    #[serde(alias = "delete")]
    Delete,
}

impl HttpMethod {
    /// The name in a request line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Get => "GET",
            Self::Delete => "DELETE",
        }
    }
}
