//! Tests a draft version of a schema against sample messages and against the earlier versions.

use broker_admin_api::{SchemaDefinition, SchemaFormat, SchemaTestResult};
use broker_config::{ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion, SparkplugSchema};

use crate::{CompileError, Schema};

/// The draft as the next version. Protobuf inherits the imports and settings of its newest version.
pub fn next_version(spec: &SchemaSpec, definition: SchemaDefinition) -> SchemaVersion {
    let SchemaDefinition { format, source, message } = definition;
    let highest = spec.versions.iter().map(|version| version.version).max().unwrap_or(0);
    let mut next = SchemaVersion { version: highest.saturating_add(1), ..SchemaVersion::default() };
    match format {
        SchemaFormat::JsonSchema => next.json_schema = Some(SchemaText { source, file: None }),
        SchemaFormat::Avro => next.avro = Some(SchemaText { source, file: None }),
        SchemaFormat::SparkplugB => next.sparkplug_b = Some(SparkplugSchema::default()),
        SchemaFormat::Protobuf => {
            let earlier = spec.versions.iter().filter(|version| version.protobuf.is_some());
            let newest = earlier.max_by_key(|version| version.version);
            let newest = newest.and_then(|version| version.protobuf.clone()).unwrap_or_default();
            let descriptor_set = String::new();
            next.protobuf = Some(ProtobufSchema { source, message, descriptor_set, ..newest });
        }
    }
    next
}

/// Validates each topic and payload against the last version of `spec`. Fails if it does not compile.
pub fn try_draft(
    spec: &SchemaSpec,
    before: Option<&Schema>,
    samples: &[(String, Vec<u8>)],
) -> Result<SchemaTestResult, CompileError> {
    let versions = spec.versions.last().cloned().into_iter().collect();
    let (name, topics) = (spec.name.clone(), spec.topics.clone());
    let alone = SchemaSpec { name, topics, versions, json: spec.json, ..SchemaSpec::default() };
    let draft = Schema::compile(&alone).map_err(|error| error.error)?;
    let violation = |(topic, payload): &(String, Vec<u8>)| draft.check(topic, payload).err();
    let misfits = samples
        .iter()
        .map(|sample| Some(violation(sample)?.reason().reveal().to_owned()))
        .collect();
    let mut result = SchemaTestResult { misfits, warnings: draft.warnings(), ..Default::default() };
    let Some(before) = before else { return Ok(result) };
    match Schema::compile(spec).and_then(|whole| whole.check_compat(Some(before))) {
        Ok(warnings) => {
            let known = before.check_compat(None).unwrap_or_default();
            result.warnings = warnings.into_iter().filter(|it| !known.contains(it)).collect();
        }
        Err(error) => result.incompatible = Some(error.error.to_string()),
    }
    Ok(result)
}
