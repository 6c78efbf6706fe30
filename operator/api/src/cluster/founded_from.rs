//! `spec.foundedFrom`: a word, or a reference to a backup. Pure.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::schema;

/// The first state of a cluster.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub enum FoundedFrom {
    /// The cluster begins empty.
    #[default]
    New,
    /// The brokers wait until a file is restored into the first of them.
    Backup,
    /// The operator restores an archive of an MqttBackup.
    #[serde(rename = "backup")]
    Archive(BackupSource),
    /// Any other value. It is refused later: an object that can't be read would break the watch of
    /// all clusters.
    #[serde(untagged)]
    Unknown(Value),
}

impl FoundedFrom {
    /// The archive that the operator restores.
    #[must_use]
    pub fn source(&self) -> Option<&BackupSource> {
        if let Self::Archive(source) = self { Some(source) } else { None }
    }
}

/// An archive of an MqttBackup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct BackupSource {
    /// The MqttBackup in this namespace whose destination holds the archive.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// `latest` (the default), an archive's name, or a time such as `2026-03-01T12:00:00Z` for the
    /// newest archive up to then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub at: Option<String>,
    /// The cluster that was backed up, as `namespace/name`; default: the MqttBackup's cluster.
    /// Archives of any other cluster are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub cluster: Option<String>,
}

impl JsonSchema for FoundedFrom {
    fn schema_name() -> Cow<'static, str> {
        "FoundedFrom".into()
    }

    /// A structural schema can't name two types, and CEL can't see a field without one. Each
    /// keyword here applies to its own type. No number, list or boolean satisfies them.
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "x-kubernetes-preserve-unknown-fields": true,
            "pattern": "^(New|Backup)$",
            "properties": {"backup": BackupSource::json_schema(generator)},
            "required": ["backup"],
            "maxProperties": 1,
            "minimum": 1,
            "maximum": 0,
            "maxItems": 0,
            "not": {"enum": [true, false, []]},
        })
    }
}
