//! Writes a cluster's status when it changes, and emits Events for the changes. IO.

use std::time::Duration;

use jiff::Timestamp;
use operator_api::{Condition, MqttCluster, MqttClusterStatus};
use operator_core::capacity::QUEUES_FIT;
use operator_core::certificate_expiry::CERTIFICATES_RENEWED;
use operator_core::cluster::disk_clock_conditions::new_faults;
use operator_core::cluster::routes::ROUTES_ACCEPTED;
use operator_core::cluster::status::{
    append_ready_message, differs_beyond_counters, kubernetes_endpoints,
};
use operator_core::cluster::storage_class::STORAGE_CLASS_CHANGING;
use operator_core::cluster::workload_faults::POD_NOT_CREATED;
use operator_core::cluster::{Problem, ValidatedCluster, failure_status};
use operator_core::condition::{
    Finding, is_stalled, is_true, keep_transition_times, mark_stalled, set_conditions,
};

use super::super::apply::write_status;
use super::super::error::Error;
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::apply::Outcome;
use super::effective_spec::EffectiveSpec;
use super::plan::Plan;

/// How often client counts are written when nothing else changes.
const COUNTERS_EVERY: Duration = Duration::from_secs(60);

/// A cluster's reconcile problems, other than the planners' waits.
pub(super) struct Problems {
    /// The effective spec, and why the latest one was rejected.
    pub(super) effective_spec: EffectiveSpec,
    /// Certificate errors.
    pub(super) certificates: Vec<Error>,
    /// Objects that could not be applied.
    pub(super) applied: Outcome,
    /// A volume or pod problem that blocks readiness.
    pub(super) blocker: Option<Finding>,
    /// The brokers that do not serve the certificate of the latest edit yet.
    pub(super) outdated_certificates: Vec<String>,
    /// A certificate that cert-manager has not issued for the latest edit yet.
    pub(super) pending_certificate: Option<Problem>,
    /// The fields that the installed CRDs lack.
    pub(super) outdated_crds: Option<Problem>,
}

impl Problems {
    /// Whether there are any problems.
    fn has_any(&self) -> bool {
        !self.effective_spec.problems.is_empty()
            || !self.certificates.is_empty()
            || !self.applied.problems.is_empty()
            || self.applied.expansion_problem.is_some()
            || self.blocker.is_some()
            || self.outdated_crds.is_some()
    }

    /// Whether the cluster awaits manual action. A rejected pod's creation triggers a reconcile.
    pub(super) fn awaits_manual_action(&self, is_settled: bool) -> bool {
        let lacks_pod = self.blocker.as_ref().is_some_and(|found| found.reason == POD_NOT_CREATED);
        lacks_pod || is_settled && self.has_any()
    }

    /// Whether an API server request failed and must be retried.
    pub(super) fn has_api_error(&self) -> bool {
        self.applied.expansion_problem.is_some()
            || self.certificates.iter().chain(&self.applied.problems).any(Error::is_retryable)
    }

    /// Builds the status from the observed state and these problems.
    pub(super) fn status(
        &self,
        plan: &Plan,
        cluster: &MqttCluster,
        before: &MqttClusterStatus,
        now: Timestamp,
    ) -> MqttClusterStatus {
        let certificates = messages(&self.certificates, None);
        let mut after = plan.status(&self.effective_spec.cluster, before, &certificates, now);
        let generation = cluster.metadata.generation;
        // A failed rollout stays stalled, whichever reason `Ready` reports.
        let needs_person = is_stalled(&after.conditions)
            || self.certificates.iter().any(Error::is_lost_ca)
            || self.blocker.as_ref().is_some_and(|found| found.reason != POD_NOT_CREATED);
        if let Some(larger) = &plan.larger_volumes {
            append_ready_message(&mut after, larger);
        }
        // Any other reason is more urgent.
        let is_ready = is_true(&after.conditions, "Ready", self.effective_spec.cluster.generation);
        let awaited = self.outdated_crds.as_ref().or(self.pending_certificate.as_ref());
        if let Some(problem) = awaited.filter(|_| is_ready) {
            failure_status::report_invalid_spec(
                &mut after,
                std::slice::from_ref(problem),
                generation,
                now,
            );
        }
        if let Some(next) = plan.replacement.as_ref().filter(|_| is_ready) {
            let (reason, message) = (STORAGE_CLASS_CHANGING, next.message());
            failure_status::report_not_ready(&mut after, reason, &message, generation, now);
        }
        failure_status::await_certificate(&mut after, &self.outdated_certificates, generation, now);
        if let Some(first) = self.applied.problems.first() {
            let message = messages(&self.applied.problems, None).join("; ");
            failure_status::report_not_ready(&mut after, first.as_str(), &message, generation, now);
        }
        // Problems that the user can fix immediately come first.
        if let Some(message) = &self.applied.expansion_problem {
            failure_status::report_not_ready(
                &mut after,
                "VolumeNotGrown",
                message,
                generation,
                now,
            );
        }
        set_conditions(&mut after.conditions, self.blocker.as_slice(), generation, now);
        if let Some(obstacles) = &plan.blocking_volumes {
            failure_status::report_not_ready(
                &mut after,
                obstacles.reason(),
                &obstacles.message,
                generation,
                now,
            );
        }
        if !self.effective_spec.problems.is_empty() {
            failure_status::report_invalid_spec(
                &mut after,
                &self.effective_spec.problems,
                generation,
                now,
            );
        }
        if needs_person {
            mark_stalled(&mut after.conditions);
        }
        keep_transition_times(&mut after.conditions, &before.conditions);
        after
    }
}

/// These brokers, unless the latest edit and addresses have been Ready. A routine renewal does not
/// affect `Ready`.
pub(super) fn brokers_blocking_ready(
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    brokers: Vec<String>,
) -> Vec<String> {
    let is_ready = |it: &MqttClusterStatus| {
        is_true(&it.conditions, "Ready", object.metadata.generation)
            && it.endpoints == kubernetes_endpoints(cluster)
    };
    if object.status.as_ref().is_some_and(is_ready) { Vec::new() } else { brokers }
}

/// Formats the errors; uses `last` only if there are no others.
pub(super) fn messages(problems: &[Error], last: Option<&Error>) -> Vec<String> {
    let last = last.filter(|_| problems.is_empty());
    problems.iter().chain(last).map(Error::causes).collect()
}

/// Reports a failed reconcile and its cause.
pub(super) async fn report_failure(scope: &Scope, cluster: &MqttCluster, error: &Error) {
    let before = cluster.status.clone().unwrap_or_default();
    let mut after = before.clone();
    let generation = cluster.metadata.generation;
    failure_status::report_not_ready(
        &mut after,
        error.as_str(),
        &error.causes(),
        generation,
        scope.now(),
    );
    if let Err(error) = write(scope, cluster, &before, &after).await {
        tracing::debug!(
            error = error.causes(),
            "cannot record the reconcile failure in the status"
        );
    }
}

/// Writes the status when it differs.
pub(super) async fn write(
    scope: &Scope,
    cluster: &MqttCluster,
    before: &MqttClusterStatus,
    after: &MqttClusterStatus,
) -> Result<(), Error> {
    write_with_transient(scope, cluster, before, after, &[]).await
}

/// Like [`write`], but the `passing` condition types cause no Warning Events.
pub(super) async fn write_with_transient(
    scope: &Scope,
    cluster: &MqttCluster,
    before: &MqttClusterStatus,
    after: &MqttClusterStatus,
    passing: &[String],
) -> Result<(), Error> {
    if before == after {
        return Ok(());
    }
    let Some(key) = ClusterKey::of(cluster) else { return Ok(()) };
    let differs = differs_beyond_counters(before, after);
    if !differs && !scope.should_write_counters(&key, COUNTERS_EVERY) {
        return Ok(());
    }
    write_status(scope, cluster, after).await?;
    for condition in &after.conditions {
        let was = before.conditions.iter().find(|before| before.type_ == condition.type_);
        let faults = new_faults(&before.conditions, condition);
        for fault in &faults {
            events::cluster_warning(scope, cluster, &condition.reason, fault).await;
        }
        let is_news = match was {
            _ if !faults.is_empty() => false,
            // It repeats `Ready`.
            _ if condition.type_ == operator_core::condition::STALLED => false,
            // Each of its certificates has an Event of its own.
            _ if condition.type_ == CERTIFICATES_RENEWED && condition.status == "False" => false,
            Some(was) => {
                // For certificates, the message identifies the Secret.
                let is_another = condition.type_ == "CertificatesValid"
                    && condition.status == "False"
                    && was.message != condition.message;
                was.status != condition.status || was.reason != condition.reason || is_another
            }
            None if condition.type_ == ROUTES_ACCEPTED => condition.reason != "RoutePending",
            None if condition.type_ == QUEUES_FIT => condition.status == "False",
            // For a new cluster, only `Ready` warrants an Event.
            None => condition.type_ == "Ready",
        };
        if is_news {
            emit(scope, cluster, condition, passing.contains(&condition.type_)).await;
        }
    }
    Ok(())
}

async fn emit(scope: &Scope, cluster: &MqttCluster, condition: &Condition, is_passing: bool) {
    let is_good = match condition.type_.as_str() {
        "Upgrading" | "Paused" => {
            !matches!(&*condition.reason, "BrokerNotReady" | "ClientsRefused")
        }
        "Reverted" => condition.reason == "NotReverted",
        _ => condition.status == "True" || is_passing,
    };
    let note = format!("{} is {}: {}", condition.type_, condition.status, condition.message);
    if is_good {
        events::publish_normal(scope, cluster, None, &condition.reason, &note).await;
    } else {
        events::publish_warning(scope, cluster, None, &condition.reason, &note).await;
    }
}
