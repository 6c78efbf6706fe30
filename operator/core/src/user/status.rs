//! The status of a user. Pure.

use jiff::Timestamp;
use operator_api::user::CertificateReport;
use operator_api::{Condition, MqttUser, MqttUserStatus};

use crate::certificate_expiry::{CERTIFICATE_RENEWED, user_expiry_condition};
use crate::condition::{Finding, mark_stalled, set_conditions};
use crate::policy::{Enforcement, Problem, UserFacts};

/// The inputs for a user's status.
#[derive(Clone, Debug)]
pub struct UserStatusInput<'a> {
    /// The user. Its `status` field is ignored.
    pub user: &'a MqttUser,
    /// The previous status.
    pub before: Option<&'a MqttUserStatus>,
    /// The credential error; `None` if the credentials are issued.
    pub credentials: Option<&'a Problem>,
    /// Its certificate, where it has one.
    pub certificate: Option<&'a CertificateReport>,
    /// The result of policy compilation; `None` before the first compilation.
    pub facts: Option<&'a UserFacts>,
    /// Whether the brokers enforce the user's record.
    pub enforcement: &'a Enforcement,
    /// The time.
    pub now: Timestamp,
}

/// The new status of a user; `None` if it is unchanged.
#[must_use]
pub fn changed_status(input: &UserStatusInput<'_>) -> Option<MqttUserStatus> {
    if is_still_healthy(input) {
        return None;
    }
    let status = build(input);
    (input.before != Some(&status)).then_some(status)
}

/// The status of a user whose cluster is missing or unusable.
#[must_use]
pub fn rejected_status(
    user: &MqttUser,
    before: Option<&MqttUserStatus>,
    problem: &Problem,
    now: Timestamp,
) -> MqttUserStatus {
    let (credentials, certificate, facts) = (Some(problem), None, None);
    let enforcement = &problem.into();
    build(&UserStatusInput { user, before, credentials, certificate, facts, enforcement, now })
}

/// Whether the user is valid and only awaits enforcement, so its status is about to change again.
#[must_use]
pub fn waits_for_brokers(input: &UserStatusInput<'_>) -> bool {
    input.credentials.is_none()
        && input.facts.is_some_and(|facts| facts.problems.is_empty())
        && matches!(input.enforcement, Enforcement::Pending { .. })
}

/// Whether the user was and still is healthy. This fast path skips building the status for nearly
/// all users.
fn is_still_healthy(input: &UserStatusInput<'_>) -> bool {
    let generation = input.user.metadata.generation;
    let Some(before) = input.before else { return false };
    let is_sound = input.credentials.is_none()
        && input.facts.is_some_and(|it| it.problems.is_empty() && it.overlap_until.is_none())
        && matches!(input.enforcement, Enforcement::Enforced { .. });
    is_sound
        && before.observed_generation == generation
        && before.revision.is_some()
        && before.certificate.as_ref() == input.certificate
        && before.secret_name.as_ref().is_some_and(|name| *name == input.user.secret_name())
        && has_healthy_conditions(&before.conditions, generation)
        && before.conditions.iter().all(|it| it.type_ != CERTIFICATE_RENEWED && it.type_ != OVERLAP)
        && user_expiry_condition(input.user, before, input.now).is_none()
}

/// Whether the conditions are those of a healthy user.
fn has_healthy_conditions(conditions: &[Condition], generation: Option<i64>) -> bool {
    let good = [
        ("Ready", ENFORCED, ENFORCED_MESSAGE),
        ("CredentialsIssued", "Issued", ""),
        ("Enforced", ENFORCED, ENFORCED_MESSAGE),
    ];
    good.iter().all(|(type_, reason, message)| {
        conditions.iter().any(|condition| {
            condition.type_ == *type_
                && condition.status == "True"
                && condition.reason == *reason
                && condition.message == *message
                && condition.observed_generation == generation
        })
    })
}

/// The condition that is present while a user has two passwords.
const OVERLAP: &str = "PasswordOverlap";
const ENFORCED: &str = "Enforced";
const ENFORCED_MESSAGE: &str = "every serving broker enforces it";

/// The status of a user.
#[must_use]
pub fn build(input: &UserStatusInput<'_>) -> MqttUserStatus {
    let user = input.user;
    let mut status = input.before.cloned().unwrap_or_default();
    let generation = user.metadata.generation;
    if status.observed_generation != generation {
        status.revision = None;
    }
    status.observed_generation = generation;
    if input.credentials.is_none() {
        status.secret_name = Some(user.secret_name());
    }
    // A certificate that cannot be renewed is still in use, so keep reporting its expiry.
    let is_stuck = input.credentials.is_some() && user.spec.authentication.x509.is_some();
    let kept = status.certificate.take().filter(|_| is_stuck);
    status.certificate = input.certificate.cloned().or(kept);
    let issued = match input.credentials {
        None => Finding::new("CredentialsIssued", true, "Issued", ""),
        Some(problem) => {
            Finding::new("CredentialsIssued", false, problem.reason.as_str(), &*problem.message)
        }
    };
    let invalid = input.facts.and_then(|facts| facts.problems.first());
    let enforced = enforced_condition(input.enforcement);
    if let Enforcement::Enforced { revision } = input.enforcement {
        status.revision.get_or_insert_with(|| revision.clone());
    }
    let ready = match (input.credentials, invalid) {
        (Some(problem), _) | (None, Some(problem)) => {
            Finding::new("Ready", false, problem.reason.as_str(), &*problem.message)
        }
        (None, None) => Finding { type_: "Ready", ..enforced.clone() },
    };
    set_conditions(&mut status.conditions, &[ready, issued, enforced], generation, input.now);
    match user_expiry_condition(user, &status, input.now) {
        Some(late) => set_conditions(&mut status.conditions, &[late], generation, input.now),
        None => status.conditions.retain(|condition| condition.type_ != CERTIFICATE_RENEWED),
    }
    let until = input.facts.and_then(|it| it.overlap_until?.try_into().ok());
    match until.and_then(|second| Timestamp::from_second(second).ok()) {
        Some(until) => {
            let message = format!("the previous password is also valid until {until}");
            let overlap = Finding::new(OVERLAP, true, "Rotating", message);
            set_conditions(&mut status.conditions, &[overlap], generation, input.now);
        }
        None => status.conditions.retain(|condition| condition.type_ != OVERLAP),
    }
    if input.credentials.or(invalid).is_some_and(|problem| problem.reason.needs_edit()) {
        mark_stalled(&mut status.conditions);
    }
    status
}

/// The condition Enforced.
pub(crate) fn enforced_condition(enforcement: &Enforcement) -> Finding {
    match enforcement {
        Enforcement::Enforced { .. } => Finding::new("Enforced", true, ENFORCED, ENFORCED_MESSAGE),
        Enforcement::Pending { reason, message } => {
            Finding::new("Enforced", false, *reason, &**message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::condition::is_true;
    use crate::policy::ProblemReason;

    fn user(generation: i64, status: Option<MqttUserStatus>) -> MqttUser {
        let spec = serde_yaml::from_str("{clusterRef: {name: fleet}}").unwrap();
        let mut user = MqttUser::new("pump-17", spec);
        user.metadata.generation = Some(generation);
        user.status = status;
        user
    }

    fn input<'a>(user: &'a MqttUser, enforcement: &'a Enforcement) -> UserStatusInput<'a> {
        UserStatusInput {
            user,
            before: user.status.as_ref(),
            credentials: None,
            certificate: None,
            facts: None,
            enforcement,
            now: Timestamp::from_second(100).unwrap(),
        }
    }

    fn enforced_by(revision: &str) -> Enforcement {
        Enforcement::Enforced { revision: revision.into() }
    }

    #[test]
    fn the_revision_stays_until_the_generation_changes() {
        let first = build(&input(&user(1, None), &enforced_by("r1")));
        assert!(is_true(&first.conditions, "Ready", Some(1)));
        assert_eq!(first.revision.as_deref(), Some("r1"));

        let same = build(&input(&user(1, Some(first.clone())), &enforced_by("r2")));
        assert_eq!(same, first);

        let next = build(&input(&user(2, Some(first)), &enforced_by("r3")));
        assert_eq!(next.revision.as_deref(), Some("r3"));
        assert!(is_true(&next.conditions, "Ready", Some(2)));
    }

    #[test]
    fn the_revision_of_an_earlier_generation_is_cleared_while_the_new_one_is_pending() {
        let pending = Enforcement::Pending { reason: "Propagating", message: String::new() };
        let first = build(&input(&user(1, None), &enforced_by("r1")));
        let on_its_way = build(&input(&user(2, Some(first)), &pending));
        assert_eq!(on_its_way.revision, None);
        let through = build(&input(&user(2, Some(on_its_way)), &enforced_by("r2")));
        assert_eq!(through.revision.as_deref(), Some("r2"));
    }

    #[test]
    fn a_status_counts_as_changed_exactly_when_rebuilding_it_gives_a_different_one() {
        let problem = Problem { reason: ProblemReason::UsernameTaken, message: "taken".into() };
        let sound = UserFacts { has_record: true, ..UserFacts::default() };
        let broken = UserFacts { problems: vec![problem.clone()], ..sound.clone() };
        let rotating = UserFacts { overlap_until: Some(200), ..sound.clone() };
        let certificate = CertificateReport::default();
        let pending = Enforcement::Pending { reason: "Propagating", message: String::new() };
        let enforced = enforced_by("r1");
        let mut inputs = Vec::new();
        let users = [user(1, None), user(2, None)];
        for user in &users {
            for facts in [&sound, &broken, &rotating] {
                for enforcement in [&enforced, &pending] {
                    for credentials in [None, Some(&problem)] {
                        for certificate in [None, Some(&certificate)] {
                            let facts = Some(facts);
                            let input = input(user, enforcement);
                            inputs.push(UserStatusInput {
                                facts,
                                credentials,
                                certificate,
                                ..input
                            });
                        }
                    }
                }
            }
        }
        let mut unchanged = 0;
        for first in &inputs {
            let before = build(first);
            for next in &inputs {
                let next = UserStatusInput { before: Some(&before), ..next.clone() };
                let built = build(&next);
                let expected = (built != before).then_some(built);
                assert_eq!(changed_status(&next), expected, "{before:#?} {next:#?}");
                unchanged += usize::from(is_still_healthy(&next));
            }
        }
        // Each of two users, with and without a certificate, after itself.
        assert_eq!(unchanged, 4);
    }

    #[test]
    fn a_user_is_not_ready_before_it_is_enforced() {
        let pending = Enforcement::Pending {
            reason: "Propagating",
            message: "fleet-2 does not enforce it yet".into(),
        };
        let status = build(&input(&user(1, None), &pending));
        let ready = status.conditions.iter().find(|c| c.type_ == "Ready").unwrap();
        assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "Propagating"));
        assert_eq!(status.revision, None);
    }

    #[test]
    fn a_problem_takes_precedence_over_the_enforcement_status() {
        let user = user(1, None);
        let problem = Problem {
            reason: ProblemReason::CredentialsMissing,
            message: "the Secret s is not there".into(),
        };
        let enforcement = enforced_by("r1");
        let input = UserStatusInput { credentials: Some(&problem), ..input(&user, &enforcement) };
        let status = build(&input);
        assert!(!is_true(&status.conditions, "Ready", Some(1)));
        assert!(!is_true(&status.conditions, "CredentialsIssued", Some(1)));
        assert_eq!(status.secret_name, None);
    }
}
