//! The trait that each declared kind implements, and the table of kinds.

mod extension;
mod integrations;
mod schema;
mod stream;

use std::sync::Arc;

use broker_admin_api::ProblemSeverity::{self, Critical, Warning};
use broker_admin_api::{IntegrationKind, IntegrationState, IntegrationStatus as Status};
use broker_admin_api::{Problem, ProblemSubject as Subject};
use broker_config::Integrations as File;
use broker_core::feed::FeedSpec;
use broker_extension::ExtensionRecord;
use broker_integration_spec::{BridgeRecord, RuleRecord, SinkRecord, StreamRecord};
use broker_policy::{Policy, Record};
use broker_problems::{HealthInputs, as_sentence, problem};
use broker_records::{InvalidOpaque, Opaque, RecordKey};
use broker_schema::SchemaRecord;

use crate::DeclaredKinds;
use crate::integrations::plan::{Definition, Key, Plan};

/// The table: an array with the value of an expression for each kind. A kind follows the kinds that it
/// refers to, so records are applied, and failures listed, in this order.
macro_rules! each_kind {
    ($K:ident => $value:expr) => {
        each_kind!($K => $value; SchemaRecord ExtensionRecord StreamRecord SinkRecord BridgeRecord RuleRecord)
    };
    ($K:ident => $value:expr; $($record:ident)*) => { [$({ type $K = $record; $value }),*] };
}

type Records = Result<Vec<Opaque>, InvalidOpaque>;

/// The record of a resource that users declare. The defaults suit a kind that the supervisor runs.
trait DeclaredKind: broker_records::Kind {
    /// The kind's names in the admin API.
    const ID: (IntegrationKind, Subject);

    /// The records for a stand-alone broker's configuration file, without inline secrets.
    fn records(file: &File) -> Records;

    /// Adds the threads, queues and streams that a record needs. `file` supplies inline secrets.
    fn apply(plan: &mut Plan, key: Key, record: &Opaque, file: &File);

    /// The status of its objects on this broker. A kind with detailed statuses narrows them to `only`.
    fn status(kinds: &DeclaredKinds, _only: Option<&str>) -> Vec<Status> {
        kinds.integrations.status_of(Self::ID.0)
    }

    /// The problem that stops an object from working, given its cluster-wide status.
    fn failure(status: &Status) -> Option<Problem> {
        integrations::failure::<Self>(status)
    }

    /// A problem that needs attention although the object works. The time is in Unix seconds.
    fn warning(status: &Status, _now: i64) -> Option<Problem> {
        let letters = status.dead_letters.filter(|letters| letters.messages > 0)?.messages;
        let detail = format!("Undeliverable messages: {letters}.");
        let next_step = "Check why they failed and fix the cause. Then replay or discard them.";
        Some(Self::problem(Warning, status, ["has dead letters", &detail, next_step]))
    }

    /// Builds a problem from the end of its title, its detail and the next step.
    fn problem(severity: ProblemSeverity, status: &Status, texts: [&str; 3]) -> Problem {
        let title = format!("{:?} {} {}", Self::ID.0, status.name, texts[0]);
        problem(severity, Self::ID.1, Some(&status.name), [&title, texts[1], texts[2]])
    }
}

/// All declared kinds.
pub const ALL: &[IntegrationKind] = &each_kind!(K => K::ID.0);

/// The records of one kind, including those that this version cannot decode.
pub fn records<K: broker_records::Kind>(policy: &Policy) -> impl Iterator<Item = &Opaque> {
    policy.records().of_kind(RecordKey::of::<K>("")).filter_map(|record| match record {
        Record::Other(opaque) => Some(opaque),
        _ => None,
    })
}

pub(crate) fn records_in(policy: &Policy) -> Vec<(IntegrationKind, &Opaque)> {
    each_kind!(K => Vec::from_iter(records::<K>(policy).map(|it| (K::ID.0, it)))).concat()
}

/// The records for a configuration file. Fails if one is invalid or too large.
pub fn records_of(file: &File) -> Result<Vec<Record>, InvalidOpaque> {
    Ok(each_kind!(K => K::records(file)?).into_iter().flatten().map(Record::Other).collect())
}

pub(crate) fn plan(policy: &Policy, file: &File) -> Plan {
    let mut plan = Plan::default();
    each_kind!(K => for record in records::<K>(policy) {
        K::apply(&mut plan, Key::new(K::ID.0, &record.name), record, file);
    });
    plan
}

/// The failures and the warnings of all declared objects in the cluster.
pub fn problems(facts: &HealthInputs<'_>) -> [Vec<Problem>; 2] {
    let all = &Status::merge(facts.statuses.iter().flat_map(|broker| &broker.integrations));
    let of = |kind: IntegrationKind| all.iter().filter(move |status| status.kind == kind);
    let causes = |kind| of(kind).filter(|it| !integrations::is_blocked_by_target(it, all));
    let failures = each_kind!(K => Vec::from_iter(causes(K::ID.0).filter_map(K::failure)));
    let warnings = all
        .iter()
        .flat_map(|it| each_kind!(K => (it.kind == K::ID.0).then(|| K::warning(it, facts.now))));
    [failures.concat(), warnings.flatten().flatten().collect()]
}

impl DeclaredKinds {
    /// This broker's status of one kind. `only` selects one schema or extension, with its details.
    pub fn status(&self, kind: IntegrationKind, only: Option<&str>) -> Vec<Status> {
        let found = each_kind!(K => (K::ID.0 == kind).then(|| K::status(self, only)));
        found.into_iter().flatten().next().unwrap_or_default()
    }

    /// This broker's status of all declared objects, ordered by kind.
    pub fn statuses(&self) -> Vec<Status> {
        let mut all = Vec::from_iter(ALL.iter().flat_map(|kind| self.status(*kind, None)));
        all.sort_by_key(|status| status.kind);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_core::state::streams::StreamSpec;

    #[test]
    fn a_stream_outlasts_an_unreadable_record_but_not_its_removal() {
        let record =
            Opaque { kind: "stream".into(), name: "s".into(), body: r#"{"new": 1}"#.into() };
        let policy = Policy::from_records([Record::Other(record)]).unwrap();
        let declared =
            ["s", "removed"].map(|name| StreamSpec { name: name.into(), ..StreamSpec::default() });
        assert_eq!(plan(&policy, &File::default()).streams(&declared), declared[..1]);
    }

    #[test]
    fn an_unreadable_rule_keeps_the_feeds_that_a_newer_broker_declares_later() {
        let new_function = r#"{"name": "r", "sql": "SELECT new() FROM 'a'",
            "actions": [{"republish": {"topic": "b"}}]}"#;
        for body in [r#"{"new": 1}"#, new_function] {
            let record = Opaque { kind: "rule".into(), name: "r".into(), body: body.into() };
            let policy = Policy::from_records([Record::Other(record)]).unwrap();
            let plan = plan(&policy, &File::default());
            assert_eq!(plan.feeds(&[]), []);
            let declared = ["dead/rule/r", "rule/r", "rule/removed"]
                .map(|name| FeedSpec { name: name.into(), ..FeedSpec::default() });
            assert_eq!(plan.feeds(&declared), declared[..2]);
        }
    }
}
