//! Definitions of rules, sinks and bridges, and dry runs of rule SQL.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationKind, RecordSource};

/// Identifies a rule, sink or bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IntegrationName {
    /// Its kind.
    pub kind: IntegrationKind,
    /// The name of its record.
    pub name: String,
}

/// The definition of a rule, sink or bridge, without credentials, headers or URL paths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationDefinition {
    /// Where the integration is defined.
    #[serde(flatten)]
    pub source: RecordSource,
    /// A rule's query.
    pub sql: Option<String>,
    /// The filters and events that a rule reads, or a bridge's filters with their direction.
    pub topics: Vec<String>,
    /// A rule's actions.
    pub actions: Vec<DefinedAction>,
    /// The type and address of a sink's target, or a bridge's remote broker.
    pub target: Option<String>,
    /// The dead-letter topic of a rule or bridge.
    pub dead_letter_topic: Option<String>,
}

/// One action of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefinedAction {
    /// A description of the action.
    pub text: String,
    /// The sink or bridge that the action uses; `null` if it republishes locally.
    pub uses: Option<IntegrationName>,
}

/// Tests a query against sample messages. Nothing is sent or stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleTestRequest {
    /// The query.
    pub sql: String,
    /// Up to 100 samples. If empty, the query is only validated.
    #[serde(default)]
    pub messages: Vec<RuleSample>,
}

/// A sample message. For an event, use its topic and a JSON object of its fields as the payload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleSample {
    /// Its topic.
    pub topic: String,
    /// Its payload, in Base64.
    #[serde(default)]
    pub payload_base64: String,
    /// The publisher's client ID.
    #[serde(default)]
    pub client_id: String,
    /// The publisher's username.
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

/// The result of a rule test.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleTestResult {
    /// The first error in the query. If set, the lists are empty.
    pub error: Option<SqlMistake>,
    /// The topic filters in the FROM clause.
    pub filters: Vec<String>,
    /// The event topics in the FROM clause.
    pub events: Vec<String>,
    /// One result per message, in request order.
    pub results: Vec<SampleResult>,
}

/// An error in a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SqlMistake {
    /// The line number, starting at 1.
    pub line: u64,
    /// The column in characters, starting at 1.
    pub column: u64,
    /// A description of the error and how to fix it.
    pub message: String,
}

/// A query's result for one message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SampleResult {
    /// Each row as the JSON text that a target would receive.
    pub rows: Vec<String>,
    /// Why there are no rows, or why some are omitted.
    pub reason: Option<String>,
}
