//! Derives Kubernetes Events from status changes, and rate-limits them. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use operator_api::{Condition, MqttAclStatus, MqttUserStatus};

use crate::acl_status::WITH_WARNINGS;
use crate::certificate_expiry::CERTIFICATE_RENEWED;
use crate::kinds::{QUEUE_HAS_ROOM, Status};

/// The burst limit for Events on a cluster's individual users and rules.
const BURST: f64 = 50.0;
/// The sustained limit, in Events per second.
const PER_SECOND: f64 = 0.2;

/// Transient reasons for not being ready, which require no action.
const PASSING: [&str; 9] = [
    "CertificatePending",
    "ModulePending",
    "Connecting",
    "Propagating",
    "NoBrokerServes",
    "NoBrokerTakesPolicy",
    "PolicyContended",
    "NotCompiled",
    "NoRecord",
];

/// An Event about an object's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusEvent {
    /// Whether action is required.
    pub is_problem: bool,
    /// The reason of the object's `Ready` condition.
    pub reason: String,
    /// The Event's message.
    pub note: String,
}

/// The parts of a status that determine its Events.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StatusView<'a> {
    conditions: &'a [Condition],
    generation: Option<i64>,
    revision: Option<&'a str>,
}

impl<'a> From<&'a MqttUserStatus> for StatusView<'a> {
    fn from(status: &'a MqttUserStatus) -> Self {
        let revision = status.revision.as_deref();
        Self { conditions: &status.conditions, generation: status.observed_generation, revision }
    }
}

impl<'a> From<&'a MqttAclStatus> for StatusView<'a> {
    fn from(status: &'a MqttAclStatus) -> Self {
        let revision = status.revision.as_deref();
        Self { conditions: &status.conditions, generation: status.observed_generation, revision }
    }
}

impl<'a> From<&'a Status> for StatusView<'a> {
    fn from(status: &'a Status) -> Self {
        let revision = status.revision.as_deref();
        Self { conditions: &status.conditions, generation: status.observed_generation, revision }
    }
}

impl<'a> StatusView<'a> {
    /// Whether the operator has written no status yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// The condition for a nearly full queue, an expiring certificate or a likely mistake in an MqttAcl.
    fn warning(&self) -> Option<&'a Condition> {
        let types = [QUEUE_HAS_ROOM, CERTIFICATE_RENEWED];
        let is_ready = self.ready().is_some_and(|it| it.status == "True");
        self.conditions.iter().find(|one| match &*one.type_ {
            "Compiled" => is_ready && one.reason == WITH_WARNINGS,
            "Conflicts" => is_ready && one.status == "True",
            other => types.contains(&other) && one.status == "False",
        })
    }

    fn ready(&self) -> Option<&'a Condition> {
        self.conditions.iter().find(|condition| condition.type_ == "Ready")
    }
}

/// The Event for a status change: a problem appeared or cleared, or a generation is enforced for
/// the first time. Transient states cause none.
#[must_use]
pub fn event_for_change(before: StatusView<'_>, after: StatusView<'_>) -> Option<StatusEvent> {
    if let Some(warning) = after.warning()
        && before.warning().is_none_or(|was| was.reason != warning.reason)
    {
        let (reason, note) = (warning.reason.clone(), warning.message.clone());
        return Some(StatusEvent { is_problem: true, reason, note });
    }
    let ready = after.ready()?;
    let was = before.ready();
    if ready.status == "True" {
        let revision = after.revision?;
        let is_first = (before.generation, before.revision) != (after.generation, after.revision);
        let generation = after.generation.unwrap_or_default();
        let note = format!(
            "every serving broker enforces generation {generation}, since policy revision {revision}"
        );
        let is_news = is_first || was.is_some_and(is_problem);
        return is_news.then(|| StatusEvent {
            is_problem: false,
            reason: ready.reason.clone(),
            note,
        });
    }
    let is_news = is_problem(ready) && was.is_none_or(|was| was.reason != ready.reason);
    is_news.then(|| StatusEvent {
        is_problem: true,
        reason: ready.reason.clone(),
        note: ready.message.clone(),
    })
}

fn is_problem(ready: &Condition) -> bool {
    ready.status != "True" && !PASSING.contains(&ready.reason.as_str())
}

/// A token bucket for per-object Events, so that ten thousand new users do not cause ten thousand
/// Events.
#[derive(Clone, Debug)]
pub struct EventBudget {
    tokens: f64,
}

impl Default for EventBudget {
    fn default() -> Self {
        Self { tokens: BURST }
    }
}

impl EventBudget {
    /// Adds tokens for the elapsed time.
    pub fn refill(&mut self, elapsed: Duration) {
        self.tokens = (self.tokens + elapsed.as_secs_f64() * PER_SECOND).min(BURST);
    }

    /// Splits a reconcile's Events into individual ones, problems first, and per-reason summaries
    /// of the rest for the MqttCluster.
    pub fn split_batch<T>(
        &mut self,
        news: Vec<(T, StatusEvent)>,
        name: fn(&T) -> String,
    ) -> EventBatch<T> {
        let mut divided = EventBatch { individual: Vec::new(), summaries: Vec::new() };
        let (problems, others): (Vec<_>, Vec<_>) =
            news.into_iter().partition(|(_, news)| news.is_problem);
        let mut sums: BTreeMap<(bool, String), (usize, String)> = BTreeMap::new();
        for group in [problems, others] {
            let is_within = group.len() as f64 <= self.tokens;
            for (object, news) in group {
                if is_within {
                    self.tokens -= 1.0;
                    divided.individual.push((object, news));
                    continue;
                }
                let first = || (0, format!("for example {}: {}", name(&object), news.note));
                let key = (!news.is_problem, news.reason.clone());
                sums.entry(key).or_insert_with(first).0 += 1;
            }
        }
        divided.summaries = sums
            .into_iter()
            .map(|((is_good, reason), (count, example))| StatusEvent {
                is_problem: !is_good,
                // A distinct reason, to separate summaries from the cluster's own Events.
                reason: format!("Many{reason}"),
                note: format!("{count} users and rules, {example}"),
            })
            .collect();
        divided
    }
}

/// Events split into individual ones and summaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventBatch<T> {
    /// Events on individual objects.
    pub individual: Vec<(T, StatusEvent)>,
    /// Summary Events on the MqttCluster, problems first.
    pub summaries: Vec<StatusEvent>,
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::condition::{Finding, set_conditions};

    fn status(generation: i64, reason: &str, revision: Option<&str>) -> MqttUserStatus {
        let mut status = MqttUserStatus {
            observed_generation: Some(generation),
            revision: revision.map(str::to_owned),
            ..MqttUserStatus::default()
        };
        let ready = Finding::new("Ready", reason == "Enforced", reason, "the message");
        let now = Timestamp::from_second(1).unwrap();
        set_conditions(&mut status.conditions, &[ready], Some(generation), now);
        status
    }

    fn reasons(before: &MqttUserStatus, after: &MqttUserStatus) -> Option<(bool, String)> {
        event_for_change(before.into(), after.into()).map(|news| (news.is_problem, news.reason))
    }

    #[test]
    fn only_the_first_enforcement_of_a_generation_causes_an_event() {
        let new = status(1, "Propagating", None);
        let first = status(1, "Enforced", Some("r1"));
        let good = Some((false, "Enforced".to_owned()));
        assert_eq!(event_for_change(StatusView::default(), (&new).into()), None);
        assert_eq!(reasons(&new, &first), good);
        // Another record of the same generation propagates and is enforced.
        let again = status(1, "Propagating", Some("r1"));
        assert_eq!(reasons(&first, &again), None);
        assert_eq!(reasons(&again, &first), None);
        // An edit that changes nothing for the brokers is enforced by the same revision.
        assert_eq!(reasons(&first, &status(2, "Enforced", Some("r1"))), good);
    }

    #[test]
    fn a_problem_causes_an_event_when_it_appears_changes_and_clears() {
        let sound = status(1, "Enforced", Some("r1"));
        let taken = status(1, "UsernameTaken", Some("r1"));
        let missing = status(1, "CredentialsMissing", Some("r1"));
        let bad = |reason: &str| Some((true, reason.to_owned()));
        assert_eq!(reasons(&sound, &taken), bad("UsernameTaken"));
        assert_eq!(reasons(&taken, &taken), None);
        assert_eq!(reasons(&taken, &missing), bad("CredentialsMissing"));
        assert_eq!(reasons(&missing, &sound), Some((false, "Enforced".to_owned())));
        let refused = status(1, "PolicyRefused", Some("r1"));
        assert_eq!(reasons(&sound, &refused), bad("PolicyRefused"));
    }

    #[test]
    fn a_ready_acl_with_a_likely_mistake_causes_a_warning() {
        let before = status(1, "Enforced", Some("r1"));
        let mut after = before.clone();
        let found = Finding::new("Compiled", true, WITH_WARNINGS, "no user is named bob");
        let mut conditions = Vec::new();
        set_conditions(&mut conditions, &[found], Some(1), Timestamp::UNIX_EPOCH);
        after.conditions.extend(conditions);
        assert_eq!(reasons(&before, &after), Some((true, WITH_WARNINGS.to_owned())));
        assert_eq!(reasons(&after, &after), None);
    }

    fn some(count: usize, is_problem: bool) -> Vec<(usize, StatusEvent)> {
        let reason = if is_problem { "InvalidRule" } else { "Enforced" }.to_owned();
        (0..count)
            .map(|at| (at, StatusEvent { is_problem, reason: reason.clone(), note: "note".into() }))
            .collect()
    }

    #[test]
    fn few_changes_get_individual_events_many_are_summarised_and_problems_come_first() {
        let mut budget = EventBudget::default();
        let mut all = some(10_000, false);
        all.extend(some(3, true));
        let told = budget.split_batch(all, usize::to_string);
        assert!(
            told.individual.len() == 3 && told.individual.iter().all(|(_, news)| news.is_problem)
        );
        let sums = told.summaries.iter().map(|news| (news.reason.as_str(), news.note.as_str()));
        let sum = ("ManyEnforced", "10000 users and rules, for example 0: note");
        assert_eq!(sums.collect::<Vec<_>>(), [sum]);
    }

    #[test]
    fn events_are_also_bounded_across_many_passes_with_few_changes_each() {
        let mut budget = EventBudget::default();
        let mut told = 0;
        for _ in 0..1_000 {
            told += budget.split_batch(some(10, false), usize::to_string).individual.len();
            budget.refill(Duration::from_millis(100));
        }
        assert!((50..100).contains(&told), "{told}");
        budget.refill(Duration::from_secs(3_600));
        assert_eq!(budget.split_batch(some(50, false), usize::to_string).individual.len(), 50);
    }
}
