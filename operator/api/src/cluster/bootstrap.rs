//! `spec.foundedFrom`: bootstrapping a cluster empty or from a backup. Pure.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::schema;

/// The source of a cluster's initial state.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub enum FoundedFrom {
    /// The cluster starts empty.
    #[default]
    New,
    /// The brokers wait for a backup file to be restored into the first broker.
    Backup,
    /// The operator restores an archive of an MqttBackup.
    #[serde(rename = "backup")]
    Archive(BackupSource),
    /// Any other value. It is rejected later, because a deserialisation error would break the watch
    /// on all clusters.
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
    /// `latest` (default), an archive name, or a time such as `2026-03-01T12:00:00Z` to select the
    /// latest archive up to that time.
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

    /// A structural schema cannot declare two types, and CEL cannot access an untyped field. Each
    /// keyword here constrains one type; no number, list or boolean satisfies them.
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
