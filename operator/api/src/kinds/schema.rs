//! `MqttSchema`: what the payloads of some topics must look like. Pure.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::reference::{ClusterRef, ConfigMapKeyRef};
use crate::schema;

/// A schema has at most this size with all its definitions.
const DEFINITION_BYTES_MAX: u32 = 1 << 20;

crate::crds::cluster_resource! {
    /// What the payloads of some topics must look like.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttSchema",
        plural = "mqttschemas",
        shortname = "mqsc",
        status = "MqttSchemaStatus",
        doc = "Checks the payloads of some topics before anybody receives them.",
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
        /// The cluster that enforces it.
        #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "self == oldSelf",
         "message": "clusterRef can't change: delete this object and create it for the other cluster"},
    ]))]
        pub cluster_ref: ClusterRef,
        /// The topic filters whose messages are checked. Without any, only rules use the schema.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "topics")]
        pub topics: Vec<String>,
        /// A message passes if it fits any version that is not retired. Without any, every payload fits.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(length(max = 32))]
        pub versions: Vec<Version>,
        /// What a new version must keep.
        #[serde(default)]
        pub compatibility: Compatibility,
        /// What becomes of a message that fails.
        #[serde(default)]
        pub on_failure: OnFailure,
        /// A `SELECT` without `FROM`, which changes each message that passes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::text::<65_536>")]
        pub transform: Option<String>,
        /// The checks of what one connection publishes to these topics.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub behaviour: Option<Behaviour>,
    }
}

impl MqttSchemaSpec {
    /// The names of the ConfigMaps that its versions refer to.
    #[must_use]
    pub fn config_maps(&self) -> BTreeSet<&str> {
        let names = self.versions.iter().flat_map(|version| {
            let definitions = [&version.json_schema, &version.avro].into_iter().flatten();
            let protobuf = version.protobuf.iter().flat_map(|it| &it.config_map_ref);
            let names = definitions.filter_map(|it| it["configMapRef"]["name"].as_str());
            names.chain(protobuf.map(|at| at.name.as_str()))
        });
        names.collect()
    }
}

/// One version, with exactly one of `jsonSchema`, `protobuf`, `avro` and `sparkplugB`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    /// Its number.
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub version: u32,
    /// Whether messages no longer pass by it. Later versions are still compared with it.
    #[serde(default)]
    pub retired: bool,
    /// A JSON Schema of the drafts 4 to 2020-12: the schema itself, its text in JSON or YAML, or
    /// `{configMapRef: {name, key}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "definition")]
    pub json_schema: Option<Value>,
    /// A message of Protocol Buffers 2 or 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protobuf: Option<Protobuf>,
    /// An Avro schema: the schema itself, its text in JSON or YAML, or `{configMapRef: {name, key}}`.
    /// Give it as text if it has `default: null`, which a client-side `kubectl apply` drops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "definition")]
    pub avro: Option<Value>,
    /// Sparkplug B: `{}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sparkplug_b: Option<SparkplugB>,
}

/// A message of Protocol Buffers, from `source`, `descriptorSet` or `configMapRef`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Protobuf {
    /// The message's name. It may be left out if the file declares only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<512>")]
    pub message: Option<String>,
    /// The text of a `.proto` file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = DEFINITION_BYTES_MAX))]
    pub source: Option<String>,
    /// The texts of the files that it imports, by their names. Google's well-known types need none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "imports")]
    pub imports: BTreeMap<String, String>,
    /// A descriptor set in Base64, as `protoc --include_imports --descriptor_set_out` writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = DEFINITION_BYTES_MAX))]
    pub descriptor_set: Option<String>,
    /// A ConfigMap with a `.proto` file or a descriptor set. Its other keys are the imports. Beside
    /// `source`, it gives only the imports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_ref: Option<ConfigMapKeyRef>,
    /// Whether fields pass that the message doesn't declare.
    #[serde(default)]
    pub allow_unknown_fields: bool,
}

/// The payloads of Sparkplug B.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("maxProperties" = 0))]
pub struct SparkplugB {}

/// What a version must keep of the one before it. A transitive level covers all earlier versions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compatibility {
    /// Nothing.
    None,
    /// It reads what the earlier version wrote.
    #[default]
    Backward,
    /// The earlier version reads what it writes.
    Forward,
    /// Both.
    Full,
    /// As `Backward`, for all earlier versions.
    BackwardTransitive,
    /// As `Forward`, for all earlier versions.
    ForwardTransitive,
    /// As `Full`, for all earlier versions.
    FullTransitive,
}

/// What becomes of a message that fails.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.topic) == (self.action == 'Divert')",
     "message": "the action Divert needs a topic, and the other actions take none"},
]))]
pub struct OnFailure {
    /// The outcome.
    #[serde(default)]
    pub action: FailureAction,
    /// Where `Divert` publishes it. `${topic}`, `${clientid}` and `${username}` are replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::topic_name")]
    pub topic: Option<String>,
}

/// The outcome of a message that fails.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureAction {
    /// Nobody gets it, and its publisher learns why.
    #[default]
    Refuse,
    /// It goes to another topic, with the reason as a user property.
    Divert,
    /// It is delivered with the reason as a user property, and kept for review.
    Flag,
    /// Nobody gets it, and its publisher's connection is closed.
    Disconnect,
}

/// The checks of what one connection publishes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Behaviour {
    /// Whether a message fails that has the topic and payload of the one before it.
    #[serde(default)]
    pub forbid_repeats: bool,
    /// A connection that ends with fewer messages counts as a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages_min: Option<u64>,
    /// Every message after so many fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages_max: Option<u64>,
}

/// The state of a schema. A broker's share of the counters starts at 0 when it restarts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttSchemaStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The policy revision with which this generation first became Ready, short.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The versions in force. A message counts for the highest version that it fits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<VersionStatus>,
    /// Messages that passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<u64>,
    /// All failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
    /// Flagged messages that wait for review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flagged: Option<u64>,
    /// The newest failure. It quotes no payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<Failure>,
    /// Accepted changes between versions that may break a reader, and keywords that check nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Ready, Compiled and Running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The messages of one version.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VersionStatus {
    /// Its number.
    pub version: u32,
    /// Messages that passed by it.
    pub passed: u64,
    /// When the last one came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Time>,
}

/// One failure.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Failure {
    /// When it happened.
    pub time: Time,
    /// The start of the message's topic.
    pub topic: String,
    /// The start of its publisher's client identifier.
    #[serde(rename = "clientID")]
    pub client_id: String,
    /// The field and its fault.
    pub reason: String,
    /// What became of the message: Refused, Diverted, Flagged or Disconnected. Noted is a
    /// connection that ended with too few.
    pub outcome: String,
}

fn topics(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "array", "items": schema::topic_filter(generator), "maxItems": 64})
}

fn imports(generator: &mut SchemaGenerator) -> Schema {
    let text = schema::bounded::<DEFINITION_BYTES_MAX>(generator);
    json_schema!({"type": "object", "additionalProperties": text, "maxProperties": 100})
}

/// Any value, kept as it is. CEL can't see a field without a type, so the operator checks it.
fn definition(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-preserve-unknown-fields": true})
}
