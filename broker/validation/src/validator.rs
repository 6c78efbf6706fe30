//! The per-thread schema validator.

use std::collections::HashMap;
use std::sync::Arc;

use broker_admin_api::SchemaOutcome;
use broker_core::codec::ReasonCode;
use broker_core::codec::packet::Publish;
use broker_core::router::Message;
use broker_core::types::Millis;
use broker_core::validation::{
    Checks, Decision, Failure, HookReason, Memory, MessageAction, MessageValidator, Purpose,
    ValidationInput, ValidationResult,
};
use broker_schema::{
    CheckInput, CheckResults, FAILURE_PROPERTY, OwnedMessage, Passed, PublishHistory, SchemaReport,
    Schemas, is_reserved_property,
};
use broker_sql::Context;
use foldhash::fast::FixedState;

use crate::batch_births::BatchBirths;
use crate::convert::{into_message, to_sql_message};
use crate::stats::{Counter, ValidationStats};

/// Bytes by which a flagged message's User Property may exceed the maximum packet size.
const FLAG_BYTES_MAX: usize = 1_024;

/// The broker properties that validation needs.
#[derive(Clone, Debug)]
pub struct ValidatorContext {
    /// The broker's name, which a transformation can read.
    pub node: String,
    /// The broker's random node ID.
    pub node_id: u64,
    /// Random seed for SQL and duplicate-message hashes, shared by all validators.
    pub seed: u128,
    /// The broker's maximum packet size, which also limits transformed messages.
    pub packet_bytes_max: usize,
}

/// Validates one thread's messages against a fixed set of schemas. Cheap to create.
#[derive(Debug)]
pub struct SchemaValidator {
    schemas: Schemas,
    stats: ValidationStats,
    context: ValidatorContext,
    /// The validator ID in the high bits and a counter below: unique per SQL run on a broker.
    run_id: u128,
    /// Keyed by schema index and version.
    counters: HashMap<(usize, Option<u32>), Arc<Counter>, FixedState>,
    /// Set by the first birth of a batch. `schemas` then reads it.
    births: Option<Arc<BatchBirths>>,
}

impl MessageValidator for SchemaValidator {
    fn checks(&self, topic: &str) -> Option<Checks> {
        Some(Box::new(self.schemas.for_topic(topic)?))
    }

    fn evaluate(
        &mut self,
        checks: &Checks,
        arrival: &ValidationInput<'_>,
        memory: Option<&mut Memory>,
    ) -> ValidationResult {
        let Some(checks) = checks.downcast_ref::<broker_schema::Checks>() else {
            let decision = Decision { action: MessageAction::Refuse, ..Decision::default() };
            return ValidationResult { steps: 0, decision: Some(decision.into()) };
        };
        let history = memory.filter(|_| checks.needs_publish_history()).and_then(|memory| {
            let key = self.context.seed as u64;
            memory.get_or_insert_with(|| Box::new(PublishHistory::new(key))).downcast_mut()
        });
        let publish = arrival.publish;
        let user = &publish.properties.user_properties;
        let input = CheckInput {
            topic: publish.topic,
            payload: publish.payload,
            retain: publish.retain,
            has_reserved_properties: !user.is_empty()
                && user.iter().any(|(name, _)| is_reserved_property(name)),
        };
        let examination = checks.validate(input, history);
        if !examination.is_clean() {
            return self.decide_outcome(examination, arrival);
        }
        self.count_passed(examination.passed(), arrival);
        ValidationResult { steps: examination.steps() as u64, decision: None }
    }

    fn retract(&mut self, memory: &mut Memory) {
        memory
            .iter_mut()
            .filter_map(|it| it.downcast_mut())
            .for_each(PublishHistory::undo_last_message);
    }

    fn note_copies(&mut self, copies: &[Message]) {
        let Some(stored) = self.schemas.stored_births().filter(|_| !copies.is_empty()).cloned()
        else {
            return;
        };
        let births = self.births.get_or_insert_with(|| {
            let (births, all) =
                (Arc::new(BatchBirths::layered_over(stored)), self.schemas.all().to_vec());
            self.schemas = Schemas::with_births(all, Some(births.clone()));
            births
        });
        copies.iter().for_each(|certificate| births.insert(certificate));
    }

    fn check_moved(&mut self, arrival: &ValidationInput<'_>, from: &str) -> Option<Box<Decision>> {
        let Publish { topic, payload, retain, .. } = *arrival.publish;
        let mut checks = self.schemas.for_topic(topic)?;
        let examination = checks.validate_moved(
            CheckInput { topic, payload, retain, has_reserved_properties: false },
            from,
        );
        self.decide_outcome(examination, arrival).decision
    }

    fn part(&mut self, now: Millis, client_id: &str, memory: Memory) -> Vec<Failure> {
        let history = memory.and_then(|memory| memory.downcast::<PublishHistory>().ok());
        let failures =
            history.map(|history| history.check_minimum_counts(&self.schemas)).unwrap_or_default();
        let failures: Vec<_> = failures.into_iter().map(failure_of).collect();
        failures.iter().for_each(|failure| self.stats.record_failure(now, failure, "", client_id));
        failures
    }
}

impl SchemaValidator {
    /// Creates a validator that records its statistics in `tallies`.
    #[must_use]
    pub fn new(schemas: Schemas, stats: ValidationStats, context: ValidatorContext) -> Self {
        let run_id = u128::from(stats.next_validator_id()) << 64;
        Self { schemas, stats, context, run_id, counters: HashMap::default(), births: None }
    }

    #[inline]
    fn count_passed(&mut self, passed: &[Passed], arrival: &ValidationInput<'_>) {
        if !matches!(arrival.purpose, Purpose::Publish | Purpose::Due) {
            return;
        }
        for &Passed { schema, version } in passed {
            let new = || self.stats.new_counter(self.schemas.all()[schema].name(), version);
            self.counters.entry((schema, version)).or_insert_with(new).add(arrival.date);
        }
    }

    /// Decides and counts the outcome of a message that does not pass unchanged.
    #[inline(never)]
    fn decide_outcome(
        &mut self,
        examination: CheckResults<'_>,
        arrival: &ValidationInput<'_>,
    ) -> ValidationResult {
        let user: Vec<_> = arrival.publish.properties.user_properties.iter().collect();
        self.run_id += 1;
        let context = Context {
            now_ns: arrival.date.0.cast_signed().saturating_mul(1_000_000),
            seed: self.context.seed ^ self.run_id,
            ..Context::default()
        };
        let SchemaReport { disposition, mut passed, mut failures, extras, steps, .. } =
            examination.into_report(&to_sql_message(arrival, &user, &self.context), &context);
        if let Some(broken) =
            failures.iter().find(|it| self.schemas.all()[it.schema].problem().is_some())
        {
            let hook_reason = Some(HookReason {
                is_dead_letter: false,
                text: broken.reveal().into(),
                code: ReasonCode::ImplementationSpecificError,
            });
            let decision =
                Decision { action: MessageAction::Retry, hook_reason, ..Decision::default() };
            return ValidationResult { steps: steps as u64, decision: Some(decision.into()) };
        }
        let reason = reason_of(&disposition);
        failures.sort_by_cached_key(|failure| Some(&*failure.reveal()) != reason);
        let mut decision = Decision {
            action: MessageAction::Pass,
            failures: failures.into_iter().map(failure_of).collect(),
            extras: extras.iter().filter_map(|made| into_message(made, arrival)).collect(),
            hook_reason: None,
        };
        match disposition {
            broker_schema::Disposition::Pass => {}
            broker_schema::Disposition::Refuse(_) => decision.action = MessageAction::Refuse,
            broker_schema::Disposition::Disconnect(_) => {
                decision.action = MessageAction::Disconnect
            }
            broker_schema::Disposition::Changed(made) => {
                self.apply_modified_message(&made, arrival, &mut decision, &mut passed);
            }
        }
        self.count_passed(&passed, arrival);
        let is_counted = match arrival.purpose {
            Purpose::Publish | Purpose::Due => true,
            Purpose::Delay => decision.is_refusal(),
            Purpose::DryRun => false,
        };
        for failure in decision.failures.iter().filter(|_| is_counted) {
            self.stats.record_failure(
                arrival.date,
                failure,
                arrival.publish.topic,
                arrival.client_id,
            );
        }
        let is_plain = decision.action == MessageAction::Pass && decision.extras.is_empty();
        ValidationResult { steps: steps as u64, decision: (!is_plain).then(|| decision.into()) }
    }

    /// Stores the modified message in the decision, or rejects it if it became too large.
    fn apply_modified_message(
        &self,
        made: &OwnedMessage,
        arrival: &ValidationInput<'_>,
        decision: &mut Decision,
        passed: &mut Vec<Passed>,
    ) {
        let (all, max) = (self.schemas.all(), self.context.packet_bytes_max);
        let transformer = passed.iter().rposition(|it| all[it.schema].spec().transform.is_some());
        let bytes_max = match (transformer, decision.failures.first().map(|it| it.outcome)) {
            (Some(_), None) => max,
            (Some(_), Some(SchemaOutcome::Flagged)) => max.saturating_add(FLAG_BYTES_MAX),
            // It is the publisher's message with two more properties at most.
            _ => usize::MAX,
        };
        if let Some(message) = into_message(made, arrival).filter(|it| it.bytes() <= bytes_max) {
            decision.action = MessageAction::Changed(message);
            return;
        }
        (decision.action, decision.extras) = (MessageAction::Refuse, Vec::new());
        if let Some(at) = transformer {
            let schema = all[passed.remove(at).schema].name().to_owned();
            let reason = format!("the transformed message is larger than {max} bytes").into();
            decision
                .failures
                .insert(0, Failure { schema, reason, outcome: SchemaOutcome::Refused });
        }
        decision.failures.iter_mut().for_each(|failure| failure.outcome = SchemaOutcome::Refused);
    }
}

/// The reason of the failure that determined the outcome.
fn reason_of(verdict: &broker_schema::Disposition) -> Option<&str> {
    use broker_schema::Disposition::{Changed, Disconnect, Pass, Refuse};
    match verdict {
        Pass => None,
        Refuse(reason) | Disconnect(reason) => Some(reason),
        Changed(made) => {
            let mark = made.user_properties.iter().find(|(name, _)| name == FAILURE_PROPERTY);
            mark.map(|(_, reason)| &**reason)
        }
    }
}

fn failure_of(failure: broker_schema::Failure) -> Failure {
    Failure { schema: failure.name, reason: failure.reason, outcome: failure.outcome }
}
