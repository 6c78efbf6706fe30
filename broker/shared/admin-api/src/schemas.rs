//! Schema status, validation failures and dry runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Payload, RecordSource, RuleSample};

/// How a validation failure was handled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SchemaOutcome {
    /// The message was rejected.
    #[default]
    Refused,
    /// The message was diverted to another topic.
    Diverted,
    /// The message was delivered, and stored for review.
    Flagged,
    /// The message was rejected and its publisher disconnected.
    Disconnected,
    /// Only recorded: a connection closed after publishing too few messages.
    Noted,
}

/// A schema's counters and recent failures since each broker started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SchemaTally {
    /// Messages that passed validation.
    pub passed: u64,
    /// Validation failures.
    pub failed: u64,
    /// Counters per version, sorted by version number.
    pub versions: Vec<VersionTally>,
    /// Recent failures, newest first. They contain no payload data.
    pub last_failures: Vec<SchemaFailure>,
}

impl SchemaTally {
    /// Recent failures kept per schema.
    pub const FAILURES_MAX: usize = 20;

    /// Adds the counters of another worker or broker, and keeps the newest failures of both.
    pub fn add(&mut self, other: &Self) {
        self.passed = self.passed.saturating_add(other.passed);
        self.failed = self.failed.saturating_add(other.failed);
        for theirs in &other.versions {
            match self.versions.binary_search_by_key(&theirs.version, |ours| ours.version) {
                Ok(at) => {
                    let ours = &mut self.versions[at];
                    ours.passed = ours.passed.saturating_add(theirs.passed);
                    ours.last_seen = ours.last_seen.max(theirs.last_seen);
                }
                Err(at) => self.versions.insert(at, *theirs),
            }
        }
        self.last_failures.extend_from_slice(&other.last_failures);
        self.last_failures.sort_by_key(|failure| std::cmp::Reverse(failure.at_ms));
        self.last_failures.truncate(Self::FAILURES_MAX);
    }
}

/// Counters for one schema version. A message counts towards the highest version that it matches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VersionTally {
    /// The version number.
    pub version: u32,
    /// Messages that matched this version.
    pub passed: u64,
    /// When the last matching message arrived, in Unix seconds.
    pub last_seen: Option<i64>,
}

/// A validation failure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SchemaFailure {
    /// When it happened, Unix milliseconds.
    pub at_ms: i64,
    /// The message's topic, possibly truncated.
    pub topic: String,
    /// The publisher's client ID, possibly truncated.
    pub client_id: String,
    /// The invalid field and the error, without the field's value.
    pub reason: String,
    /// How the failure was handled.
    pub outcome: SchemaOutcome,
}

/// The schemas of the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaList {
    /// Ordered by name.
    pub schemas: Vec<SchemaSummary>,
}

/// One schema in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaSummary {
    /// Its name.
    pub name: String,
    /// Where the schema is defined.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Its topic filters.
    pub topics: Vec<String>,
    /// The distinct formats of its versions, such as `JSON Schema`.
    pub formats: Vec<String>,
    /// How invalid messages are handled.
    pub on_failure: SchemaOutcome,
    /// Whether all responding brokers enforce the current definition.
    pub is_enforced: bool,
    /// Why a broker cannot enforce the schema.
    pub problem: Option<String>,
    /// Its counters, with only the newest failure.
    pub tally: SchemaTally,
    /// Flagged messages awaiting review.
    pub flagged: u64,
}

/// The details of a schema.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaDetail {
    /// The summary, with all recent failures.
    pub summary: SchemaSummary,
    /// Its versions, ordered by number.
    pub versions: Vec<VersionDetail>,
    /// The compatibility mode for new versions, as written in a manifest.
    pub compatibility: String,
    /// The SQL that transforms messages.
    pub transform: Option<String>,
    /// Descriptions of the checks on client behaviour.
    pub behaviour: Vec<String>,
    /// The schema as a manifest in YAML.
    pub manifest: String,
}

/// The definition of one version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VersionDetail {
    /// The version number.
    pub version: u32,
    /// Whether the version is retired and no longer accepts messages.
    pub retired: bool,
    /// Its definition.
    pub definition: SchemaDefinition,
}

/// Payload formats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaFormat {
    /// JSON Schema.
    #[default]
    JsonSchema,
    /// Protocol Buffers.
    Protobuf,
    /// Avro.
    Avro,
    /// Sparkplug B.
    SparkplugB,
}

/// A schema definition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SchemaDefinition {
    /// Its format.
    pub format: SchemaFormat,
    /// The source text; empty for Sparkplug B and descriptor sets.
    #[serde(default)]
    pub source: String,
    /// The name of a Protobuf message.
    #[serde(default)]
    pub message: String,
}

/// Tests a draft schema against sample messages. Nothing is enforced or stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SchemaTestRequest {
    /// The schema that the draft is a new version of. The draft inherits its imports and settings.
    #[serde(default)]
    pub name: Option<String>,
    /// The topic filters for the manifest; default: those of that schema.
    #[serde(default)]
    pub topics: Vec<String>,
    /// The draft.
    pub definition: SchemaDefinition,
    /// Up to 100 samples. If empty, only the draft itself is checked.
    #[serde(default)]
    pub messages: Vec<RuleSample>,
}

/// The result of a schema test.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaTestResult {
    /// The draft's compilation error. If set, the other fields are empty.
    pub error: Option<SchemaMistake>,
    /// The change that breaks the schema's compatibility.
    pub incompatible: Option<String>,
    /// Changes that are accepted, but may break a reader.
    pub warnings: Vec<String>,
    /// The validation error for each message; `null` if the message is valid.
    pub misfits: Vec<Option<String>>,
    /// The schema with the draft, as a manifest in YAML.
    pub manifest: String,
}

/// An error in a schema definition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchemaMistake {
    /// The line number, starting at 1.
    pub line: Option<u32>,
    /// The column in characters, starting at 1.
    pub column: Option<u32>,
    /// A description of the error and how to fix it.
    pub message: String,
}

/// Sample messages to infer a schema from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InferRequest {
    /// Up to 100 samples.
    pub messages: Vec<RuleSample>,
}

/// A schema inferred from sample messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inferred {
    /// The definition.
    pub definition: SchemaDefinition,
    /// The number of samples skipped because they have a different format.
    pub skipped: u64,
}

/// A payload to decode with its topic's schemas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DecodeRequest {
    /// Its topic.
    pub topic: String,
    /// The whole payload, in Base64.
    pub payload_base64: String,
}

/// A Protobuf, Avro or Sparkplug B payload decoded to JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Decoded {
    /// The decoder used, such as `Protobuf, schema telemetry, version 2`.
    pub read_by: String,
    /// The payload as JSON.
    pub json: String,
}

/// Selects the oldest flagged messages of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlaggedRequest {
    /// The schema.
    pub name: String,
    /// Maximum number of messages. Defaults to 100 for listing, and all for discard.
    #[serde(default)]
    pub limit: Option<u64>,
}

/// The oldest flagged messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlaggedList {
    /// The number of stored flagged messages.
    pub total: u64,
    /// Oldest first.
    pub messages: Vec<FlaggedMessage>,
}

/// A message that failed validation but was delivered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlaggedMessage {
    /// The cluster-wide message ID.
    pub id: u64,
    /// When it was published, Unix milliseconds.
    pub at_ms: i64,
    /// Its topic.
    pub topic: String,
    /// The publisher's client ID.
    pub client_id: String,
    /// The invalid field and the error.
    pub reason: String,
    /// Its payload.
    pub payload: Payload,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::IntegrationStatus;

    #[test]
    fn merged_reports_add_each_version_and_keep_the_newest_failures() {
        let report = |versions: &[u32], at: i64| {
            let version = |&version| VersionTally { version, passed: 1, last_seen: Some(at) };
            let failure =
                |age: i64| SchemaFailure { at_ms: at - 2 * age, ..SchemaFailure::default() };
            let tally = SchemaTally {
                passed: 2,
                failed: 15,
                versions: versions.iter().map(version).collect(),
                last_failures: (0..15).map(failure).collect(),
            };
            IntegrationStatus { schema: Some(tally), ..IntegrationStatus::default() }
        };
        let merged = IntegrationStatus::merge(&[report(&[2, 3], 99), report(&[1, 2], 100)]);
        let sum = merged[0].schema.as_ref().unwrap();
        assert_eq!((sum.passed, sum.failed), (4, 30));
        let versions = sum.versions.iter().map(|it| (it.version, it.passed, it.last_seen));
        assert!(versions.eq([(1, 1, Some(100)), (2, 2, Some(100)), (3, 1, Some(99))]));
        assert!(sum.last_failures.iter().map(|failure| failure.at_ms).eq((81..=100).rev()));
    }
}
