//! Restores an archive into a new local cluster. IO.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use operator_api::MqttClusterStatus;
use operator_api::cluster::BackupSource;
use operator_api::latest::AccessObject as _;
use operator_core::backup::restore::{self, Step};
use operator_core::backup::{Failure, IdentityImport};
use operator_core::cluster::ValidatedCluster;

use super::super::backup_request_files::handover_path;
use super::super::state_directory::write_private;
use super::backups::Work;
use super::{ClusterTask, now};
use crate::backup::archive::{pack, unpack};
use crate::backup::keys::PrivateKeys;
use crate::backup::tasks;

/// Delay before retrying a step. An edit triggers an immediate retry.
const RETRY: Duration = Duration::from_secs(15);

/// The state of a cluster's restore.
#[derive(Default)]
pub(super) struct RestoreState {
    /// The handover, or its receipt.
    pub(super) handover: Option<Arc<IdentityImport>>,
    /// The file's content that `handover` was read from.
    packed: Vec<u8>,
    work: Option<Work<()>>,
    /// When the last step finished.
    ended: Option<Instant>,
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
        let is_issued = !self.read_handover() && self.certificates.leaves.is_some();
        let (object, handover) =
            (Arc::clone(&self.desired.cluster), self.bootstrap.handover.clone());
        let step =
            restore::next_step(&object.spec.founded_from, &status, handover.as_deref(), false);
        let is_blocking = matches!(step, Step::Fetch(_) | Step::Refuse(_));
        match step {
            Step::Fetch(source) => self.work(cluster, source, None),
            Step::Restore(source, archive) if is_issued => {
                self.work(cluster, source, Some(archive))
            }
            Step::Refuse(failure) => self.tell_restore(failure),
            Step::Discard => drop(std::fs::remove_file(self.handover_path())),
            Step::Restore(..) | Step::Nothing => self.bootstrap.report = None,
        }
        if is_blocking {
            self.explain_restore(&mut status);
            self.put_cluster(&status);
            self.statuses.cluster = Some(status);
            self.back_up(cluster);
        }
        is_blocking
    }

    /// Reports the restore in the `Ready` condition.
    pub(super) fn explain_restore(&self, status: &mut MqttClusterStatus) {
        restore::explain(status, self.bootstrap.report.as_ref(), &self.desired.cluster, now());
    }

    /// Once the manifests are enforced, removes restored users from the handover.
    pub(super) fn close_restore(&self, is_enforced: bool) {
        let is_bootstrapped = self.is_bootstrapped();
        let credentials = &self.permissions.credentials;
        let open = credentials.handover.as_ref().filter(|_| is_bootstrapped && is_enforced);
        let Some((open, cluster)) = open.zip(self.cluster.as_ref()) else { return };
        let claimed = self.desired.users.iter().map(|user| &**user).filter(|user| {
            credentials.get(&user.key()).is_some_and(|known| known.problem.is_none())
        });
        let Some(settled) = open.settled(cluster, claimed, now()) else { return };
        match write_private(&self.handover_path(), &pack(&settled)) {
            Ok(()) => self.say(&settled.summary()),
            Err(error) => tracing::error!(%error, "cannot record the completion of the restore"),
        }
    }

    fn handover_path(&self) -> PathBuf {
        handover_path(&self.platform.state, &self.scoped_name)
    }

    /// Reloads the handover. Returns whether it has changed.
    fn read_handover(&mut self) -> bool {
        let packed = std::fs::read(self.handover_path()).unwrap_or_default();
        if packed == self.bootstrap.packed {
            return false;
        }
        let handover: Option<Arc<IdentityImport>> = unpack(&packed).map(Arc::new);
        let open = handover.clone().filter(|handover| handover.is_open());
        self.permissions.credentials.restore(open);
        self.certificates_at = None;
        self.bootstrap = RestoreState { handover, packed, ..RestoreState::default() };
        true
    }

    fn work(&mut self, cluster: &ValidatedCluster, source: &BackupSource, archive: Option<&str>) {
        let manifests = Some(self.desired.noticed);
        let is_edited = self.bootstrap.manifests != manifests;
        let outcome = if let Some(work) = &mut self.bootstrap.work {
            work.ended()
        } else if is_edited || self.bootstrap.ended.is_none_or(|at| at.elapsed() >= RETRY) {
            self.bootstrap.manifests = manifests;
            if is_edited {
                self.tell_restore(restore::under_way(source));
            }
            let started = self.start_step(cluster, source, archive);
            started.map(|work| self.bootstrap.work = Some(work)).err().map(Err)
        } else {
            None
        };
        let Some(outcome) = outcome else { return };
        (self.bootstrap.work, self.bootstrap.ended) = (None, Some(Instant::now()));
        if let Err(failure) = outcome {
            self.tell_restore(failure);
        }
    }

    /// Starts restoring `archive`, or fetching one if none is given.
    fn start_step(
        &self,
        cluster: &ValidatedCluster,
        source: &BackupSource,
        archive: Option<&str>,
    ) -> Result<Work<()>, Failure> {
        let backup = self.desired.backups.iter().find(|backup| backup.name_any() == source.name);
        let backup = backup.ok_or_else(|| restore::backup_missing(source))?;
        let store = self.destination(backup)?;
        let keys = PrivateKeys::of(backup.spec.encryption.as_ref(), |name| self.given_secret(name));
        let Some(archive) = archive.map(str::to_owned) else {
            let (series, source) = (restore::series(source, backup), source.clone());
            let path = self.handover_path();
            return Ok(Work::start(async move {
                let handover = tasks::fetch(&store, &keys, &series, &source).await?;
                Ok(write_private(&path, &pack(&handover))?)
            }));
        };
        let broker = self.brokers.endpoint(&cluster.names.broker(0)).cloned();
        let (admin, broker) =
            self.admin.clone().zip(broker).ok_or_else(|| restore::under_way(source))?;
        Ok(Work::start(async move {
            tasks::restore(&store, &keys, &archive, &admin, &broker, Arc::new(drop)).await.map(drop)
        }))
    }

    fn tell_restore(&mut self, report: Failure) {
        if self.bootstrap.report.as_ref() != Some(&report) {
            self.say(&report.message);
            self.bootstrap.report = Some(report);
        }
    }
}
