//! Checks the wanted integrations, and remembers the last valid record of each. Pure.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::{ActionSpec, IntegrationError, RuleSpec};
use broker_integration::{BridgeRecord, Rule, RuleRecord, SinkRecord};
use broker_policy::{Record, RecordKey};

use super::copies::{Copies, named_by};
use super::wanted::{Draft, Spec};
use super::{INTEGRATIONS_LEVEL, Wanted, is_integration};
use crate::policy::{CompiledPolicy, Editor, Problem, ProblemReason};
use crate::rights::Survey;

/// The result of compiling one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// The object's kind.
    pub kind: &'static str,
    /// Who edited the object last.
    pub editor: Editor,
    /// Why the policy lacks this generation. It may hold an earlier one.
    pub problem: Option<Problem>,
    /// What the brokers lack to hold all queues of the cluster when they are full.
    pub shortage: Option<String>,
}

/// Whether the brokers take integrations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Support {
    /// No broker has answered. Assuming that they do keeps the revision across a restart.
    #[default]
    Assumed,
    /// A broker's version can't.
    TooOld,
    /// Their version can, but the cluster has not reached the feature level.
    NotYet,
    /// They do. The feature level never falls.
    Proven,
}

/// The integrations of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Compiler {
    wanted: Wanted,
    support: Support,
    /// The last valid record of each integration.
    records: BTreeMap<RecordKey, Record>,
    facts: BTreeMap<RecordKey, Facts>,
    /// The records that have had an object, while restored ones still wait for theirs.
    claimed: BTreeSet<RecordKey>,
}

impl Compiler {
    /// Compiles the objects if they or their Secrets have changed, and returns whether they have.
    pub(crate) fn want(&mut self, wanted: Wanted) -> bool {
        if !["", wanted.cluster_id.as_str()].contains(&self.wanted.cluster_id.as_str()) {
            // Another cluster has taken the name.
            *self = Self::default();
        }
        let is_news = self.wanted != wanted;
        if is_news {
            self.wanted = wanted;
            self.compile();
        }
        is_news
    }

    /// Notes the brokers' feature levels. Returns whether the policy may change.
    pub(crate) fn learn_level(&mut self, survey: &Survey) -> bool {
        if self.support == Support::Proven || survey.answers.is_empty() {
            return false;
        }
        let answers = || survey.answers.values();
        let support = if answers().any(|one| one.cluster_feature_level >= INTEGRATIONS_LEVEL) {
            Support::Proven
        } else if answers().any(|one| one.feature_level < INTEGRATIONS_LEVEL) {
            Support::TooOld
        } else {
            Support::NotYet
        };
        std::mem::replace(&mut self.support, support) != support && !self.facts.is_empty()
    }

    /// Takes records that the brokers have. Those of broken objects stay in the policy.
    pub(crate) fn recall(&mut self, running: Vec<Record>) {
        for record in running.into_iter().filter(|record| record.validate().is_ok()) {
            self.support = Support::Proven;
            self.records.entry(record.key()).or_insert(record);
        }
        self.compile();
    }

    fn compile(&mut self) {
        let Wanted { drafts, is_complete, .. } = &self.wanted;
        let keys: BTreeSet<_> = drafts.iter().map(|draft| &draft.key).collect();
        self.claimed.extend(std::mem::take(&mut self.facts).into_keys());
        if *is_complete {
            self.claimed.clear();
        }
        let is_deleted = |key: &RecordKey| *is_complete || self.claimed.contains(key);
        self.records.retain(|key, _| keys.contains(key) || !is_deleted(key));
        let (rules, targets): (Vec<_>, Vec<_>) =
            drafts.iter().partition(|draft| matches!(draft.spec, Ok(Spec::Rule(_))));
        for draft in targets.into_iter().chain(rules) {
            let stored = self.record(draft).map(|new| self.records.insert(draft.key.clone(), new));
            let facts = Facts {
                kind: draft.kind,
                editor: draft.editor.clone(),
                problem: stored.err(),
                shortage: self.wanted.shortage.clone(),
            };
            self.facts.insert(draft.key.clone(), facts);
        }
    }

    fn record(&self, draft: &Draft) -> Result<Record, Problem> {
        let record = match draft.spec.as_ref().map_err(Problem::clone)? {
            Spec::Sink(sink) => {
                sink.validate().map_err(invalid)?;
                Record::of(&SinkRecord(sink.as_ref().clone()))
            }
            Spec::Bridge(bridge) => {
                bridge.validate().map_err(invalid)?;
                Record::of(&BridgeRecord(bridge.as_ref().clone()))
            }
            Spec::Rule(rule) => {
                self.check(rule)?;
                Record::of(&RuleRecord(rule.clone()))
            }
        };
        record.map_err(|error| Problem::new(ProblemReason::InvalidSpec, error.to_string()))
    }

    fn check(&self, rule: &RuleSpec) -> Result<(), Problem> {
        let sink = |name: &str| {
            self.records.get(&RecordKey::of::<SinkRecord>(name))?.read::<SinkRecord>()?.0.kind()
        };
        let bridge = |name: &str| self.records.contains_key(&RecordKey::of::<BridgeRecord>(name));
        let Err(error) = Rule::compile(rule, sink, bridge) else { return Ok(()) };
        let missing = self.missing_target(rule).filter(|_| error.key.ends_with(".name"));
        Err(missing.unwrap_or_else(|| invalid(error)))
    }

    fn missing_target(&self, rule: &RuleSpec) -> Option<Problem> {
        rule.actions.iter().enumerate().find_map(|(index, action)| {
            let (kind, key) = match action {
                ActionSpec::Republish(_) => return None,
                ActionSpec::Sink(to) => ("MqttSink", RecordKey::of::<SinkRecord>(&to.name)),
                ActionSpec::Bridge(to) => ("MqttBridge", RecordKey::of::<BridgeRecord>(&to.name)),
            };
            let name = key.name();
            let advice = match self.facts.get(&key).and_then(|facts| facts.problem.as_ref()) {
                _ if self.records.contains_key(&key) => return None,
                Some(problem) => format!("{kind} {name:?} is not in force: {}", problem.message),
                None => format!("this cluster has no {kind} {name:?}: create it, or name another"),
            };
            let message = format!("spec.actions[{index}]: {advice}");
            Some(Problem::new(ProblemReason::TargetMissing, message))
        })
    }

    /// Replaces the integrations of a policy.
    pub(crate) fn add_to(&self, policy: &mut CompiledPolicy) {
        let is_supported = matches!(self.support, Support::Assumed | Support::Proven);
        let none = BTreeMap::new();
        let records = if is_supported { &self.records } else { &none };
        let others =
            policy.records.records().filter(|record| matches!(***record, Record::Other(_)));
        let gone = others
            .map(|record| record.key())
            .filter(|key| is_integration(key) && !records.contains_key(key));
        // Each record was checked.
        if let Ok(records) = policy.records.derive(records.values().cloned(), gone) {
            policy.records = records;
        }
        policy.integrations.clone_from(&self.facts);
        let advice = match self.support {
            Support::TooOld => "upgrade all brokers",
            Support::NotYet if self.wanted.is_level_capped => {
                "remove brokerConfig.cluster.feature_level_max"
            }
            Support::NotYet | Support::Assumed | Support::Proven => return,
        };
        let message = format!("the brokers need feature level {INTEGRATIONS_LEVEL}: {advice}");
        for facts in policy.integrations.values_mut() {
            facts
                .problem
                .get_or_insert_with(|| Problem::new(ProblemReason::BrokersTooOld, &message));
        }
    }

    /// The copies that the records name. Others are removed once the policy `is_enforced`.
    pub(crate) fn copies(&self, is_enforced: bool) -> Copies {
        let named: BTreeSet<_> = self.records.values().flat_map(named_by).map(Into::into).collect();
        let mut fresh = self.wanted.copies.fresh.clone();
        fresh.retain(|file, _| named.contains(file));
        Copies { fresh, named: is_enforced.then_some(named) }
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
