//! Validates a message against the schemas of its topic.
//!
//! [`Checks::validate`] runs the checks without building a value, which is enough for a message that
//! passes unchanged. [`CheckResults::into_report`] transforms, diverts or flags the others.

use std::cmp::Reverse;

use broker_config::{Behaviour, FailureAction, PayloadEncoding};
use broker_redact::Sensitive;
use broker_sql::sparkplug::CERTIFICATES;
use broker_sql::{Context, EvalError, Message, Meter, Value};
use smallvec::SmallVec;

use crate::outcome::outcome_of;
use crate::owned_message::{FAILURE_PROPERTY, ORIGINAL_TOPIC_PROPERTY, is_reserved_property};
use crate::schema::Version;
use crate::{
    Disposition, Failure, OwnedMessage, Passed, PublishHistory, Schema, SchemaReport, Schemas,
    sparkplug,
};

/// The schemas of one topic, ordered by name.
#[derive(Clone, Debug)]
pub struct Checks {
    pub(crate) schemas: Schemas,
    pub(crate) positions: SmallVec<usize, 2>,
}

/// The parts of a message that validation needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct CheckInput<'a> {
    /// The topic name, without `$delayed/…`.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The RETAIN flag.
    pub retain: bool,
    /// Whether it has a user property for which [`is_reserved_property`] holds.
    pub has_reserved_properties: bool,
}

/// Check results for a message, before transformations and failure actions are applied.
#[derive(Debug)]
pub struct CheckResults<'a> {
    schemas: &'a Schemas,
    meter: Meter,
    initial_steps: usize,
    passed: SmallVec<Passed, 2>,
    failures: Vec<Failure>,
    /// Additional topics on which to retain the message.
    retain_topics: Vec<String>,
    has_reserved_properties: bool,
    has_transform: bool,
}

impl Checks {
    /// The schema set that these checks belong to.
    pub fn schemas(&self) -> &Schemas {
        &self.schemas
    }

    /// The schemas' indexes in [`Schemas::all`].
    pub fn positions(&self) -> &[usize] {
        &self.positions
    }

    /// Runs [`Self::validate`], then [`CheckResults::into_report`].
    pub fn evaluate(
        &self,
        message: &Message,
        context: &Context,
        history: Option<&mut PublishHistory>,
    ) -> SchemaReport {
        let Message { topic, payload, retain, properties, .. } = *message;
        let has_reserved_properties =
            properties.user.iter().any(|(name, _)| is_reserved_property(name));
        self.validate(CheckInput { topic, payload, retain, has_reserved_properties }, history)
            .into_report(message, context)
    }

    /// Whether any schema has behaviour checks, so that a connection needs [`PublishHistory`].
    pub fn needs_publish_history(&self) -> bool {
        self.positions.iter().any(|&position| has_behaviour_checks(&self.schemas.all()[position]))
    }

    /// Validates a message that a hook has moved here. These schemas can only flag or reject it.
    /// Those that may have transformed or flagged it on the topic `from` are skipped.
    pub fn validate_moved(&mut self, input: CheckInput, from: &str) -> CheckResults<'_> {
        let (earlier, all) = (self.schemas.positions_for_topic(from), self.schemas.all());
        let kept_at =
            certificate_topic(&self.schemas, input.topic).filter(|_| !input.payload.is_empty());
        self.positions.retain(|at| {
            !earlier.contains(at)
                || all[*at].transform.is_none() && all[*at].failure_action() != FailureAction::Flag
        });
        let mut exam = self.validate(input, None);
        (exam.has_transform, exam.retain_topics) = (false, Vec::from_iter(kept_at));
        exam.failures
            .iter_mut()
            .filter(|it| it.action != FailureAction::Flag)
            .for_each(|it| it.action = FailureAction::Refuse);
        exam
    }

    /// Validates a message. Behaviour checks run only with a connection's `history`.
    #[inline]
    pub fn validate(
        &self,
        input: CheckInput,
        mut history: Option<&mut PublishHistory>,
    ) -> CheckResults<'_> {
        let CheckInput { topic, payload, retain, has_reserved_properties } = input;
        let meter = Meter::for_checks(payload.len());
        let mut exam = CheckResults {
            schemas: &self.schemas,
            initial_steps: meter.steps_left(),
            meter,
            passed: SmallVec::new(),
            failures: Vec::new(),
            retain_topics: Vec::new(),
            has_reserved_properties,
            has_transform: false,
        };
        let mut hash = None;
        history.iter_mut().for_each(|history| history.begin_message());
        for &position in &self.positions {
            let schema = &*self.schemas.all()[position];
            let history = history.as_deref_mut().filter(|_| has_behaviour_checks(schema));
            if retain && payload.is_empty() {
                history.into_iter().for_each(|history| history.clear_duplicate_hash(schema));
                continue;
            }
            let noted = history.map_or(Ok(()), |history| {
                let hash = (schema.spec().behaviour.forbid_repeats)
                    .then(|| *hash.get_or_insert_with(|| history.hash((topic, payload))));
                history.record_and_check(schema, hash)
            });
            match noted {
                Ok(()) => exam.check(position, topic, payload),
                Err(_) if exam.rejects_birth_certificate(position, topic) => {}
                Err(reason) => exam.record_failure(position, topic, reason),
            }
        }
        exam
    }
}

/// Where a birth on this topic is retained, if a Sparkplug schema covers it.
fn certificate_topic(schemas: &Schemas, topic: &str) -> Option<String> {
    let covering = schemas.positions_for_topic(topic).into_iter();
    covering.flat_map(|at| schemas.all()[at].active()).find_map(|it| it.format.kept_at(topic))
}

#[inline]
fn has_behaviour_checks(schema: &Schema) -> bool {
    schema.spec().behaviour != Behaviour::default()
}

impl CheckResults<'_> {
    /// Whether the result is [`Disposition::Pass`], so the caller need only count [`Self::passed`].
    #[inline]
    pub fn is_clean(&self) -> bool {
        self.failures.is_empty()
            && self.retain_topics.is_empty()
            && !self.has_reserved_properties
            && !self.has_transform
    }

    /// The schemas that the message has passed so far.
    #[inline]
    pub fn passed(&self) -> &[Passed] {
        &self.passed
    }

    /// The meter steps used so far.
    #[inline]
    pub fn steps(&self) -> usize {
        self.initial_steps - self.meter.steps_left()
    }

    /// Decides the outcome of the validated message. Overrides the context's rule and schemas.
    pub fn into_report(mut self, message: &Message, context: &Context) -> SchemaReport {
        let disposition = if self.is_clean() {
            Disposition::Pass
        } else {
            self.decide_disposition(message, context)
        };
        let action = self.strictest_failure().map(|failure| failure.action);
        if let Some(action) = action {
            self.failures.iter_mut().for_each(|failure| failure.outcome = outcome_of(action));
        }
        if action > Some(FailureAction::Flag) {
            self.retain_topics.clear();
        }
        self.retain_topics.dedup();
        // Hosts get the transformed birth. If that is no longer Sparkplug, aliases need the original.
        let birth = match &disposition {
            Disposition::Changed(made)
                if !self.retain_topics.is_empty()
                    && made.payload != message.payload
                    && sparkplug::may_be_sparkplug(&made.payload, &self.meter) =>
            {
                Some(&**made)
            }
            _ => None,
        };
        let steps = self.steps();
        let kept = |topic| OwnedMessage {
            topic,
            retain: true,
            ..birth.cloned().unwrap_or_else(|| OwnedMessage::of(message))
        };
        let extras = self.retain_topics.into_iter().map(kept).collect();
        SchemaReport {
            disposition,
            passed: self.passed.into_vec(),
            failures: self.failures,
            extras,
            is_flagged: action == Some(FailureAction::Flag),
            steps,
        }
    }

    #[inline]
    fn check(&mut self, position: usize, topic: &str, payload: &[u8]) {
        let schema = &*self.schemas.all()[position];
        if topic.starts_with('$') && self.rejects_birth_certificate(position, topic) {
            return;
        }
        match schema.matching_version(topic, payload, &self.meter) {
            Ok(version) => {
                self.passed.push(Passed { schema: position, version: version.map(|it| it.number) });
                self.has_transform |= schema.transform.is_some();
                if let Some(topic) = version.and_then(|version| version.format.kept_at(topic)) {
                    self.retain_topics.push(topic);
                }
            }
            Err(violation) => self.record_failure(position, topic, violation.reason()),
        }
    }

    #[cold]
    fn record_failure(&mut self, position: usize, topic: &str, reason: impl Into<Sensitive>) {
        let schema = &*self.schemas.all()[position];
        // A flagged birth still reaches host applications, so it also replaces the last one.
        self.retain_topics.extend(schema.active().find_map(|it| it.format.kept_at(topic)));
        self.failures.push(Failure::new(position, schema, reason));
    }

    /// Only the broker may publish Sparkplug certificates, regardless of the failure action.
    #[cold]
    fn rejects_birth_certificate(&mut self, position: usize, topic: &str) -> bool {
        let schema = &*self.schemas.all()[position];
        let is_forged = topic.starts_with(CERTIFICATES) && sparkplug::is_aware(schema.spec());
        if is_forged {
            let failure = Failure::new(position, schema, "only the broker publishes on this topic");
            self.failures.push(Failure { action: FailureAction::Refuse, ..failure });
        }
        is_forged
    }

    /// The first failure with the strictest action.
    fn strictest_failure(&self) -> Option<&Failure> {
        self.failures.iter().min_by_key(|failure| Reverse(failure.action))
    }

    fn is_deliverable(&self) -> bool {
        self.failures.iter().all(|failure| failure.action == FailureAction::Flag)
    }

    fn decide_disposition(&mut self, message: &Message, context: &Context) -> Disposition {
        let mut made = None;
        if self.has_transform && self.is_deliverable() {
            made = self.transform(message, context);
        }
        let diverting =
            self.strictest_failure().filter(|it| it.action == FailureAction::Divert).cloned();
        if let Some(failure) = &diverting {
            made = self.divert(message, failure.schema);
        }
        if let Some(made) = made.as_ref().filter(|made| made.topic != message.topic)
            && self.failures.iter().all(|failure| failure.action < FailureAction::Refuse)
        {
            self.check_moved(made, diverting.map(|failure| failure.schema));
        }
        let Some(failure) = self.strictest_failure() else {
            let made =
                made.or_else(|| self.has_reserved_properties.then(|| OwnedMessage::of(message)));
            return made.map_or(Disposition::Pass, |made| Disposition::Changed(made.into()));
        };
        match failure.action {
            FailureAction::Disconnect => Disposition::Disconnect(failure.reveal()),
            FailureAction::Refuse => Disposition::Refuse(failure.reveal()),
            FailureAction::Divert | FailureAction::Flag => {
                let mut made = made.unwrap_or_else(|| OwnedMessage::of(message));
                made.add_reserved_property(FAILURE_PROPERTY, &failure.reveal());
                if failure.action == FailureAction::Divert {
                    made.add_reserved_property(ORIGINAL_TOPIC_PROPERTY, message.topic);
                }
                Disposition::Changed(made.into())
            }
        }
    }

    /// Chains the transformations of the schemas that the message passed.
    fn transform(&mut self, message: &Message, context: &Context) -> Option<OwnedMessage> {
        let (mut made, mut is_changed) = (OwnedMessage::of(message), false);
        let mut is_json = false;
        for passed in self.passed.clone() {
            match self.transform_once(passed, (&made, &mut is_json), message, context) {
                Ok(None) => {}
                Ok(Some(next)) => (made, is_changed) = (next, true),
                Err(error) => {
                    let schema = &self.schemas.all()[passed.schema];
                    let reason = error.message().prefixed_with("the transformation failed");
                    self.passed.retain(|other| *other != passed);
                    self.failures.push(Failure::new(passed.schema, schema, reason));
                    if !self.is_deliverable() {
                        break;
                    }
                }
            }
        }
        is_changed.then_some(made)
    }

    /// `is_json` tracks whether a transformation has written the payload as JSON.
    fn transform_once(
        &self,
        passed: Passed,
        (made, is_json): (&OwnedMessage, &mut bool),
        original: &Message,
        context: &Context,
    ) -> Result<Option<OwnedMessage>, EvalError> {
        let (schema, meter) = (&self.schemas.all()[passed.schema], &self.meter);
        let Some(transform) = &schema.transform else { return Ok(None) };
        // The message is copied, and setting a user property scans all the others.
        meter.allocate(made.bytes())?;
        meter.charge_steps(64 * made.user_properties.len())?;
        // A short JSON text can also be valid in a binary format.
        let reads_json = |version: &&Version| {
            schema.spec().versions[version.index].json_schema.is_some()
                && schema.spec().json.encoding != PayloadEncoding::Cbor
        };
        let version = passed.version.and_then(|number| schema.version(number));
        let version = version.filter(|it| !*is_json || reads_json(it));
        let decode = || match version
            .map(|it| it.format.decode(original.topic, &made.payload, meter))
        {
            // An earlier transformation may have written something else.
            Some(Err(_)) if made.payload != original.payload && !meter.was_exceeded() => Ok(None),
            decoded => decoded.transpose().map_err(|violation| EvalError::new(violation.reason())),
        };
        let context = Context { rule: schema.name(), schemas: Some(self.schemas), ..*context };
        // SQL reads a scalar payload as text, so CBOR and a final NUL must not reach it.
        let early =
            (schema.spec().json.encoding != PayloadEncoding::Json).then(decode).transpose()?;
        let scalar = early
            .iter()
            .flatten()
            .find(|it| !matches!(it, Value::Map(_) | Value::Array(_)))
            .map(Value::to_bytes);
        let change = made.as_message(original, |now| {
            let now = Message { payload: scalar.as_deref().unwrap_or(now.payload), ..*now };
            transform.run(&now, &context, meter, || early.clone().map_or_else(decode, Ok))
        })?;
        let Some(change) = change else { return Ok(None) };
        let writes_json = if change.payload.is_some() { change.is_json } else { *is_json };
        let changed = made.with_change(change).map_err(EvalError::new)?;
        *is_json = writes_json;
        Ok(Some(changed))
    }

    /// The original message, moved to the schema's diversion topic.
    fn divert(&mut self, message: &Message, position: usize) -> Option<OwnedMessage> {
        let diversion = self.schemas.all()[position].diversion.as_ref();
        let Some(topic) = diversion.and_then(|diversion| diversion.topic(message)) else {
            for failure in self.failures.iter_mut().filter(|failure| failure.schema == position) {
                failure.action = FailureAction::Refuse;
                let more = "and the topic to divert it to is not valid";
                failure.reason = failure.reason.map(|reason| format!("{reason}, {more}"));
            }
            return None;
        };
        Some(OwnedMessage { topic, retain: false, ..OwnedMessage::of(message) })
    }

    /// Validates a moved message against the schemas of its new topic. They can only flag or reject
    /// it: it never moves twice, and the publisher did not choose the topic.
    fn check_moved(&mut self, made: &OwnedMessage, diverting: Option<usize>) {
        if diverting.is_some() {
            self.retain_topics.clear();
        }
        let kept = self.retain_topics.len();
        let covering = self.schemas.positions_for_topic(&made.topic);
        let mut is_evaluated = vec![false; self.schemas.all().len()];
        let evaluated = self.passed.iter().map(|passed| passed.schema);
        evaluated
            .chain(self.failures.iter().map(|it| it.schema))
            .for_each(|at| is_evaluated[at] = true);
        if !(made.retain && made.payload.is_empty()) {
            for &position in covering.iter().filter(|position| !is_evaluated[**position]) {
                self.check(position, &made.topic, &made.payload);
            }
        }
        self.retain_topics.truncate(kept);
        if diverting.is_none() && !made.payload.is_empty() {
            self.retain_topics.extend(certificate_topic(self.schemas, &made.topic));
        }
        for failure in &mut self.failures {
            let applies = covering.binary_search(&failure.schema).is_ok();
            if applies && Some(failure.schema) != diverting && failure.action != FailureAction::Flag
            {
                failure.action = FailureAction::Refuse;
            }
        }
    }
}
