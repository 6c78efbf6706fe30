//! `[[rule]]`: which messages, and what becomes of them. Pure.
//!
//! A *template* is a text in which `${name}` stands for a field that the rule selects.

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
    /// Whether the targets get each publisher's messages in order.
    pub ordered: bool,
    /// The topic of refused messages; absent: `dead-letter/NAME`.
    pub dead_letter_topic: Option<String>,
    /// The limits of the queue.
    pub queue: QueueSpec,
    /// What is done with each row; 1 to 16.
    pub actions: Vec<ActionSpec>,
    /// The stream that the rule reads, so that it can start in the past; absent: live messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<crate::RuleStream>,
}

impl RuleSpec {
    /// The topic of refused messages.
    pub fn dead_letter_topic(&self) -> String {
        super::dead_letter_topic(self.dead_letter_topic.as_deref(), &self.name)
    }
}

/// What a rule does with a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActionSpec {
    /// Publishes it on this broker.
    Republish(RepublishAction),
    /// Writes it to a sink.
    Sink(SinkAction),
    /// Publishes it on the far side of a bridge.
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

/// The action `republish`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RepublishAction {
    /// The template of the topic.
    pub topic: String,
    /// 0 to 2; absent: 1.
    pub qos: Option<Setting<u8>>,
    /// The RETAIN flag; absent: false.
    pub retain: Option<Setting<bool>>,
    /// The template of the payload; absent: the row as JSON.
    pub payload: Option<String>,
    /// User properties, with templates as values.
    #[serde(skip_serializing_if = "is_default")]
    pub user_properties: BTreeMap<String, String>,
}

/// The action `bridge`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BridgeAction {
    /// The bridge.
    pub name: String,
    /// The template of the topic on the far side. No prefix is added.
    pub topic: String,
    /// 0 to 2; absent: 1.
    pub qos: Option<Setting<u8>>,
    /// The RETAIN flag; absent: false.
    pub retain: Option<Setting<bool>>,
    /// The template of the payload; absent: the row as JSON.
    pub payload: Option<String>,
    /// User properties, with templates as values.
    #[serde(skip_serializing_if = "is_default")]
    pub user_properties: BTreeMap<String, String>,
}

/// The action `sink`. The sink's type decides which keys apply. All texts but `name` are templates.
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
    /// Kafka: the record's key; absent: the publisher's client identifier.
    pub key: Option<String>,
    /// Kafka: the record's value; absent: the row as JSON.
    pub value: Option<String>,
    /// HTTP: the method; absent: POST.
    pub method: Option<HttpMethod>,
    /// HTTP: the path and query that follow the sink's URL.
    pub path: Option<String>,
    /// HTTP: the body; absent: the row as JSON, or nothing for GET and DELETE.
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
