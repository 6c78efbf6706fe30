//! `MqttSchema`. Pure.

use std::collections::BTreeSet;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::schema::{
    Behaviour, Compatibility, MqttSchemaStatus, OnFailure, Version, topics,
};
use crate::reference::ClusterRef;
use crate::schema;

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
    #[non_exhaustive]
    pub struct MqttSchemaSpec {
        /// The cluster that enforces this schema.
        pub cluster_ref: ClusterRef,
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
#[non_exhaustive]
pub struct JsonOptions {
    /// The payload encoding.
    pub encoding: PayloadEncoding,
    /// Whether the `format` keyword is only an annotation.
    pub ignore_formats: bool,
}

/// The encoding of the payloads that a JSON Schema validates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum PayloadEncoding {
    /// One JSON value.
    #[default]
    Json,
    /// One CBOR data item.
    Cbor,
    /// A string without quotes, or else a JSON value. A final NUL is ignored.
    Text,
}
