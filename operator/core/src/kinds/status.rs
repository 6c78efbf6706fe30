//! The status of a declared object, from the brokers' reports. Pure.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use broker_admin_api::{IntegrationState, IntegrationStatus as Reported, QueueStatus};
use broker_policy::Record;
use broker_policy::records::Digest;
use jiff::Timestamp;
use operator_api::Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Object;
use crate::access_control::{BrokerStatuses, is_serving};
use crate::condition::{ConditionStatus, Finding, is_true, mark_stalled, set_conditions};
use crate::policy::{CompiledPolicy, Problem, ProblemReason, Progress, Remedy};

/// The condition that compares the limits of all queues with the brokers' volume and memory.
pub(crate) const QUEUES_FIT: &str = "QueuesFit";
/// The condition that turns False before a queue is full.
pub(crate) const QUEUE_HAS_ROOM: &str = "QueueHasRoom";
/// The queue utilisation, in percent, at which the condition turns False.
const FILLING_FROM: u64 = 80;
/// It turns True again below this percentage, so that it doesn't flap.
const FILLING_UNTIL: u64 = 70;
/// A limit in bytes is seldom reached exactly.
const FULL_FROM: u64 = 99;

/// The status of any declared kind. It has the same JSON as the kind's own type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// The generation of the spec that it describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The policy revision with which that generation first became Ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Validation warnings. Only kinds that produce warnings need this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Its conditions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The kind's other fields.
    #[serde(flatten)]
    pub(super) own: Map<String, Value>,
}

/// The interval between status writes for counters and messages, given the object count.
#[must_use]
pub fn details_interval(objects: usize) -> Duration {
    Duration::from_secs((objects as u64 / 2).max(10))
}

/// Whether a status differs in more than counters and broker messages, which change often.
#[must_use]
pub fn is_urgent(before: Option<&Status>, after: &Status) -> bool {
    fn key_fields(one: &Condition) -> (&str, &str, Option<i64>, Option<&str>) {
        let message = (one.type_ == "Compiled").then_some(one.message.as_str());
        (&one.status, &one.reason, one.observed_generation, message)
    }
    before.is_none_or(|was| {
        was.warnings != after.warnings
            || was.conditions.iter().map(key_fields).ne(after.conditions.iter().map(key_fields))
    })
}

/// The status of an object whose cluster is missing or unusable.
#[must_use]
pub fn rejected_status(
    object: &Object,
    before: Option<&Status>,
    problem: &Problem,
    now: Timestamp,
) -> Status {
    let mut conditions = before.map(|before| before.conditions.clone()).unwrap_or_default();
    conditions.retain(|condition| condition.type_ == "Ready");
    let observed_generation = object.metadata().generation;
    let ready = Finding::new("Ready", false, problem.reason.as_str(), &problem.message);
    set_conditions(&mut conditions, &[ready], observed_generation, now);
    Status { observed_generation, conditions, ..Status::default() }
}

/// The serving brokers' reports from the last poll.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// By the record's key, then by the broker's name.
    by_key: HashMap<String, BTreeMap<String, Reported>>,
    serving: usize,
    unreachable: usize,
}

impl Reports {
    pub(crate) fn of(survey: &BrokerStatuses) -> Self {
        let mut reports = Self { unreachable: survey.unreachable.len(), ..Self::default() };
        for (broker, status) in survey.by_broker.iter().filter(|(_, status)| is_serving(status)) {
            reports.serving += 1;
            for one in &status.integrations {
                let key = format!("{}/{}", one.kind.as_str(), one.name);
                reports.by_key.entry(key).or_default().insert(broker.clone(), one.clone());
            }
        }
        reports
    }

    /// An object's status; `None` if it was not compiled yet.
    pub(crate) fn status(
        &self,
        object: &Object,
        before: Option<&Status>,
        policy: &CompiledPolicy,
        progress: &Progress,
        now: Timestamp,
    ) -> Option<Status> {
        let (key, generation) = (object.key(), object.metadata().generation);
        let facts = policy.integrations.get(&key)?;
        let problem = facts.problem.as_ref();
        if is_revalidating(problem, before, generation) {
            return None;
        }
        let all: Vec<_> = self.by_key.get(key.as_str()).into_iter().flatten().collect();
        let version = policy.records.get(&key).and_then(|record| match &**record {
            Record::Other(other) => Some(Digest::of(other.body.as_bytes()).to_string()),
            _ => None,
        });
        let mut current = all.clone();
        current.retain(|(_, one)| Some(&one.version) == version.as_ref());

        let mut status = before.cloned().unwrap_or_default();
        // An unreachable broker does not reset the condition.
        let was_running = is_true(&status.conditions, "Running", generation);
        let expected = self.serving + if was_running { 0 } else { self.unreachable };
        let running = match problem {
            Some(_) if version.is_none() => {
                Finding::new("Running", false, "NotCompiled", "no broker runs it")
            }
            _ => running_condition(&current, expected, problem.is_some(), progress),
        };
        let mut findings = vec![compiled_condition(problem, version.is_some()), running];
        let traits = object.traits();
        findings.extend(traits.has_target.then(|| connected_condition(&current)));
        let ready = match findings.iter().find(|finding| finding.status != ConditionStatus::True) {
            Some(cause) => Finding::new("Ready", false, &cause.reason, &cause.message),
            None if traits.has_target => {
                Finding::new("Ready", true, "Running", "it is active and connected")
            }
            None => Finding::new("Ready", true, "Running", "every serving broker enforces it"),
        };
        if std::mem::replace(&mut status.observed_generation, generation) != generation {
            status.revision = None;
        }
        if ready.status == ConditionStatus::True {
            status.revision.get_or_insert_with(|| progress.revision.clone());
        }
        findings.insert(0, ready);
        status.warnings.clone_from(&facts.warnings);
        if traits.has_queue {
            findings.push(match &facts.shortage {
                Some(shortage) => Finding::new(QUEUES_FIT, false, "Overcommitted", shortage),
                None => Finding::new(QUEUES_FIT, true, "Fit", "the brokers can hold full queues"),
            });
        }
        // Without a report the old counters stay.
        if let Some(whole) = Reported::merge(all.iter().map(|(_, one)| *one)).first() {
            findings.extend(
                whole
                    .queue
                    .filter(|_| traits.has_queue)
                    .map(|queue| capacity_condition(&queue, &status)),
            );
            findings.extend((traits.condition)(whole));
            object.count(&mut status, whole);
        }
        set_conditions(&mut status.conditions, &findings, generation, now);
        if problem.is_some_and(|problem| problem.reason.needs_edit()) {
            mark_stalled(&mut status.conditions);
        }
        Some(status)
    }
}

/// Reports about one integration, each with its broker's name.
type ByBroker<'a> = [(&'a String, &'a Reported)];

/// Whether an already evaluated generation is being revalidated. The old result is kept meanwhile,
/// so that an operator restart does not reset the status.
fn is_revalidating(
    problem: Option<&Problem>,
    before: Option<&Status>,
    generation: Option<i64>,
) -> bool {
    let is_verdict =
        |one: &Condition| one.type_ == "Compiled" && one.observed_generation == generation;
    problem.is_some_and(|problem| matches!(problem.reason, ProblemReason::OfKind(_, Remedy::Wait)))
        && before.is_some_and(|before| before.conditions.iter().any(is_verdict))
}

fn compiled_condition(problem: Option<&Problem>, has_record: bool) -> Finding {
    let Some(Problem { reason, message }) = problem else {
        return Finding::new("Compiled", true, "Compiled", "the spec is valid");
    };
    let kept = if has_record { ". The last valid version remains active" } else { "" };
    Finding::new("Compiled", false, reason.as_str(), format!("{message}{kept}"))
}

fn running_condition(
    current: &ByBroker<'_>,
    expected: usize,
    is_earlier: bool,
    progress: &Progress,
) -> Finding {
    use IntegrationState::{Failed, Running, Standby};
    if let Some(message) = first_problem(current, |one| one.state == Failed) {
        return Finding::new("Running", false, "FailedOnBroker", message);
    }
    let in_effect = current.iter().filter(|(_, one)| matches!(one.state, Running | Standby));
    if in_effect.count() < expected.max(1) {
        Finding::new("Running", false, progress.reason, &progress.message)
    } else if is_earlier {
        Finding::new("Running", true, "EarlierVersion", "the last valid version is active")
    } else {
        Finding::new("Running", true, "Running", "it is active on every serving broker")
    }
}

fn connected_condition(current: &ByBroker<'_>) -> Finding {
    if let Some(message) = first_problem(current, |one| one.connected == Some(false)) {
        return Finding::new("Connected", false, "TargetDown", message);
    }
    if current.iter().any(|(_, one)| one.connected == Some(true)) {
        return Finding::new("Connected", true, "Connected", "no target reports a problem");
    }
    Finding::new("Connected", ConditionStatus::Unknown, "Connecting", "no broker has connected yet")
}

/// The problem of the first broker that `has_problem`.
fn first_problem(reports: &ByBroker<'_>, has_problem: fn(&Reported) -> bool) -> Option<String> {
    let (broker, one) = reports.iter().find(|(_, one)| has_problem(one))?;
    let problem = one.problem.as_deref().unwrap_or("see its log");
    let is_paused = one.extension.as_ref().is_some_and(|tally| tally.is_paused);
    Some(match one.last_error.as_ref().filter(|it| is_paused && !problem.contains(&it.message)) {
        Some(last) => format!("{broker}: {problem}; its last failure: {}", last.message),
        None => format!("{broker}: {problem}"),
    })
}

fn capacity_condition(queue: &QueueStatus, before: &Status) -> Finding {
    let percent = |used: u64, max: u64| used.saturating_mul(100).checked_div(max).unwrap_or(0);
    let (percent, limit) = (percent(queue.messages, queue.messages_max), "messagesMax")
        .max((percent(queue.bytes, queue.bytes_max), "bytesMax"));
    let was =
        before.conditions.iter().find(|one| one.type_ == QUEUE_HAS_ROOM && one.status == "False");
    if percent < if was.is_some() { FILLING_UNTIL } else { FILLING_FROM } {
        let message = format!("the queue is less than {FILLING_FROM}% full");
        return Finding::new(QUEUE_HAS_ROOM, true, "HasRoom", message);
    }
    let advice = format!("repair the target, or raise spec.queue.{limit}");
    let drops = before
        .own
        .get("dropped")
        .and_then(Value::as_u64)
        .is_some_and(|dropped| queue.dropped > dropped);
    if percent >= FULL_FROM || drops || was.is_some_and(|was| was.reason == "QueueFull") {
        let message = format!("the queue has reached its limit and drops messages: {advice}");
        return Finding::new(QUEUE_HAS_ROOM, false, "QueueFull", message);
    }
    let message = format!("the queue is {percent}% full: {advice}");
    Finding::new(QUEUE_HAS_ROOM, false, "QueueFilling", message)
}

/// A broker's Unix seconds.
pub(super) fn to_timestamp(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap_or_default()
}

/// The value of `status.lastError`. It lasts only while a broker reports it.
pub(super) fn last_error(whole: &Reported) -> Option<String> {
    whole.last_error.as_ref().map(|last| format!("{}: {}", to_timestamp(last.at), last.message))
}
