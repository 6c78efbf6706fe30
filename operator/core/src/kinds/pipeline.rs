//! MqttSink, MqttBridge and MqttRule as declared kinds. Pure.

use broker_config::{ActionSpec, IntegrationError, QueueSpec};
use broker_pipeline::{BridgeRecord, Rule, RuleRecord, SinkRecord};
use broker_policy::RecordKey;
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
        let missing = rule.actions.iter().enumerate().find_map(|(index, action)| {
            let advice = others.missing(&match action {
                ActionSpec::Republish(_) => return None,
                ActionSpec::Sink(to) => RecordKey::of::<SinkRecord>(&to.name),
                ActionSpec::Bridge(to) => RecordKey::of::<BridgeRecord>(&to.name),
            })?;
            let message = format!("spec.actions[{index}]: {advice}");
            Some(Problem::new(ProblemReason::TargetMissing, message))
        });
        Err(missing.filter(|_| error.key.ends_with(".name")).unwrap_or_else(|| invalid(error)))
    }

    fn queue(record: &RuleRecord) -> Option<&QueueSpec> {
        Some(&record.0.queue)
    }
}

/// The brokers' complaint, with the key as a manifest writes it.
fn invalid(error: IntegrationError) -> Problem {
    let reason =
        if error.key == "sql" { ProblemReason::InvalidSql } else { ProblemReason::InvalidSpec };
    let key = error.key.trim_end_matches("_milliseconds").trim_end_matches("_seconds");
    let key = match key.rsplit_once('.') {
        Some((target, "username" | "password")) => format!("{target}.credentialsSecretRef"),
        Some((target, "bearer_token")) => format!("{target}.bearerTokenSecretRef"),
        Some((target, "client_id")) => format!("{target}.clientID"),
        _ => key.to_owned(),
    };
    let mut words = key.split('_');
    let mut field = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        field.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        field.extend(letters);
    }
    let advice = error.advice.replace("\"disable\"", "Disable");
    Problem::new(reason, format!("spec.{field}: {advice}"))
}
