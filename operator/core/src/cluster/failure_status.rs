//! The status of a cluster whose spec cannot be applied. The active configuration is kept, and
//! `Ready` reports what to change. Pure.

use jiff::Timestamp;
use operator_api::{MqttCluster, MqttClusterStatus};

use super::Problem;
use crate::condition::{Finding, is_true, mark_stalled, set_conditions};

/// The status for an invalid spec. The previous broker state is preserved.
#[must_use]
pub fn invalid(cluster: &MqttCluster, problems: &[Problem], now: Timestamp) -> MqttClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    report_invalid_spec(&mut status, problems, cluster.metadata.generation, now);
    status
}

/// The status of a cluster that the operator does not manage, and so sends no users or ACLs.
#[must_use]
pub fn unmanaged(cluster: &MqttCluster, problem: Problem, now: Timestamp) -> MqttClusterStatus {
    let policy = Finding::new("PolicyInSync", false, problem.reason.as_str(), &problem.message);
    let mut status = invalid(cluster, &[problem], now);
    set_conditions(&mut status.conditions, &[policy], cluster.metadata.generation, now);
    status
}

/// Reports why this generation of the spec cannot be applied.
pub fn report_invalid_spec(
    status: &mut MqttClusterStatus,
    problems: &[Problem],
    generation: Option<i64>,
    now: Timestamp,
) {
    let reason = problems.first().map_or("Invalid", |problem| problem.reason.as_str());
    let messages: Vec<&str> = problems.iter().map(|problem| problem.message.as_str()).collect();
    report_not_ready(status, reason, &messages.join("; "), generation, now);
    if problems.iter().any(|problem| problem.reason.needs_edit()) {
        mark_stalled(&mut status.conditions);
    }
}

/// Reports that the cluster does not match this generation, with a reason and a message.
pub fn report_not_ready(
    status: &mut MqttClusterStatus,
    reason: &str,
    message: &str,
    generation: Option<i64>,
    now: Timestamp,
) {
    let finding = Finding::new("Ready", false, reason, message);
    set_conditions(&mut status.conditions, &[finding], generation, now);
    status.observed_generation = generation;
}

/// Withholds `Ready` until these brokers serve the new certificate. Any other reason is more urgent.
pub fn await_certificate(
    status: &mut MqttClusterStatus,
    brokers: &[String],
    generation: Option<i64>,
    now: Timestamp,
) {
    if !brokers.is_empty() && is_true(&status.conditions, "Ready", generation) {
        let message =
            format!("the new server certificate is not served yet by {}", brokers.join(", "));
        report_not_ready(status, "Propagating", &message, generation, now);
    }
}

/// Reports that certificates cannot be used or issued, which blocks all broker operations.
pub fn report_certificate_errors(
    status: &mut MqttClusterStatus,
    problems: &[String],
    generation: Option<i64>,
    now: Timestamp,
) {
    let finding = certificates_invalid(problems);
    let ready = Finding { type_: "Ready", ..finding.clone() };
    set_conditions(&mut status.conditions, &[ready, finding], generation, now);
    status.observed_generation = generation;
}

/// The condition for certificate problems.
pub(super) fn certificates_invalid(problems: &[String]) -> Finding {
    let message = match problems {
        [] => "the certificates can't be used".to_owned(),
        [only] => only.clone(),
        [first, more @ ..] => format!("{first} (and {} more)", more.len()),
    };
    Finding::new("CertificatesValid", false, "CertificateProblem", message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ProblemReason;
    use crate::cluster::fixture::cluster;

    #[test]
    fn a_rejected_spec_preserves_the_last_broker_status() {
        let mut edited = cluster("{version: 0.2.0}");
        edited.metadata.generation = Some(4);
        let mut status = MqttClusterStatus { founded: true, ..MqttClusterStatus::default() };
        let available = Finding::new("Available", true, "BrokersServe", "3 brokers");
        set_conditions(&mut status.conditions, &[available], Some(3), Timestamp::UNIX_EPOCH);
        edited.status = Some(status);
        let problems = [
            Problem::new(ProblemReason::SecretMissing, "create it"),
            Problem::new(ProblemReason::InvalidValue, "write it as in 10s"),
        ];
        let refused = invalid(&edited, &problems, Timestamp::UNIX_EPOCH);
        assert!(refused.founded);
        assert_eq!(refused.observed_generation, Some(4));
        assert_eq!(refused.conditions[0].observed_generation, Some(3));
        assert_eq!(refused.conditions[1].reason, "SecretMissing");
        assert_eq!(refused.conditions[1].message, "create it; write it as in 10s");
        assert!(crate::condition::is_stalled(&refused.conditions));
        let waiting = invalid(&edited, &problems[..1], Timestamp::UNIX_EPOCH);
        assert!(!crate::condition::is_stalled(&waiting.conditions), "the Secret may still come");
    }

    #[test]
    fn unusable_certificates_are_reported_in_two_conditions_with_a_count() {
        let mut status = MqttClusterStatus::default();
        let problems = ["a".to_owned(), "b".to_owned(), "c".to_owned()];
        report_certificate_errors(&mut status, &problems, Some(1), Timestamp::UNIX_EPOCH);
        let said: Vec<_> =
            status.conditions.iter().map(|c| (&*c.type_, &*c.status, &*c.message)).collect();
        let message = "a (and 2 more)";
        assert_eq!(said, [("Ready", "False", message), ("CertificatesValid", "False", message)]);
    }
}
