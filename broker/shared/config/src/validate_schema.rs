//! Checks the keys of `[[schema]]`, without a look at its definitions and its SQL. Pure.

use std::collections::BTreeSet;

use crate::schema::{
    Behaviour, FailureAction, ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion,
};
use crate::table::{Checked, EntryError, Table};

const VERSIONS_MAX: usize = 32;

impl SchemaSpec {
    /// Checks the keys. `broker-schema` checks the definitions, the SQL and the template.
    ///
    /// # Errors
    /// The first key that must change.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check(&Table::default()).map_err(|mistake| mistake.of("schema", &self.name))
    }

    fn check(&self, table: &Table) -> Checked {
        table.name(&self.name)?;
        table.filters("topics", &self.topics, "a schema checks plain topics")?;
        self.check_versions(table)?;
        let (diverts, has_topic) =
            (self.on_failure.action == FailureAction::Divert, self.on_failure.topic.is_some());
        let advice = "give the topic that a message goes to if it fails";
        table.need(has_topic || !diverts, "on_failure.topic", advice)?;
        table.need(diverts || !has_topic, "on_failure.topic", "remove it, or divert messages")?;
        let Behaviour { messages_min, messages_max, .. } = self.behaviour;
        let is_ordered = messages_min.zip(messages_max).is_none_or(|(min, max)| min <= max);
        table.need(is_ordered, "behaviour.messages_min", "use a number up to the maximum")?;
        let has_definition = !self.versions.is_empty();
        let advice = "give the topic filters whose messages are checked";
        let acts_on_messages = self.transform.is_some() || self.behaviour != Behaviour::default();
        table.need(!self.topics.is_empty() || !acts_on_messages, "topics", advice)?;
        let advice = "give a version, a transformation or a behaviour";
        table.need(has_definition || acts_on_messages, "versions", advice)
    }

    fn check_versions(&self, table: &Table) -> Checked {
        let advice = format!("give at most {VERSIONS_MAX}; remove the oldest");
        table.need(self.versions.len() <= VERSIONS_MAX, "versions", &advice)?;
        let mut numbers = BTreeSet::new();
        for (index, version) in self.versions.iter().enumerate() {
            let table = table.item("versions", index);
            table.need(version.version > 0, "version", "give it a number from 1")?;
            table.need(numbers.insert(version.version), "version", "give each its own number")?;
            version.check(&table)?;
        }
        let has_active = self.versions.iter().any(|version| !version.retired);
        table.need(has_active || numbers.is_empty(), "versions", "keep one that is not retired")
    }
}

impl SchemaVersion {
    fn check(&self, table: &Table) -> Checked {
        let Self { json_schema, protobuf, avro, sparkplug_b, .. } = self;
        let formats =
            [json_schema.is_some(), protobuf.is_some(), avro.is_some(), sparkplug_b.is_some()];
        let advice = "give it exactly one format: JSON Schema, Protobuf, Avro or Sparkplug B";
        table.need(is_one(formats), "version", advice)?;
        for (key, text) in [("json_schema", json_schema), ("avro", avro)] {
            let Some(SchemaText { source, file }) = text else { continue };
            let advice = "give the definition once, as its source or in a file";
            table.need(is_one([!source.is_empty(), file.is_some()]), key, advice)?;
        }
        let Some(ProtobufSchema { source, descriptor_set, file, .. }) = protobuf else {
            return Ok(());
        };
        let ways = [!source.is_empty(), !descriptor_set.is_empty(), file.is_some()];
        let advice = "give the definition once: as its source, as a descriptor set or in a file";
        table.need(is_one(ways), "protobuf", advice)
    }
}

fn is_one<const N: usize>(given: [bool; N]) -> bool {
    given.into_iter().filter(|is_given| *is_given).count() == 1
}
