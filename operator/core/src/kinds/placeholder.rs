//! Records that close the topics of a schema or extension until it first becomes active. Pure.
//!
//! Brokers of every version fail to load them, and so accept no message on those topics.

use broker_config::{ExtensionSpec, SchemaSpec, SchemaText, SchemaVersion};
use broker_extension::{ExtensionRecord, ModuleMetadata};
use broker_policy::Record;
use broker_schema::SchemaRecord;
use operator_api::{MqttExtension, MqttSchema};

use crate::enum_conversion::ToConfig;

/// Stands in for a definition or a digest.
const MARK: &str = "the operator has no valid version yet";

/// The record that an object has until its first valid one.
#[derive(Debug, PartialEq)]
pub struct Placeholder {
    pub(super) record: Record,
    /// Whether it also applies on a running cluster.
    pub(super) is_required: bool,
}

impl Placeholder {
    pub(super) fn of_schema(MqttSchema { metadata, spec, .. }: &MqttSchema) -> Option<Self> {
        let json_schema = Some(SchemaText { source: MARK.into(), file: None });
        let versions = vec![SchemaVersion { version: 1, json_schema, ..SchemaVersion::default() }];
        let (name, topics) = (metadata.name.clone()?, spec.topics.clone());
        let record = Record::of(&SchemaRecord(SchemaSpec {
            name,
            topics,
            versions,
            ..SchemaSpec::default()
        }))
        .ok()?;
        let refuses = spec.on_failure.action.to_config() != broker_config::FailureAction::Flag;
        (refuses && !spec.topics.is_empty()).then_some(Self { record, is_required: spec.required })
    }

    pub(super) fn of_extension(
        MqttExtension { metadata, spec, .. }: &MqttExtension,
    ) -> Option<Self> {
        let module = ModuleMetadata {
            sha256: MARK.into(),
            bytes: 0,
            hooks: vec!["publish".into(), "deliver".into()],
        };
        let closed = ExtensionSpec {
            name: metadata.name.clone()?,
            topics: spec.topics.clone(),
            ..ExtensionSpec::default()
        };
        let record = Record::of(&ExtensionRecord::new(&closed, module)).ok()?;
        (spec.on_failure.to_config() == closed.on_failure)
            .then_some(Self { record, is_required: spec.required })
    }

    /// Whether a record from the brokers is a placeholder.
    pub(super) fn is_placeholder(record: &Record) -> bool {
        let is_marked =
            |it: &SchemaVersion| it.json_schema.as_ref().is_some_and(|text| text.source == MARK);
        record.read().is_some_and(|it: ExtensionRecord| it.module.sha256 == MARK)
            || record.read().is_some_and(|SchemaRecord(it)| it.versions.iter().any(is_marked))
    }
}
