//! The `MqttSchema` resource: payload validation for a set of topics. Pure.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::reference::{ConfigMapKeyRef, LocalClusterRef};
use crate::{meta_schema, schema};

crate::crds::cluster_resource! {
    /// A payload schema for a set of topics.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttSchema",
        plural = "mqttschemas",
        shortname = "mqsc",
        status = "MqttSchemaStatus",
        doc = "Validates message payloads on selected topics before delivery.",
        printcolumn(name = "Action", type_ = "string", json_path = ".spec.onFailure.action"),
        printcolumn(name = "Passed", type_ = "integer", json_path = ".status.passed"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(
            name = "Failure",
            type_ = "string",
            priority = 1,
            json_path = ".status.lastFailure.reason"
        ),
    )]
    #[serde(rename_all = "camelCase")]
    pub struct MqttSchemaSpec {
        /// The cluster that enforces this schema.
        pub cluster_ref: LocalClusterRef,
        /// The topic filters to validate. If empty, only rules use the schema.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "topics")]
        pub topics: Vec<String>,
        /// A message must match a version that is not retired. If empty, all payloads are valid.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(max = 32))]
        pub versions: Vec<Version>,
        /// The compatibility required of new versions.
        #[serde(default)]
        pub compatibility: Compatibility,
        /// Handling of invalid messages.
        #[serde(default)]
        pub on_failure: OnFailure,
        /// A `SELECT` without `FROM` that transforms each valid message.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::text::<65_536>")]
        pub transform: Option<String>,
        /// Per-connection publishing checks.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub behaviour: Option<Behaviour>,
        /// Settings for the versions that are JSON Schemas.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub json: Option<JsonOptions>,
        /// Whether its topics are closed until it first becomes active, even on a running cluster.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub required: bool,
    }
}

impl MqttSchemaSpec {
    /// The names of the ConfigMaps that its versions refer to.
    #[must_use]
    pub fn config_maps(&self) -> BTreeSet<&str> {
        crate::kinds::schema::config_maps(&self.versions)
    }
}

/// How JSON Schemas validate a payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct JsonOptions {
    /// The payload encoding.
    pub encoding: PayloadEncoding,
    /// Whether the `format` keyword is only an annotation.
    pub ignore_formats: bool,
}

/// The encoding of the payloads that a JSON Schema validates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PayloadEncoding {
    /// One JSON value.
    #[default]
    Json,
    /// One CBOR data item.
    Cbor,
    /// A string without quotes, or else a JSON value. A final NUL is ignored.
    Text,
}

/// Maximum size of a schema, including all its definitions.
const DEFINITION_BYTES_MAX: u32 = 1 << 20;

/// One version, with exactly one of `jsonSchema`, `protobuf`, `avro` and `sparkplugB`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    /// The version number.
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub version: u32,
    /// Excludes the version from message validation, but not from compatibility checks.
    #[serde(default)]
    pub retired: bool,
    /// A JSON Schema (draft 4 to 2020-12): inline, as a JSON or YAML string, or `{configMapRef:
    /// {name, key}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "definition")]
    pub json_schema: Option<Value>,
    /// A Protocol Buffers 2 or 3 message type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protobuf: Option<Protobuf>,
    /// An Avro schema: inline, as a JSON or YAML string, or `{configMapRef: {name, key}}`. Use a
    /// string if it has `default: null`, which client-side `kubectl apply` drops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "definition")]
    pub avro: Option<Value>,
    /// Sparkplug B: `{}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sparkplug_b: Option<SparkplugB>,
}

/// A Protocol Buffers message type, from `source`, `descriptorSet` or `configMapRef`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Protobuf {
    /// The message type; optional if the file declares only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<512>")]
    pub message: Option<String>,
    /// The text of a `.proto` file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = DEFINITION_BYTES_MAX))]
    pub source: Option<String>,
    /// The contents of imported files, by name. Google's well-known types are built in.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "imports")]
    pub imports: BTreeMap<String, String>,
    /// A Base64 descriptor set from `protoc --include_imports --descriptor_set_out`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = DEFINITION_BYTES_MAX))]
    pub descriptor_set: Option<String>,
    /// A ConfigMap with a `.proto` file or descriptor set; its other keys are imports. With
    /// `source`, it supplies only imports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_ref: Option<ConfigMapKeyRef>,
    /// Whether undeclared fields are accepted.
    #[serde(default)]
    pub allow_unknown_fields: bool,
}

/// Sparkplug B payloads.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("maxProperties" = 0))]
pub struct SparkplugB {}

/// Required compatibility with the previous version, or with all earlier ones if transitive.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compatibility {
    /// No compatibility check.
    None,
    /// The new version can read the previous version's data.
    #[default]
    Backward,
    /// The previous version can read the new version's data.
    Forward,
    /// Both backward and forward.
    Full,
    /// As `Backward`, for all earlier versions.
    BackwardTransitive,
    /// As `Forward`, for all earlier versions.
    ForwardTransitive,
    /// As `Full`, for all earlier versions.
    FullTransitive,
}

/// Handling of invalid messages.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.topic) == (self.action == 'Divert')",
     "message": "the action Divert needs a topic, and the other actions take none"},
]))]
pub struct OnFailure {
    /// The action for an invalid message.
    #[serde(default)]
    pub action: FailureAction,
    /// The topic for `Divert`. `${topic}`, `${clientid}` and `${username}` are expanded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::topic_name")]
    pub topic: Option<String>,
}

/// The action for an invalid message.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureAction {
    /// Rejects the message and reports the reason to the publisher.
    #[default]
    Refuse,
    /// Publishes the message to another topic, with the reason as a user property.
    Divert,
    /// Delivers the message with the reason as a user property, and stores it for review.
    Flag,
    /// Rejects the message and disconnects the publisher.
    Disconnect,
}

/// Per-connection publishing checks.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Behaviour {
    /// Whether a message is invalid if it repeats the previous topic and payload.
    #[serde(default)]
    pub forbid_repeats: bool,
    /// Minimum messages per connection; closing with fewer counts as a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages_min: Option<u64>,
    /// Maximum messages per connection; further messages are invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages_max: Option<u64>,
}

/// The observed state of a schema. A broker's share of the counters resets on restart.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttSchemaStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The abbreviated policy revision at which this generation first became Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The active versions. A message is counted under the highest version that it matches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<VersionStatus>,
    /// Messages that passed validation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<u64>,
    /// Total validation failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
    /// Flagged messages awaiting review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flagged: Option<u64>,
    /// The latest failure, without payload data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<Failure>,
    /// Accepted version changes that may break consumers, and keywords that have no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Ready, Compiled and Running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// Statistics for one schema version.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VersionStatus {
    /// The version number.
    pub version: u32,
    /// Messages that matched this version.
    pub passed: u64,
    /// When a message last matched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub last_seen: Option<Time>,
}

/// A validation failure.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Failure {
    /// The time of the failure.
    #[schemars(with = "meta_schema::Time")]
    pub time: Time,
    /// The topic, possibly truncated.
    pub topic: String,
    /// The publisher's client ID, possibly truncated.
    #[serde(rename = "clientID")]
    pub client_id: String,
    /// The invalid field and the error.
    pub reason: String,
    /// Refused, Diverted, Flagged, Disconnected, or Noted (a connection closed with too few
    /// messages).
    pub outcome: String,
}

fn topics(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "array", "items": schema::topic_filter(generator), "maxItems": 64})
}

fn imports(generator: &mut SchemaGenerator) -> Schema {
    let text = schema::bounded::<DEFINITION_BYTES_MAX>(generator);
    json_schema!({"type": "object", "additionalProperties": text, "maxProperties": 100})
}

/// Preserves any value. CEL cannot access an untyped field, so the operator validates it.
fn definition(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-preserve-unknown-fields": true})
}

pub(crate) fn config_maps(versions: &[Version]) -> BTreeSet<&str> {
    let names = versions.iter().flat_map(|version| {
        let definitions = [&version.json_schema, &version.avro].into_iter().flatten();
        let protobuf = version.protobuf.iter().flat_map(|it| &it.config_map_ref);
        let names = definitions.filter_map(|it| it["configMapRef"]["name"].as_str());
        names.chain(protobuf.map(|at| at.name.as_str()))
    });
    names.collect()
}
