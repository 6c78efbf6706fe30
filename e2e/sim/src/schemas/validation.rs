//! A `Gate` whose schemas validate the number in a payload. Pure.
//!
//! The simulation tests where and when messages are validated, so it omits real payload formats.

use broker_admin_api::SchemaOutcome;
use broker_core::codec::packet::Publish;
use broker_core::router::Message;
use broker_core::topic::matches;
use broker_core::types::Millis;
use broker_core::validation::{
    Checks, Decision, Failure, Gate, Memory, MessageAction, ValidationInput, ValidationResult,
};
use broker_policy::records::Kind;
use broker_policy::{Policy, Record, RecordKey};
use serde::{Deserialize, Serialize};

/// The record of a schema.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Schema {
    pub(crate) name: String,
    pub(crate) topics: Vec<String>,
    /// Multiples of this number are invalid.
    pub(crate) divisor: u64,
    /// The topic for invalid messages; `None` rejects them.
    pub(crate) diversion: Option<String>,
}

impl Kind for Schema {
    const KIND: &'static str = "schema";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

#[derive(Debug)]
struct Schemas(Vec<Schema>);

/// Builds the validator for a policy's schemas; `None` without schemas.
pub(crate) fn gate_of(policy: &Policy) -> Option<Box<dyn Gate>> {
    let records = policy.records().of_kind(RecordKey::of::<Schema>(""));
    let schemas = records.filter_map(|record| match record {
        Record::Other(opaque) => opaque.read(),
        _ => None,
    });
    let schemas: Vec<Schema> = schemas.collect();
    if schemas.is_empty() { None } else { Some(Box::new(Schemas(schemas))) }
}

impl Schema {
    fn decide(&self, publish: &Publish<'_>) -> Option<Box<Decision>> {
        let number: u64 = std::str::from_utf8(publish.payload).ok()?.parse().ok()?;
        if !number.is_multiple_of(self.divisor) {
            return None;
        }
        let (verdict, outcome) = match &self.diversion {
            Some(topic) => {
                let diverted = Message::new(&Publish { topic, ..*publish }, Millis::NEVER).ok()?;
                (MessageAction::Changed(diverted), SchemaOutcome::Diverted)
            }
            None => (MessageAction::Refuse, SchemaOutcome::Refused),
        };
        let failure = Failure { schema: self.name.clone(), reason: "a multiple".into(), outcome };
        Some(Box::new(Decision { verdict, failures: vec![failure], ..Decision::default() }))
    }
}

impl Gate for Schemas {
    fn checks(&self, topic: &str) -> Option<Checks> {
        let covers = |schema: &&Schema| schema.topics.iter().any(|filter| matches(filter, topic));
        Some(Box::new(self.0.iter().find(covers)?.clone()))
    }

    fn evaluate(
        &mut self,
        checks: &Checks,
        arrival: &ValidationInput<'_>,
        _: Option<&mut Memory>,
    ) -> ValidationResult {
        let schema = checks.downcast_ref::<Schema>();
        ValidationResult {
            steps: 1,
            decision: schema.and_then(|schema| schema.decide(arrival.publish)),
        }
    }

    fn part(&mut self, _: Millis, _: &str, _: Memory) -> Vec<Failure> {
        Vec::new()
    }
}
