//! MqttSink, MqttBridge and MqttRule as declared kinds. Pure.

use broker_admin_api::IntegrationStatus as Reported;
use broker_config::{EntryError, KeyError, KeyErrorCause, RuleSpec, Step};
use broker_integration_spec::{BridgeRecord, Rule, RuleRecord, SinkRecord, StreamRecord};
use broker_policy::RecordKey;
use heck::ToLowerCamelCase as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::{IntegrationStatus, MqttBridge, MqttRule, MqttSink};

use super::schema::require_schemas;
use super::status::{last_error, to_timestamp};
use super::{Declared, Find, Inputs, OtherObjects, StorageDemand, Traits, integration_config};
use crate::cluster::SecretFiles;
use crate::policy::{Problem, ProblemReason, ProblemReason::OfKind, Remedy};

/// A query or transformation is invalid.
pub(super) const INVALID_SQL: ProblemReason = OfKind("InvalidSql", Remedy::Edit);
/// An action refers to a sink or bridge that is not active.
const TARGET_MISSING: ProblemReason = OfKind("TargetMissing", Remedy::External);
/// A rule refers to a stream that is not active, or that lacks its topics.
const STREAM_MISSING: ProblemReason = OfKind("StreamMissing", Remedy::External);

impl Declared for MqttSink {
    type Record = SinkRecord;
    const TRAITS: Traits = Traits { has_target: true, ..Traits::DEFAULT };

    fn inputs(&self) -> Inputs<'_> {
        Inputs { cluster: &self.spec.cluster_ref.name, ..Inputs::default() }
    }

    fn compile(&self, files: &mut SecretFiles, find: Find<'_>) -> Result<SinkRecord, Problem> {
        Ok(SinkRecord(integration_config::sink(self, files, find.secret)))
    }

    fn check(record: &SinkRecord, _: &OtherObjects<'_>) -> Result<Vec<String>, Problem> {
        record.0.validate().map(|()| Vec::new()).map_err(invalid)
    }

    fn count(status: &mut IntegrationStatus, whole: &Reported) {
        count(status, whole);
    }
}

impl Declared for MqttBridge {
    type Record = BridgeRecord;
    const TRAITS: Traits = Traits { has_queue: true, ..MqttSink::TRAITS };

    fn inputs(&self) -> Inputs<'_> {
        Inputs { cluster: &self.spec.cluster_ref.name, ..Inputs::default() }
    }

    fn compile(&self, files: &mut SecretFiles, find: Find<'_>) -> Result<BridgeRecord, Problem> {
        Ok(BridgeRecord(integration_config::bridge(self, files, find.secret)))
    }

    fn check(record: &BridgeRecord, _: &OtherObjects<'_>) -> Result<Vec<String>, Problem> {
        record.0.validate().map(|()| Vec::new()).map_err(invalid)
    }

    fn count(status: &mut IntegrationStatus, whole: &Reported) {
        count(status, whole);
    }

    fn room(record: &BridgeRecord) -> StorageDemand {
        StorageDemand::of_queue(&record.0.queue)
    }
}

impl Declared for MqttRule {
    type Record = RuleRecord;
    const TRAITS: Traits = Traits { has_references: true, ..MqttBridge::TRAITS };

    fn inputs(&self) -> Inputs<'_> {
        Inputs { cluster: &self.spec.cluster_ref.name, ..Inputs::default() }
    }

    fn compile(&self, _: &mut SecretFiles, _: Find<'_>) -> Result<RuleRecord, Problem> {
        Ok(RuleRecord(integration_config::rule_spec(self)))
    }

    fn check(
        RuleRecord(rule): &RuleRecord,
        others: &OtherObjects<'_>,
    ) -> Result<Vec<String>, Problem> {
        let sink = |name: &str| others.record::<SinkRecord>(name)?.read::<SinkRecord>()?.0.kind();
        let bridge = |name: &str| others.record::<BridgeRecord>(name).is_some();
        let error = match Rule::compile(rule, sink, bridge) {
            Ok(compiled) => {
                require_stream(rule, &compiled, others)?;
                let named = compiled.query.schemas().unwrap_or_default();
                return require_schemas("sql", named, others).map(|()| Vec::new());
            }
            Err(error) => error,
        };
        let advice = match &error.error.cause {
            KeyErrorCause::NoSink(name) => others.advice(&RecordKey::of::<SinkRecord>(name)),
            KeyErrorCause::NoBridge(name) => others.advice(&RecordKey::of::<BridgeRecord>(name)),
            _ => None,
        };
        let (Some(advice), [_, Step::Index(at), ..]) = (advice, error.error.path.segments()) else {
            return Err(invalid(error));
        };
        Err(Problem::new(TARGET_MISSING, format!("spec.actions[{at}]: {advice}")))
    }

    fn count(status: &mut IntegrationStatus, whole: &Reported) {
        count(status, whole);
        status.matched = Some(whole.counts.matched);
        status.stream_lag = whole.backlog.as_ref().map(|backlog| backlog.lag);
    }

    fn room(record: &RuleRecord) -> StorageDemand {
        StorageDemand::of_queue(&record.0.queue)
    }
}

/// Fails unless the rule's stream, if any, is active and stores the rule's topics.
fn require_stream(spec: &RuleSpec, rule: &Rule, others: &OtherObjects<'_>) -> Result<(), Problem> {
    let Some(stream) = &spec.stream else { return Ok(()) };
    let key = RecordKey::of::<StreamRecord>(&stream.name);
    if let Some(advice) = others.advice(&key) {
        return Err(Problem::new(STREAM_MISSING, format!("spec.stream: {advice}")));
    }
    let find = |name: &str| Some(others.record::<StreamRecord>(name)?.read::<StreamRecord>()?.0);
    // An edit of the stream can fix this, so the rule is not stalled.
    rule.check_stream(spec, find)
        .map_err(|error| Problem { reason: STREAM_MISSING, ..invalid(error) })
}

fn count(status: &mut IntegrationStatus, whole: &Reported) {
    let Reported { counts, queue, dead_letters, .. } = whole;
    status.delivered = Some(counts.delivered);
    status.failed = Some(counts.failed);
    status.waiting = queue.map(|queue| queue.messages);
    status.dropped = queue.map(|queue| queue.dropped);
    status.oldest_waiting = queue.and_then(|queue| queue.oldest_at).map(to_timestamp).map(Time);
    status.dead_letters = dead_letters.map(|letters| letters.messages);
    status.last_error = last_error(whole);
}

/// The keys whose field is not the same name in camel case.
const FIELDS: &[(&str, &str)] = &[
    ("ack_timeout_seconds", "ackTimeout"),
    ("age_seconds", "age"),
    ("bearer_token", "bearerTokenSecretRef"),
    ("client_id", "clientID"),
    ("keep_alive_seconds", "keepAlive"),
    ("linger_milliseconds", "linger"),
    ("memory_bytes", "memory"),
    ("password", "credentialsSecretRef"),
    ("secrets", "secretRef"),
    ("store_bytes", "store"),
    ("timeout_milliseconds", "timeout"),
    ("timeout_ms", "timeout"),
    ("username", "credentialsSecretRef"),
];

/// Converts a broker validation error, using the manifest's field name.
pub(super) fn invalid(error: EntryError) -> Problem {
    let KeyError { path, cause } = error.error;
    let field = path.format_with(|key| match FIELDS.iter().find(|(own, _)| *own == key) {
        Some((_, field)) => (*field).to_owned(),
        None => key.to_lower_camel_case(),
    });
    let reason = match cause {
        KeyErrorCause::Sql(_) => INVALID_SQL,
        _ => ProblemReason::InvalidSpec,
    };
    Problem::new(reason, format!("spec.{field}: {}", cause.advice("Disable")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_becomes_its_field_and_a_name_that_the_user_chose_stays() {
        let said = |path, cause| invalid(KeyError { path, cause }.for_entry("rule", "a")).message;
        let name =
            broker_config::KeyPath::from("user_properties").join(Step::Name("up_seconds".into()));
        assert_eq!(
            said(name, KeyErrorCause::Value("x".into())),
            "spec.userProperties.up_seconds: x"
        );
        let expected = "spec.remote.keepAlive: remove Disable, or use mqtt:// or ws://";
        assert_eq!(said("remote.keep_alive_seconds".into(), KeyErrorCause::TlsDisabled), expected);
    }
}
