//! Restores an archive into a new local cluster. IO.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use operator_api::cluster::BackupSource;
use operator_api::{AccessObject as _, MqttClusterStatus};
use operator_core::backup::restore::{self, Step};
use operator_core::backup::{Failure, IdentityImport};
use operator_core::cluster::ValidatedCluster;

use super::super::backup_request_files::import_path;
use super::super::state_directory::write_private;
use super::backups::Work;
use super::{ClusterTask, now};
use crate::backup::archive::{from_gzipped_json, gzip};
use crate::backup::keys::PrivateKeys;
use crate::backup::tasks;

/// Delay before retrying a step. An edit triggers an immediate retry.
const RETRY: Duration = Duration::from_secs(15);

/// The state of a cluster's restore.
#[derive(Default)]
pub(super) struct RestoreState {
    /// The handover, or its receipt.
    pub(super) identity_import: Option<Arc<IdentityImport>>,
    /// The file's content that `handover` was read from.
    packed: Vec<u8>,
    work: Option<Work<()>>,
    /// When the last step finished.
    ended_at: Option<Instant>,
    /// The time of the manifests that the last step worked with.
    manifests: Option<Instant>,
    report: Option<Failure>,
}

impl ClusterTask {
    /// Advances a restore. Returns true if the reconcile must wait for the archive's CA.
    pub(super) fn waits_for_archive(&mut self, cluster: &ValidatedCluster) -> bool {
        let mut status = self.statuses.cluster.clone().unwrap_or_default();
        status.founded = self.is_bootstrapped();
        // After a new handover, the reconcile first issues certificates from the restored CA.
        let is_issued = !self.reload_import() && self.certificates.leaves.is_some();
        let (object, handover) =
            (Arc::clone(&self.desired.cluster), self.bootstrap.identity_import.clone());
        let step =
            restore::next_step(&object.spec.founded_from, &status, handover.as_deref(), false);
        let is_blocking = matches!(step, Step::Fetch(_) | Step::Refuse(_));
        match step {
            Step::Fetch(source) => self.advance_restore(cluster, source, None),
            Step::Restore(source, archive) if is_issued => {
                self.advance_restore(cluster, source, Some(archive))
            }
            Step::Refuse(failure) => self.report_restore(failure),
            Step::Discard => drop(std::fs::remove_file(self.import_path())),
            Step::Restore(..) | Step::Nothing => self.bootstrap.report = None,
        }
        if is_blocking {
            self.add_restore_status(&mut status);
            self.write_cluster_status(&status);
            self.statuses.cluster = Some(status);
            self.reconcile_backups(cluster);
        }
        is_blocking
    }

    /// Reports the restore in the `Ready` condition.
    pub(super) fn add_restore_status(&self, status: &mut MqttClusterStatus) {
        restore::report_in_status(
            status,
            self.bootstrap.report.as_ref(),
            &self.desired.cluster,
            now(),
        );
    }

    /// Once the manifests are enforced, removes restored users from the handover.
    pub(super) fn finish_restore(&self, is_enforced: bool) {
        let is_bootstrapped = self.is_bootstrapped();
        let credentials = &self.access_control.credentials;
        let open = credentials.identity_import.as_ref().filter(|_| is_bootstrapped && is_enforced);
        let Some((open, cluster)) = open.zip(self.cluster.as_ref()) else { return };
        let claimed = self.desired.users.iter().map(|user| &**user).filter(|user| {
            credentials.get(&user.key()).is_some_and(|known| known.problem.is_none())
        });
        let Some(settled) = open.after_enforcement(cluster, claimed, now()) else { return };
        match write_private(&self.import_path(), &gzip(&settled)) {
            Ok(()) => self.print(&settled.summary()),
            Err(error) => tracing::error!(%error, "cannot record the completion of the restore"),
        }
    }

    fn import_path(&self) -> PathBuf {
        import_path(&self.platform.state, &self.scoped_name)
    }

    /// Reloads the handover. Returns whether it has changed.
    fn reload_import(&mut self) -> bool {
        let packed = std::fs::read(self.import_path()).unwrap_or_default();
        if packed == self.bootstrap.packed {
            return false;
        }
        let identity_import: Option<Arc<IdentityImport>> = from_gzipped_json(&packed).map(Arc::new);
        let open =
            identity_import.clone().filter(|identity_import| identity_import.is_unfinished());
        self.access_control.credentials.set_import(open);
        self.certificates_at = None;
        self.bootstrap = RestoreState { identity_import, packed, ..RestoreState::default() };
        true
    }

    fn advance_restore(
        &mut self,
        cluster: &ValidatedCluster,
        source: &BackupSource,
        archive: Option<&str>,
    ) {
        let manifests = Some(self.desired.detected_at);
        let is_edited = self.bootstrap.manifests != manifests;
        let outcome = if let Some(work) = &mut self.bootstrap.work {
            work.take_result()
        } else if is_edited || self.bootstrap.ended_at.is_none_or(|at| at.elapsed() >= RETRY) {
            self.bootstrap.manifests = manifests;
            if is_edited {
                self.report_restore(restore::in_progress_status(source));
            }
            let started = self.start_restore_step(cluster, source, archive);
            started.map(|work| self.bootstrap.work = Some(work)).err().map(Err)
        } else {
            None
        };
        let Some(outcome) = outcome else { return };
        (self.bootstrap.work, self.bootstrap.ended_at) = (None, Some(Instant::now()));
        if let Err(failure) = outcome {
            self.report_restore(failure);
        }
    }

    /// Starts restoring `archive`, or fetching one if none is given.
    fn start_restore_step(
        &self,
        cluster: &ValidatedCluster,
        source: &BackupSource,
        archive: Option<&str>,
    ) -> Result<Work<()>, Failure> {
        let backup = self.desired.backups.iter().find(|backup| backup.name_any() == source.name);
        let backup = backup.ok_or_else(|| restore::backup_missing(source))?;
        let store = self.open_destination(backup)?;
        let keys =
            PrivateKeys::from_spec(backup.spec.encryption.as_ref(), |name| self.given_secret(name));
        let Some(archive) = archive.map(str::to_owned) else {
            let (series, source) = (restore::series(source, backup), source.clone());
            let path = self.import_path();
            return Ok(Work::start(async move {
                let handover = tasks::fetch_identities(&store, &keys, &series, &source).await?;
                Ok(write_private(&path, &gzip(&handover))?)
            }));
        };
        let broker = self.brokers.endpoint(&cluster.names.broker(0)).cloned();
        let (admin, broker) =
            self.admin.clone().zip(broker).ok_or_else(|| restore::in_progress_status(source))?;
        Ok(Work::start(async move {
            tasks::restore(&store, &keys, &archive, &admin, &broker, Arc::new(drop)).await.map(drop)
        }))
    }

    fn report_restore(&mut self, report: Failure) {
        if self.bootstrap.report.as_ref() != Some(&report) {
            self.print(&report.message);
            self.bootstrap.report = Some(report);
        }
    }
}
