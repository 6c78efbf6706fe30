//! Conditions of an object's status. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    /// The condition is met.
    True,
    /// The condition is not met.
    False,
    /// The status cannot be determined.
    Unknown,
}

impl ConditionStatus {
    /// The value in the Kubernetes API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for ConditionStatus {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

/// Why a condition is not met yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The condition's reason.
    pub reason: &'static str,
    /// The condition's message.
    pub message: String,
}

/// A newly evaluated condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The condition, such as `Ready`.
    pub type_: &'static str,
    /// The status.
    pub status: ConditionStatus,
    /// The reason, in CamelCase.
    pub reason: String,
    /// The human-readable cause, with a remedy if there is one.
    pub message: String,
}

impl Finding {
    /// A finding.
    pub fn new(
        type_: &'static str,
        verdict: impl Into<ConditionStatus>,
        reason: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self { type_, status: verdict.into(), reason: reason.into(), message: message.into() }
    }
}

/// The condition that Flux and Argo CD use to distinguish failure from progress. It is present only
/// while True.
pub const STALLED: &str = "Stalled";

/// The longest message that Kubernetes accepts in a condition, in bytes.
const MESSAGE_LENGTH_MAX: usize = 32_768;

/// Updates the conditions for one generation of the object.
///
/// `lastTransitionTime` changes only with a condition's status, so the update is idempotent. Other
/// conditions are kept, except that setting `Ready` removes [`STALLED`].
pub fn set_conditions(
    conditions: &mut Vec<Condition>,
    findings: &[Finding],
    generation: Option<i64>,
    now: Timestamp,
) {
    if findings.iter().any(|finding| finding.type_ == "Ready") {
        conditions.retain(|condition| condition.type_ != STALLED);
    }
    for finding in findings {
        let mut message = finding.message.clone();
        if message.len() > MESSAGE_LENGTH_MAX {
            let end = (0..=MESSAGE_LENGTH_MAX).rev().find(|at| message.is_char_boundary(*at));
            message.truncate(end.unwrap_or(0));
        }
        let status = finding.status.as_str();
        let at = conditions.iter().position(|condition| condition.type_ == finding.type_);
        let last_transition_time = match at.map(|at| &conditions[at]) {
            Some(before) if before.status == status => before.last_transition_time.clone(),
            _ => Time(whole_seconds(now)),
        };
        let condition = Condition {
            type_: finding.type_.to_owned(),
            status: status.to_owned(),
            reason: finding.reason.clone(),
            message,
            observed_generation: generation,
            last_transition_time,
        };
        match at {
            Some(at) => conditions[at] = condition,
            None => conditions.push(condition),
        }
    }
}

/// Marks the object as failed rather than progressing. Does nothing unless `Ready` is False.
pub fn mark_stalled(conditions: &mut Vec<Condition>) {
    conditions.retain(|condition| condition.type_ != STALLED);
    let ready =
        conditions.iter().find(|one| one.type_ == "Ready" && one.status == "False").cloned();
    conditions.extend(ready.map(|ready| Condition {
        type_: STALLED.into(),
        status: "True".into(),
        ..ready
    }));
}

/// Whether [`mark_stalled`] has marked the object.
#[must_use]
pub fn is_stalled(conditions: &[Condition]) -> bool {
    conditions.iter().any(|condition| condition.type_ == STALLED && condition.status == "True")
}

/// Restores the times of conditions that changed and changed back while a status was put together.
pub fn keep_transition_times(conditions: &mut [Condition], before: &[Condition]) {
    for is in conditions {
        if let Some(was) =
            before.iter().find(|was| was.type_ == is.type_ && was.status == is.status)
        {
            is.last_transition_time = was.last_transition_time.clone();
        }
    }
}

/// Whether a condition is True for this generation of the object.
#[must_use]
pub fn is_true(conditions: &[Condition], type_: &str, generation: Option<i64>) -> bool {
    conditions.iter().any(|condition| {
        condition.type_ == type_
            && condition.status == "True"
            && condition.observed_generation == generation
    })
}

/// The API server keeps whole seconds only.
#[must_use]
pub fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn transition_time_moves_only_with_the_status() {
        let mut conditions = Vec::new();
        let down = Finding::new("Ready", false, "Starting", "waiting for brokers");
        set_conditions(&mut conditions, std::slice::from_ref(&down), Some(1), at(10));
        let before = conditions.clone();
        set_conditions(&mut conditions, std::slice::from_ref(&down), Some(1), at(20));
        assert_eq!(conditions, before);

        let slow = Finding { reason: "Slow".into(), ..down };
        set_conditions(&mut conditions, &[slow], Some(2), at(30));
        assert_eq!(conditions[0].last_transition_time.0, at(10));
        assert_eq!(conditions[0].reason, "Slow");

        let up = Finding::new("Ready", true, "Serving", "");
        set_conditions(&mut conditions, &[up], Some(2), at(40));
        assert_eq!(conditions[0].last_transition_time.0, at(40));
        assert!(is_true(&conditions, "Ready", Some(2)));
        assert!(!is_true(&conditions, "Ready", Some(3)));
    }

    #[test]
    fn stalled_mirrors_ready_is_idempotent_and_clears_with_the_next_ready() {
        let say = |conditions: &mut Vec<Condition>, is_ready: bool, second| {
            let ready = Finding::new("Ready", is_ready, "InvalidTopic", "mend it");
            set_conditions(conditions, &[ready], Some(1), at(second));
        };
        let mut conditions = Vec::new();
        say(&mut conditions, false, 1);
        mark_stalled(&mut conditions);
        let first = conditions.clone();
        assert!(is_stalled(&first) && first[1].message == "mend it");
        say(&mut conditions, false, 2);
        assert!(!is_stalled(&conditions));
        mark_stalled(&mut conditions);
        assert_eq!(conditions, first);
        say(&mut conditions, true, 3);
        mark_stalled(&mut conditions);
        assert!(!is_stalled(&conditions));
    }

    #[test]
    fn setting_a_condition_preserves_the_others() {
        let mut conditions = Vec::new();
        set_conditions(&mut conditions, &[Finding::new("A", true, "R", "")], None, at(1));
        set_conditions(&mut conditions, &[Finding::new("B", true, "R", "")], None, at(2));
        assert_eq!(conditions.len(), 2);
    }

    #[test]
    fn long_messages_are_truncated_at_a_character_boundary() {
        let mut conditions = Vec::new();
        let message = "é".repeat(MESSAGE_LENGTH_MAX);
        set_conditions(&mut conditions, &[Finding::new("A", true, "R", message)], None, at(1));
        assert_eq!(conditions[0].message.len(), MESSAGE_LENGTH_MAX);
    }
}
