//! The status and scheduling of an MqttBackup. Pure.
//!
//! A platform stores the result of [`advance`], runs the attempt that [`running`] returns, and
//! reports the outcome with [`finish_attempt`].

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::backup::{ArchiveReport, Attempt, RUN_ANNOTATION};
use operator_api::{MqttBackup, MqttBackupStatus, MqttClusterStatus};

use super::{Failure, IdentityImport, Reason};
use crate::condition::{Finding, mark_stalled, set_conditions, whole_seconds};
use crate::cron_schedule::Schedule;
use crate::policy::Problem;

/// The initial backoff. It doubles with each further failure.
const RETRY_FIRST: Duration = Duration::from_secs(15);
const RETRY_MAX: Duration = Duration::from_hours(1);
/// The `Ready` reason while a backup runs and there is no earlier result.
const RUNNING: &str = "Running";

/// The tolerated difference between the clocks of successive operator pods.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);

/// Why the cluster of `backup` can't be backed up now. `cluster` is `None` if it does not exist.
#[must_use]
pub fn find_blocker(
    backup: &MqttBackup,
    cluster: Option<&MqttClusterStatus>,
    handover: Option<&IdentityImport>,
) -> Option<Failure> {
    let name = &backup.spec.cluster_ref.name;
    let Some(cluster) = cluster else {
        let namespace = backup.metadata.namespace.as_deref().unwrap_or_default();
        return Some(
            Reason::UnknownCluster.with_message(Problem::unknown_cluster(namespace, name).message),
        );
    };
    let serves = cluster.conditions.iter().any(|c| c.type_ == "Available" && c.status == "True");
    let until = match handover {
        Some(handover) if handover.restored_at.is_none() => "is restored",
        _ if !cluster.founded || !serves => "serves",
        _ => return None,
    };
    let message = format!("the backup waits until MqttCluster {name} {until}: see its conditions");
    Some(Reason::ClusterNotReady.with_message(message))
}

/// The operator has not loaded the keys of the cluster's CA, so an archive would be incomplete.
#[must_use]
pub fn missing_ca_failure() -> Failure {
    Reason::ClusterNotReady.with_message("the cluster's CA is not loaded: see its Ready condition")
}

/// Checks that an archive would hold the enrolment CA. One without it would displace those that do.
///
/// # Errors
/// The cluster has one, and its `secret` is gone or empty.
pub fn check_enrolment_ca(
    cluster: &crate::cluster::ValidatedCluster,
    secret: Option<&crate::user::SecretData>,
) -> Result<(), Failure> {
    let is_there = secret.is_some_and(|secret| secret.contains_key("tls.key"));
    if is_there || cluster.managed_enrolment_ca().is_none() {
        Ok(())
    } else {
        Err(missing_ca_failure())
    }
}

/// The attempt in progress, if any.
#[must_use]
pub fn running(status: &MqttBackupStatus) -> Option<&Attempt> {
    status.attempt.as_ref().filter(|attempt| attempt.ended_at.is_none())
}

/// Whether the schedule is active and its latest backup failed or cannot start.
#[must_use]
pub fn is_failing(backup: &MqttBackup) -> bool {
    let mut conditions = backup.status.iter().flat_map(|status| &status.conditions);
    backup.spec.schedule.is_some()
        && !backup.spec.suspended
        && conditions.any(|c| c.type_ == "Ready" && c.status == "False" && c.reason != RUNNING)
}

/// Brings the status up to `now`, and starts an attempt if one is due.
pub fn advance(
    status: &mut MqttBackupStatus,
    backup: &MqttBackup,
    obstacle: Option<&Failure>,
    now: Timestamp,
) {
    let now = whole_seconds(now);
    status.observed_generation = backup.metadata.generation;
    if let Some(attempt) = running(status) {
        if Some(attempt.generation) == backup.metadata.generation
            && Failure::unreadable(backup).is_none()
        {
            return;
        }
        // The edit may fix a hung attempt.
        record_outcome(
            status,
            Err(Reason::JobFailed.with_message("an edit interrupted the backup")),
            now,
        );
    }
    status.next = None;
    let due = match schedule(backup) {
        Ok(schedule) => next_attempt_time(status, backup, schedule.as_ref()),
        Err(failure) => return record_failure(status, &failure, now),
    };
    // An attempt that a fast clock dated would postpone all backups until that date.
    let ended = status.attempt.as_ref().and_then(|attempt| attempt.ended_at.as_ref());
    let is_misdated = ended.is_some_and(|at| at.0.duration_since(now) > CLOCK_SKEW_MAX);
    let due = due.map(|due| if is_misdated { now } else { due });
    let is_due = due.is_some_and(|due| due <= now);
    status.next = due.filter(|_| !is_due).map(Time);
    match obstacle {
        _ if backup.spec.suspended && due.is_none() && !has_failed(status, backup) => {
            set_ready(
                status,
                Finding::new("Ready", true, "Suspended", "spec.suspended is set"),
                now,
            );
        }
        Some(obstacle)
            if is_due || (due.is_some() && obstacle.reason == Reason::UnknownCluster) =>
        {
            set_ready(status, obstacle.ready_condition(), now);
        }
        None if is_due => start_attempt(status, backup, now),
        _ => set_success_condition(status, backup, now),
    }
}

/// Records the outcome of the running attempt.
pub fn finish_attempt(
    status: &mut MqttBackupStatus,
    backup: &MqttBackup,
    outcome: Result<ArchiveReport, Failure>,
    now: Timestamp,
) {
    record_outcome(status, outcome, now);
    set_success_condition(status, backup, now);
    status.next =
        next_attempt_time(status, backup, schedule(backup).ok().flatten().as_ref()).map(Time);
}

/// Sets the `Ready` condition.
pub fn set_ready(status: &mut MqttBackupStatus, ready: Finding, now: Timestamp) {
    set_conditions(&mut status.conditions, &[ready], status.observed_generation, now);
}

fn record_failure(status: &mut MqttBackupStatus, failure: &Failure, now: Timestamp) {
    set_ready(status, failure.ready_condition(), now);
    mark_stalled(&mut status.conditions);
}

fn schedule(backup: &MqttBackup) -> Result<Option<Schedule>, Failure> {
    // With a default in place of `keep` or `encryption`, a run would delete or expose archives.
    if let Some(failure) = Failure::unreadable(backup) {
        return Err(failure);
    }
    let parse = |text| Schedule::parse(text, backup.spec.time_zone.as_deref());
    let parsed = backup.spec.schedule.as_deref().map(parse).transpose();
    parsed.map_err(|error| Reason::InvalidSchedule.with_message(error.to_string()))
}

/// The destination and the public keys. A change of either makes a backup due.
fn target(backup: &MqttBackup) -> String {
    let destination = &backup.spec.destination;
    let Some(encryption) = &backup.spec.encryption else { return destination.to_string() };
    // A key ends with its checksum.
    let end =
        |key: &String| format!("…{}", key.get(key.len().saturating_sub(8)..).unwrap_or_default());
    let keys: Vec<_> = encryption.recipients.iter().map(end).collect();
    format!("{destination} (encrypted for {})", keys.join(", "))
}

fn run_request(backup: &MqttBackup) -> Option<&String> {
    backup.metadata.annotations.as_ref()?.get(RUN_ANNOTATION)
}

/// Whether the newest attempt failed with the current spec.
fn has_failed(status: &MqttBackupStatus, backup: &MqttBackup) -> bool {
    let attempt = status.attempt.as_ref();
    attempt.is_some_and(|a| a.failures > 0 && Some(a.generation) == backup.metadata.generation)
}

/// The time of the next attempt. Missed runs are coalesced into one.
fn next_attempt_time(
    status: &MqttBackupStatus,
    backup: &MqttBackup,
    schedule: Option<&Schedule>,
) -> Option<Timestamp> {
    let served = status.attempt.as_ref().and_then(|attempt| attempt.request.as_ref());
    let is_requested = run_request(backup).is_some_and(|request| Some(request) != served);
    if backup.spec.suspended && !is_requested {
        return None;
    }
    let Some(attempt) = &status.attempt else { return Some(Timestamp::UNIX_EPOCH) };
    let is_edited = attempt.destination != target(backup)
        || (attempt.failures > 0 && !has_failed(status, backup));
    if is_requested || is_edited {
        // An attempt is identified by its start time in seconds.
        return attempt.started_at.0.checked_add(SignedDuration::from_secs(1)).ok();
    }
    let ended = attempt.ended_at.as_ref()?.0;
    let pause = |earlier| broker_backoff::delay(RETRY_FIRST, RETRY_MAX, earlier);
    let retry = attempt.failures.checked_sub(1).and_then(|n| ended.checked_add(pause(n)).ok());
    let scheduled = schedule.and_then(|schedule| schedule.next_after(attempt.started_at.0));
    retry.into_iter().chain(scheduled).min()
}

fn start_attempt(status: &mut MqttBackupStatus, backup: &MqttBackup, now: Timestamp) {
    let destination = target(backup);
    // A routine run keeps the previous run's `Ready` condition.
    if !has_failed(status, backup) {
        let message = format!("a backup to {destination} is running");
        let running = Finding::new("Ready", false, RUNNING, message);
        let ready = success_condition(status, backup).unwrap_or(running);
        set_ready(status, ready, now);
    }
    status.attempt = Some(Attempt {
        started_at: Time(now),
        ended_at: None,
        generation: backup.metadata.generation.unwrap_or_default(),
        destination,
        request: run_request(backup).cloned(),
        failures: status.attempt.as_ref().map_or(0, |attempt| attempt.failures),
    });
}

fn record_outcome(
    status: &mut MqttBackupStatus,
    outcome: Result<ArchiveReport, Failure>,
    now: Timestamp,
) {
    let Some(attempt) = &mut status.attempt else { return };
    attempt.ended_at = Some(Time(whole_seconds(now)));
    attempt.failures = if outcome.is_ok() { 0 } else { attempt.failures.saturating_add(1) };
    match outcome {
        Ok(archive) => status.last = Some(archive),
        Err(failure) => record_failure(status, &failure, now),
    }
}

/// The condition if the newest attempt succeeded, and at the current destination.
fn success_condition(status: &MqttBackupStatus, backup: &MqttBackup) -> Option<Finding> {
    let (attempt, last) = (status.attempt.as_ref()?, status.last.as_ref()?);
    let message = format!("{} was written to {} and read back", last.name, attempt.destination);
    (attempt.failures == 0 && attempt.destination == target(backup))
        .then(|| Finding::new("Ready", true, "BackedUp", message))
}

fn set_success_condition(status: &mut MqttBackupStatus, backup: &MqttBackup, now: Timestamp) {
    if let Some(ready) = success_condition(status, backup) {
        set_ready(status, ready, now);
    }
}
