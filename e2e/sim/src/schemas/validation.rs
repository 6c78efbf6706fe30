//! JSON Schemas for the number in a payload, and the broker's validator for them. Pure.

use std::sync::Arc;

use broker_config::{FailureAction, OnFailure, SchemaSpec, SchemaText, SchemaVersion};
use broker_core::validation::MessageValidator;
use broker_policy::{Policy, RecordKey};
use broker_schema::{Schema, SchemaRecord, Schemas};
use broker_validation::{SchemaValidator, ValidationStats, ValidatorContext};

/// The key of a topic's schema.
pub(super) fn key_of(topic: &str) -> RecordKey {
    RecordKey::of::<SchemaRecord>(&name_of(topic))
}

fn name_of(topic: &str) -> String {
    topic.replace('/', "-")
}

/// A schema that rejects the multiples of `divisor`, or sends them to the topic `diversion`.
pub(super) fn schema(topic: &str, divisor: u64, diversion: Option<&str>) -> SchemaRecord {
    let source = format!(r#"{{"not": {{"multipleOf": {divisor}}}}}"#);
    let json_schema = Some(SchemaText { source, file: None });
    let action = diversion.map_or(FailureAction::Refuse, |_| FailureAction::Divert);
    SchemaRecord(SchemaSpec {
        name: name_of(topic),
        topics: vec![topic.into()],
        versions: vec![SchemaVersion { version: 1, json_schema, ..SchemaVersion::default() }],
        on_failure: OnFailure { action, topic: diversion.map(str::to_owned) },
        ..SchemaSpec::default()
    })
}

/// Builds the validator for a policy's schemas; `None` without schemas.
pub(crate) fn gate_of(policy: &Policy) -> Option<Box<dyn MessageValidator>> {
    let records = policy.records().of_kind(key_of("")).filter_map(|record| record.read());
    let compiled = records.filter_map(|SchemaRecord(spec)| Schema::compile(&spec).ok());
    let schemas = Schemas::new(compiled.map(Arc::new));
    let site =
        ValidatorContext { node: "sim".into(), node_id: 1, seed: 1, packet_bytes_max: 1 << 20 };
    schemas
        .has_topics()
        .then(|| Box::new(SchemaValidator::new(schemas, ValidationStats::default(), site)) as _)
}
