//! Compiles schema records into the validators that all threads use.

use std::panic::catch_unwind;
use std::sync::Arc;

use broker_config::SchemaSpec;
use broker_core::validation::MessageValidator;
use broker_policy::{Policy, Record};
use broker_process::critical_tasks::panic_message;
use broker_records::{Digest, Opaque, RecordKey};
use broker_schema::{Schema, SchemaRecord, Schemas};
use broker_sql::sparkplug::Births;
use broker_validation::{SchemaValidator, ValidationStats, ValidatorContext};

/// The schemas of one policy.
#[derive(Default)]
pub struct Compiled {
    /// That policy's serial.
    serial: u64,
    /// Ordered by name.
    pub(super) entries: Vec<Entry>,
    pub(super) schemas: Schemas,
    /// Counters shared with all later versions.
    pub(super) stats: ValidationStats,
    /// `None` before the first schema.
    context: Option<ValidatorContext>,
    /// Also shared with all later versions.
    births: Option<Arc<dyn Births>>,
}

/// A schema record and its active compiled schema.
#[derive(Clone)]
pub(super) struct Entry {
    record: Arc<Record>,
    /// The digest of the record's body.
    pub(super) version: String,
    /// The serial of the policy that introduced this version.
    pub(super) since: u64,
    /// With a `problem`, an earlier version or one that refuses everything.
    pub(super) schema: Arc<Schema>,
    pub(super) problem: Option<String>,
}

impl Compiled {
    /// An empty set. Later versions resolve Sparkplug aliases from `births`.
    pub(super) fn with_births(births: Arc<dyn Births>) -> Self {
        Self { births: Some(births), ..Self::default() }
    }

    /// Whether the policy has the same records. Cheap enough for a worker: it compares no bodies.
    pub(super) fn matches_policy(&self, policy: &Policy) -> bool {
        let known = self.entries.iter().map(|entry| Arc::as_ptr(&entry.record));
        records_in(policy).map(std::ptr::from_ref).eq(known)
    }

    /// Whether these are the schemas of the policy, or of a later one.
    pub fn is_current_for(&self, policy: &Policy) -> bool {
        self.serial > policy.serial() || self.matches_policy(policy)
    }

    /// A validator for one thread; `None` if no topic has a schema.
    pub fn validator(&self) -> Option<Box<dyn MessageValidator>> {
        let site = self.context.as_ref().filter(|_| self.schemas.has_topics())?.clone();
        Some(Box::new(SchemaValidator::new(self.schemas.clone(), self.stats.clone(), site)))
    }

    /// Compiles the records that have changed. That may take long.
    pub(super) fn recompile(&self, policy: &Policy, context: ValidatorContext) -> Self {
        let entry = |record: &Record| {
            let Record::Other(opaque) = record else { return None };
            let record = Arc::clone(policy.records().get(&opaque.key())?);
            let at = self.entries.binary_search_by(|entry| entry.schema.name().cmp(&opaque.name));
            let before = at.ok().map(|at| &self.entries[at]);
            Some(match before.filter(|before| before.record == record) {
                Some(same) => Entry { record, ..same.clone() },
                None => {
                    let (schema, problem) = compile(opaque, before.map(|it| &it.schema));
                    let version = Digest::of(opaque.body.as_bytes()).to_string();
                    Entry { record, version, since: policy.serial(), schema, problem }
                }
            })
        };
        let entries: Vec<_> = records_in(policy).filter_map(entry).collect();
        let all = entries.iter().map(|entry| Arc::clone(&entry.schema));
        let schemas = Schemas::with_births(all, self.births.clone());
        // The previous validators may still count a removed schema.
        self.stats.retain(|name| schemas.get(name).and(self.schemas.get(name)).is_some());
        let (stats, context) = (self.stats.clone(), Some(context));
        Self {
            serial: policy.serial(),
            entries,
            schemas,
            stats,
            context,
            births: self.births.clone(),
        }
    }
}

fn records_in(policy: &Policy) -> impl Iterator<Item = &Record> {
    policy.records().of_kind(RecordKey::of::<SchemaRecord>(""))
}

/// Compiles a record. On failure, returns a fallback schema and the reason.
fn compile(record: &Opaque, before: Option<&Arc<Schema>>) -> (Arc<Schema>, Option<String>) {
    let why = match record.read() {
        None => "cannot decode the record: upgrade the broker".to_owned(),
        // Every broker compiles this record, also at startup, so a panic would crash them all.
        Some(SchemaRecord(spec)) => match catch_unwind(|| Schema::compile(&spec)) {
            Ok(Ok(schema)) => return (Arc::new(schema), None),
            Ok(Err(error)) => error.to_string(),
            Err(panic) => format!("the schema compiler panicked: {}", panic_message(&*panic)),
        },
    };
    let (schema, effect) = match before.filter(|before| before.problem().is_none()) {
        Some(before) => (Arc::clone(before), "the previous schema stays active"),
        None => (Arc::new(Schema::broken(&minimal_spec(record), &why)), "its messages are refused"),
    };
    tracing::error!(schema = record.name, error = why, "cannot compile a schema, so {effect}");
    (schema, Some(format!("{why}; {effect}")))
}

/// Extracts the name and topics from a record of any version. Defaults to all topics.
fn minimal_spec(record: &Opaque) -> SchemaSpec {
    #[derive(serde::Deserialize)]
    struct Outline {
        #[serde(default)]
        topics: Vec<String>,
    }
    let outline = serde_json::from_str(&record.body);
    let topics = outline.map_or_else(|_| vec!["#".to_owned()], |Outline { topics }| topics);
    SchemaSpec { name: record.name.clone(), topics, ..SchemaSpec::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn site() -> ValidatorContext {
        ValidatorContext { node: "a".into(), node_id: 1, seed: 2, packet_bytes_max: 1_000 }
    }

    fn policy(serial: u64, sources: &[(&str, &str)]) -> Policy {
        let record = |(name, source): &(&str, &str)| {
            let versions = json!([{"version": 1, "json_schema": {"source": source}}]);
            let body = json!({"name": name, "topics": [name], "versions": versions}).to_string();
            Record::Other(Opaque { kind: "schema".into(), name: (*name).into(), body })
        };
        let mut policy = Policy::from_records(sources.iter().map(record)).unwrap();
        policy.set_serial(serial);
        policy
    }

    #[test]
    fn only_changed_records_are_compiled_and_a_later_policy_is_not_covered() {
        let (first, second) = (policy(1, &[("a", "{}"), ("b", "{}")]), policy(2, &[("a", "{}")]));
        assert!(
            Compiled::default().is_current_for(&policy(7, &[]))
                && !Compiled::default().is_current_for(&first)
        );
        let before = Compiled::default().recompile(&first, site());
        assert!(before.is_current_for(&first) && !before.is_current_for(&second));
        let after = before.recompile(&second, site());
        assert!(after.is_current_for(&first) && after.is_current_for(&second));
        assert!(Arc::ptr_eq(&before.entries[0].schema, &after.entries[0].schema));
        assert_eq!((after.entries.len(), after.entries[0].since), (1, 1));
    }

    #[test]
    fn a_record_that_does_not_compile_keeps_its_previous_schema_or_refuses_everything() {
        let good =
            Compiled::default().recompile(&policy(1, &[("a", r#"{"type": "number"}"#)]), site());
        let bad = good.recompile(&policy(2, &[("a", "{"), ("b", "{")]), site());
        let [kept, broken] = &bad.entries[..] else { panic!() };
        assert!(kept.schema.check("a", b"1").is_ok() && kept.schema.check("a", b"[]").is_err());
        assert!(kept.problem.as_ref().unwrap().ends_with("the previous schema stays active"));
        assert!(broken.schema.check("b", b"1").is_err() && bad.schemas.for_topic("b").is_some());
        assert!(broken.problem.as_ref().unwrap().ends_with("its messages are refused"));
    }

    #[test]
    fn a_record_of_a_newer_version_refuses_the_messages_of_its_topics() {
        for (body, covers_all) in [(r#"{"topics": ["a"], "new": 1}"#, false), ("[1]", true)] {
            let record = Opaque { kind: "schema".into(), name: "s".into(), body: body.into() };
            let policy = Policy::from_records([Record::Other(record)]).unwrap();
            let schemas = Compiled::default().recompile(&policy, site()).schemas;
            assert!(schemas.for_topic("a").is_some() && schemas.all()[0].check("a", b"").is_err());
            assert_eq!(schemas.for_topic("other").is_some(), covers_all);
        }
    }
}
