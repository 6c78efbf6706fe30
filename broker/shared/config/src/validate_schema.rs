//! Validation of `[[schema]]` settings, excluding definitions and SQL. Pure.

use std::collections::BTreeSet;

use crate::payload_schema::{
    Behaviour, FailureAction, ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion,
};
use crate::validate_helpers::{Checked, EntryError, Table};

const VERSIONS_MAX: usize = 32;

impl SchemaSpec {
    /// Validates the settings. `broker-schema` checks the definitions, SQL and template.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check(&Table::default()).map_err(|mistake| mistake.for_entry("schema", &self.name))
    }

    fn check(&self, table: &Table) -> Checked {
        table.check_name(&self.name)?;
        table.check_filters("topics", &self.topics, "schemas apply only to ordinary topics")?;
        self.check_versions(table)?;
        let (diverts, has_topic) =
            (self.on_failure.action == FailureAction::Divert, self.on_failure.topic.is_some());
        let advice = "specify the topic to divert invalid messages to";
        table.require(has_topic || !diverts, "on_failure.topic", advice)?;
        table.require(
            diverts || !has_topic,
            "on_failure.topic",
            "remove it, or divert messages",
        )?;
        let Behaviour { messages_min, messages_max, .. } = self.behaviour;
        let is_ordered = messages_min.zip(messages_max).is_none_or(|(min, max)| min <= max);
        table.require(is_ordered, "behaviour.messages_min", "must not exceed the maximum")?;
        let has_definition = !self.versions.is_empty();
        let advice = "specify the topic filters to validate";
        let acts_on_messages = self.transform.is_some() || self.behaviour != Behaviour::default();
        table.require(!self.topics.is_empty() || !acts_on_messages, "topics", advice)?;
        let advice = "specify a version, a transformation or a behaviour";
        table.require(has_definition || acts_on_messages, "versions", advice)
    }

    fn check_versions(&self, table: &Table) -> Checked {
        let advice = format!("must have at most {VERSIONS_MAX} entries; remove the oldest");
        table.require(self.versions.len() <= VERSIONS_MAX, "versions", &advice)?;
        let mut numbers = BTreeSet::new();
        for (index, version) in self.versions.iter().enumerate() {
            let table = table.item("versions", index);
            table.require(version.version > 0, "version", "must be at least 1")?;
            table.require(numbers.insert(version.version), "version", "must be unique")?;
            version.check(&table)?;
        }
        let has_active = self.versions.iter().any(|version| !version.retired);
        table.require(
            has_active || numbers.is_empty(),
            "versions",
            "keep at least one version that is not retired",
        )
    }
}

impl SchemaVersion {
    fn check(&self, table: &Table) -> Checked {
        let Self { json_schema, protobuf, avro, sparkplug_b, .. } = self;
        let formats =
            [json_schema.is_some(), protobuf.is_some(), avro.is_some(), sparkplug_b.is_some()];
        let advice = "specify exactly one format: JSON Schema, Protobuf, Avro or Sparkplug B";
        table.require(is_exactly_one(formats), "version", advice)?;
        for (key, text) in [("json_schema", json_schema), ("avro", avro)] {
            let Some(SchemaText { source, file }) = text else { continue };
            let advice = "specify the definition once, as source or in a file";
            table.require(is_exactly_one([!source.is_empty(), file.is_some()]), key, advice)?;
        }
        let Some(ProtobufSchema { source, descriptor_set, file, .. }) = protobuf else {
            return Ok(());
        };
        let ways = [!source.is_empty(), !descriptor_set.is_empty(), file.is_some()];
        let advice = "specify the definition once: as source, as a descriptor set or in a file";
        table.require(is_exactly_one(ways), "protobuf", advice)
    }
}

fn is_exactly_one<const N: usize>(given: [bool; N]) -> bool {
    given.into_iter().filter(|is_given| *is_given).count() == 1
}
