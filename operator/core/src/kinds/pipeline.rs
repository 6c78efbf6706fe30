//! MqttSink, MqttBridge and MqttRule as declared kinds. Pure.

use broker_config::{Cause, EntryError, Mistake, QueueSpec, Step};
use broker_pipeline::{BridgeRecord, Rule, RuleRecord, SinkRecord};
use broker_policy::RecordKey;
use heck::ToLowerCamelCase as _;
use operator_api::{MqttBridge, MqttRule, MqttSink};

use super::credentials::FindSecret;
use super::{Declared, Others, Traits, spec};
use crate::cluster::SecretFiles;
use crate::policy::{Problem, ProblemReason};

impl Declared for MqttSink {
    type Record = SinkRecord;
    const TRAITS: Traits =
        Traits { level: 5, names_others: false, has_queue: false, counts_matches: false };

    fn cluster(&self) -> &str {
        &self.spec.cluster_ref.name
    }

    fn compile(&self, files: &mut SecretFiles, find: FindSecret<'_>) -> SinkRecord {
        SinkRecord(spec::sink(self, files, find))
    }

    fn check(record: &SinkRecord, _: &Others<'_>) -> Result<(), Problem> {
        record.0.validate().map_err(invalid)
    }
}

impl Declared for MqttBridge {
    type Record = BridgeRecord;
    const TRAITS: Traits = Traits { has_queue: true, ..MqttSink::TRAITS };

    fn cluster(&self) -> &str {
        &self.spec.cluster_ref.name
    }

    fn compile(&self, files: &mut SecretFiles, find: FindSecret<'_>) -> BridgeRecord {
        BridgeRecord(spec::bridge(self, files, find))
    }

    fn check(record: &BridgeRecord, _: &Others<'_>) -> Result<(), Problem> {
        record.0.validate().map_err(invalid)
    }

    fn queue(record: &BridgeRecord) -> Option<&QueueSpec> {
        Some(&record.0.queue)
    }
}

impl Declared for MqttRule {
    type Record = RuleRecord;
    const TRAITS: Traits =
        Traits { names_others: true, counts_matches: true, ..MqttBridge::TRAITS };

    fn cluster(&self) -> &str {
        &self.spec.cluster_ref.name
    }

    fn compile(&self, _: &mut SecretFiles, _: FindSecret<'_>) -> RuleRecord {
        RuleRecord(spec::rule_spec(self))
    }

    fn check(RuleRecord(rule): &RuleRecord, others: &Others<'_>) -> Result<(), Problem> {
        let sink = |name: &str| others.record::<SinkRecord>(name)?.read::<SinkRecord>()?.0.kind();
        let bridge = |name: &str| others.record::<BridgeRecord>(name).is_some();
        let Err(error) = Rule::compile(rule, sink, bridge) else { return Ok(()) };
        let advice = match &error.mistake.cause {
            Cause::NoSink(name) => others.missing(&RecordKey::of::<SinkRecord>(name)),
            Cause::NoBridge(name) => others.missing(&RecordKey::of::<BridgeRecord>(name)),
            _ => None,
        };
        let (Some(advice), [_, Step::Index(at), ..]) = (advice, error.mistake.path.steps()) else {
            return Err(invalid(error));
        };
        Err(Problem::new(ProblemReason::TargetMissing, format!("spec.actions[{at}]: {advice}")))
    }

    fn queue(record: &RuleRecord) -> Option<&QueueSpec> {
        Some(&record.0.queue)
    }
}

/// The keys whose field is not the same name in camel case.
const FIELDS: &[(&str, &str)] = &[
    ("bearer_token", "bearerTokenSecretRef"),
    ("client_id", "clientID"),
    ("keep_alive_seconds", "keepAlive"),
    ("linger_milliseconds", "linger"),
    ("password", "credentialsSecretRef"),
    ("timeout_milliseconds", "timeout"),
    ("username", "credentialsSecretRef"),
];

/// The brokers' complaint, with the key as a manifest writes it.
fn invalid(error: EntryError) -> Problem {
    let Mistake { path, cause } = error.mistake;
    let field = path.spelled(|key| match FIELDS.iter().find(|(own, _)| *own == key) {
        Some((_, field)) => (*field).to_owned(),
        None => key.to_lower_camel_case(),
    });
    let reason = match cause {
        Cause::Sql(_) => ProblemReason::InvalidSql,
        _ => ProblemReason::InvalidSpec,
    };
    Problem::new(reason, format!("spec.{field}: {}", cause.advice("Disable")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_becomes_its_field_and_a_name_that_the_user_chose_stays() {
        let said = |path, cause| invalid(Mistake { path, cause }.of("rule", "a")).message;
        let name =
            broker_config::KeyPath::from("user_properties").join(Step::Name("up_seconds".into()));
        assert_eq!(said(name, Cause::Value("x".into())), "spec.userProperties.up_seconds: x");
        let expected = "spec.remote.keepAlive: remove Disable, or use mqtt:// or ws://";
        assert_eq!(said("remote.keep_alive_seconds".into(), Cause::TlsDisabled), expected);
    }
}
