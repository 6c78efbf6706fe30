//! The steps that bootstrap a cluster from `foundedFrom.backup`. Pure.
//!
//! The identities are restored first, because the brokers' certificates depend on the CA. The
//! replicated state follows once the empty brokers are reachable.

use jiff::Timestamp;
use operator_api::cluster::{BackupSource, FoundedFrom};
use operator_api::{MqttBackup, MqttCluster, MqttClusterStatus};

use super::{Failure, IdentityImport, Reason, Series};
use crate::cluster::failure_status::report_not_ready;
use crate::membership::WaitReason;

/// The next step of a restore.
#[derive(Clone, Debug, PartialEq)]
pub enum Step<'a> {
    /// Nothing to do.
    Nothing,
    /// The restore was cancelled: delete the imported identities.
    Discard,
    /// Verify an archive and import its identities. The cluster waits meanwhile.
    Fetch(&'a BackupSource),
    /// Send the state of this archive to the first broker.
    Restore(&'a BackupSource, &'a str),
    /// `foundedFrom` can't be read.
    Refuse(Failure),
}

/// Whether the brokers are empty and wait for a backup.
#[must_use]
pub fn is_awaiting_backup(status: &MqttClusterStatus) -> bool {
    let awaited = WaitReason::BackupAwaited.as_str();
    !status.founded && status.conditions.iter().any(|condition| condition.reason == awaited)
}

/// The next step. Where the cluster `has_volumes`, its brokers must first prove to be empty:
/// retained data and its CA are never replaced.
#[must_use]
pub fn next_step<'a>(
    from: &'a FoundedFrom,
    status: &MqttClusterStatus,
    handover: Option<&'a IdentityImport>,
    has_volumes: bool,
) -> Step<'a> {
    let source = match from {
        _ if status.founded => return Step::Nothing,
        FoundedFrom::New if handover.is_some() => return Step::Discard,
        FoundedFrom::New | FoundedFrom::Backup => return Step::Nothing,
        FoundedFrom::Archive(source) => source,
        FoundedFrom::Unknown(value) => {
            return Step::Refuse(Reason::InvalidSource.with_message(format!(
                "spec.foundedFrom is {value}: use New, Backup, or backup: {{name: nightly}}"
            )));
        }
    };
    match handover.filter(|handover| handover.source.as_ref() == Some(source)) {
        Some(handover) if is_awaiting_backup(status) => Step::Restore(source, &handover.archive),
        None if !has_volumes || is_awaiting_backup(status) => Step::Fetch(source),
        _ => Step::Nothing,
    }
}

/// The archives that `source` chooses from.
#[must_use]
pub fn series(source: &BackupSource, backup: &MqttBackup) -> Series {
    let own = Series::of(backup);
    Series { cluster: source.cluster.clone().unwrap_or(own.cluster), ..own }
}

/// The failure for a `source` whose MqttBackup does not exist.
#[must_use]
pub fn backup_missing(source: &BackupSource) -> Failure {
    Reason::InvalidSource.with_message(format!(
        "foundedFrom.backup refers to MqttBackup {}, which does not exist in this namespace: \
         create it with the destination that contains the archives",
        source.name
    ))
}

/// The status of a restore in progress.
#[must_use]
pub fn in_progress_status(source: &BackupSource) -> Failure {
    Reason::Restoring
        .with_message(format!("an archive of MqttBackup {} is being restored", source.name))
}

/// Reports a restore in the cluster's `Ready` condition.
pub fn report_in_status(
    status: &mut MqttClusterStatus,
    report: Option<&Failure>,
    cluster: &MqttCluster,
    now: Timestamp,
) {
    if let Some(ready) = report.filter(|_| !status.founded).map(Failure::ready_condition) {
        report_not_ready(status, &ready.reason, &ready.message, cluster.metadata.generation, now);
    }
}
