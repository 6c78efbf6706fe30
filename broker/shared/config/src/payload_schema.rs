//! `[[schema]]`: payload schema settings, also stored in records. Pure.
//!
//! `broker-schema` compiles the definitions, the SQL and the templates.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::raw::is_default;

/// A payload schema for a set of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SchemaSpec {
    /// Unique among schemas: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// Up to 64 topic filters to validate. If empty, only rules use the schema.
    pub topics: Vec<String>,
    /// Up to 32 versions. A message must match an active one. If empty, all payloads are valid.
    pub versions: Vec<SchemaVersion>,
    /// The compatibility required of new versions.
    pub compatibility: Compatibility,
    /// Handling of invalid messages.
    pub on_failure: OnFailure,
    /// A `SELECT` without `FROM` that transforms each valid message.
    pub transform: Option<String>,
    /// Per-connection publishing checks.
    pub behaviour: Behaviour,
    /// Settings for the versions that are JSON Schemas.
    #[serde(skip_serializing_if = "is_default")]
    pub json: JsonOptions,
}

/// How JSON Schemas validate a payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JsonOptions {
    /// The payload encoding.
    pub encoding: PayloadEncoding,
    /// Whether the `format` keyword is only an annotation.
    pub ignore_formats: bool,
}

/// The encoding of the payloads that a JSON Schema validates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PayloadEncoding {
    /// One JSON value.
    #[default]
    #[serde(alias = "Json")]
    Json,
    /// One CBOR data item.
    #[serde(alias = "Cbor")]
    Cbor,
    /// A string without quotes, or else a JSON value. A final NUL is ignored.
    #[serde(alias = "Text")]
    Text,
}

/// A schema version, in exactly one format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SchemaVersion {
    /// The version number, from 1.
    pub version: u32,
    /// Excludes the version from message validation, but not from compatibility checks.
    pub retired: bool,
    /// A JSON Schema (draft 4 to 2020-12), in JSON or YAML.
    pub json_schema: Option<SchemaText>,
    /// A Protocol Buffers message type.
    pub protobuf: Option<ProtobufSchema>,
    /// An Avro schema, in JSON or YAML.
    pub avro: Option<SchemaText>,
    /// Sparkplug B.
    pub sparkplug_b: Option<SparkplugSchema>,
}

/// A definition, as `source` or in a `file`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, expecting = "a table with `source` or `file`")]
pub struct SchemaText {
    /// The definition.
    pub source: String,
    /// A file to load into `source`. Only valid in `broker.toml`.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<String>,
}

/// A Protocol Buffers 2 or 3 message type, from `source`, `file` or `descriptor_set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProtobufSchema {
    /// The message type; optional if the file declares only one.
    pub message: String,
    /// The text of a `.proto` file.
    pub source: String,
    /// The contents of imported files, by name. Google's well-known types are built in.
    pub imports: BTreeMap<String, String>,
    /// A Base64 descriptor set from `protoc --include_imports --descriptor_set_out`.
    pub descriptor_set: String,
    /// A `.proto` file within its source tree, or a descriptor set. Only in `broker.toml`.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<String>,
    /// Whether undeclared fields are accepted.
    pub allow_unknown_fields: bool,
}

/// Sparkplug B payloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SparkplugSchema {}

/// Required compatibility with the previous version, or with all earlier ones if transitive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Compatibility {
    /// No compatibility check.
    #[serde(alias = "None")]
    None,
    /// The new version can read the previous version's data.
    #[default]
    #[serde(alias = "Backward")]
    Backward,
    /// The previous version can read the new version's data.
    #[serde(alias = "Forward")]
    Forward,
    /// Both backward and forward.
    #[serde(alias = "Full")]
    Full,
    /// As `backward`, for all earlier versions.
    #[serde(alias = "BackwardTransitive")]
    BackwardTransitive,
    /// As `forward`, for all earlier versions.
    #[serde(alias = "ForwardTransitive")]
    ForwardTransitive,
    /// As `full`, for all earlier versions.
    #[serde(alias = "FullTransitive")]
    FullTransitive,
}

/// Handling of invalid messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OnFailure {
    /// The action for an invalid message.
    pub action: FailureAction,
    /// The topic for `divert`. `${topic}`, `${clientid}` and `${username}` are expanded.
    pub topic: Option<String>,
}

/// The action for an invalid message.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// Delivers the message with the reason as a user property, and stores it for review.
    #[serde(alias = "Flag")]
    Flag,
    /// Publishes the message to another topic, with the reason as a user property.
    #[serde(alias = "Divert")]
    Divert,
    /// Rejects the message and reports the reason to the publisher.
    #[default]
    #[serde(alias = "Refuse")]
    Refuse,
    /// Rejects the message and disconnects the publisher.
    #[serde(alias = "Disconnect")]
    Disconnect,
}

/// Per-connection checks of publishing to the schema's topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Behaviour {
    /// Whether a message is invalid if it repeats the previous topic and payload.
    pub forbid_repeats: bool,
    /// Minimum messages per connection; closing with fewer counts as a failure.
    pub messages_min: Option<u64>,
    /// Maximum messages per connection; further messages are invalid.
    pub messages_max: Option<u64>,
}
