//! The definitions of rules, sinks and bridges, and trials of SQL.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationKind, RecordSource};

/// Names a rule, a sink or a bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IntegrationName {
    /// Its kind.
    pub kind: IntegrationKind,
    /// The name of its record.
    pub name: String,
}

/// What a rule, a sink or a bridge does. It holds no credentials, headers or paths of URLs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationDefinition {
    /// Where it comes from.
    #[serde(flatten)]
    pub source: RecordSource,
    /// A rule's query.
    pub sql: Option<String>,
    /// The filters and events that a rule reads, or a bridge's filters with their direction.
    pub topics: Vec<String>,
    /// A rule's actions.
    pub actions: Vec<DefinedAction>,
    /// The type and address of a sink's target, or the far side of a bridge.
    pub target: Option<String>,
    /// The topic of a rule's or a bridge's dead letters.
    pub dead_letter_topic: Option<String>,
}

/// One action of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefinedAction {
    /// The action in words.
    pub text: String,
    /// The sink or bridge that it uses; `None` if it publishes here.
    pub uses: Option<IntegrationName>,
}

/// Tries a query on messages. Nothing is sent or stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleTestRequest {
    /// The query.
    pub sql: String,
    /// At most 100. Without any, the query is only checked.
    #[serde(default)]
    pub messages: Vec<RuleSample>,
}

/// A message to try. An event is a message on its topic, with its fields as a JSON object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleSample {
    /// Its topic.
    pub topic: String,
    /// Its payload, in Base64.
    #[serde(default)]
    pub payload_base64: String,
    /// The publisher's client identifier.
    #[serde(default)]
    pub client_id: String,
    /// The publisher's user.
    #[serde(default)]
    pub username: Option<String>,
    /// 0, 1 or 2.
    #[serde(default)]
    pub qos: u8,
    /// Its RETAIN flag.
    #[serde(default)]
    pub retain: bool,
    /// Its User Properties, each as name and value.
    #[serde(default)]
    pub user_properties: Vec<(String, String)>,
}

/// The result of a trial.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleTestResult {
    /// The first mistake in the query. The lists are empty then.
    pub error: Option<SqlMistake>,
    /// The topic filters of FROM.
    pub filters: Vec<String>,
    /// The topics of the events of FROM.
    pub events: Vec<String>,
    /// One for each message, in their order.
    pub results: Vec<SampleResult>,
}

/// A mistake in a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SqlMistake {
    /// The line, from 1.
    pub line: u64,
    /// The character in that line, from 1.
    pub column: u64,
    /// What is wrong, and what to change.
    pub message: String,
}

/// What a query makes of one message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SampleResult {
    /// Each row as the JSON text that a target gets.
    pub rows: Vec<String>,
    /// Why there are no rows, or why some are left out.
    pub reason: Option<String>,
}
