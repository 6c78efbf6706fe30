//! Runs MqttBackups in local mode, as tasks instead of Jobs. IO.

use std::collections::HashMap;
use std::sync::Arc;

use kube::ResourceExt as _;
use operator_api::MqttBackup;
use operator_api::backup::{ArchiveReport, Attempt, RUN_ANNOTATION};
use operator_core::backup::pack_retention::PackSettings;
use operator_core::backup::{Failure, Identities, Reason, Series, status};
use operator_core::cluster::ValidatedCluster;
use tokio::task::JoinSet;

use super::super::backup_request_files::{identity, request_path};
use super::super::manifest::{Kind, scoped_name};
use super::super::state_directory::make_private_dir;
use super::{ClusterTask, now};
use crate::backup::keys::EncryptionKeys;
use crate::backup::store::ArchiveStore;
use crate::backup::tasks::BackUp;

/// A background task, aborted on drop.
pub(super) struct Work<T>(JoinSet<Result<T, Failure>>);

impl<T: Send + 'static> Work<T> {
    pub(super) fn start(work: impl Future<Output = Result<T, Failure>> + Send + 'static) -> Self {
        Self(JoinSet::from_iter([work]))
    }

    /// Takes the result if the task has finished.
    pub(super) fn take_result(&mut self) -> Option<Result<T, Failure>> {
        let joined = self.0.try_join_next()?;
        Some(joined.unwrap_or_else(|error| Err(Reason::JobFailed.with_message(error.to_string()))))
    }
}

type Running = (Attempt, Work<ArchiveReport>);

/// The cluster's MqttBackups by name, each with its running attempt.
pub(super) type Backups = HashMap<String, Option<Running>>;

impl ClusterTask {
    /// Starts the backups that are due, and reports those that have ended.
    pub(super) fn reconcile_backups(&mut self, cluster: &ValidatedCluster) {
        let mut before = std::mem::take(&mut self.backups);
        for backup in self.desired.backups.clone() {
            if backup.spec.cluster_ref.name == cluster.name {
                let running = before.remove(&backup.name_any()).flatten();
                let running =
                    self.reconcile_backup(cluster, self.with_run_request(&backup), running);
                self.backups.insert(backup.name_any(), running);
            }
        }
        // A reconcile may have rewritten the object just after its deletion.
        for deleted in before.keys() {
            self.platform.store.remove(&identity(Kind::Backup, &self.namespace, deleted));
        }
    }

    fn with_run_request(&self, backup: &MqttBackup) -> MqttBackup {
        let mut backup = backup.clone();
        let path = request_path(&self.platform.state, &self.namespace, &backup.name_any());
        if let Ok(request) = std::fs::read_to_string(path) {
            backup.annotations_mut().entry(RUN_ANNOTATION.into()).or_default().push_str(&request);
        }
        backup
    }

    fn reconcile_backup(
        &self,
        cluster: &ValidatedCluster,
        mut backup: MqttBackup,
        running: Option<Running>,
    ) -> Option<Running> {
        let identity = identity(Kind::Backup, &self.namespace, &backup.name_any());
        let stored = self.platform.store.read::<MqttBackup>(&identity);
        // An MqttBackup deleted during this reconcile has no status, so it would run as if new. The
        // deletion is queued before the status is removed.
        if !self.updates.is_empty() {
            return running;
        }
        let before = stored.and_then(|stored| stored.status).unwrap_or_default();
        let of_cluster = self.statuses.cluster.clone().unwrap_or_default();
        let obstacle = status::find_blocker(
            &backup,
            Some(&of_cluster),
            self.bootstrap.identity_import.as_deref(),
        );
        let mut after = before.clone();
        status::advance(&mut after, &backup, obstacle.as_ref(), now());
        let mut running = status::running(&after).map(|attempt| {
            let same = running.filter(|(started, _)| started == attempt);
            same.unwrap_or_else(|| {
                let failed = |failure| Work::start(std::future::ready(Err(failure)));
                (attempt.clone(), self.start_backup(cluster, &backup).unwrap_or_else(failed))
            })
        });
        if let Some(outcome) = running.as_mut().and_then(|(_, work)| work.take_result()) {
            status::finish_attempt(&mut after, &backup, outcome, now());
            running = None;
        }
        if let Some(ready) =
            after.conditions.first().filter(|_| after.conditions != before.conditions)
        {
            self.print(&format!("{identity}: {}", ready.message));
        }
        backup.status = Some(after);
        if let Err(error) = self.platform.store.write(&identity, &backup) {
            tracing::error!(%error, object = %identity, "cannot write the object's status");
        }
        running
    }

    fn start_backup(
        &self,
        cluster: &ValidatedCluster,
        backup: &MqttBackup,
    ) -> Result<Work<ArchiveReport>, Failure> {
        let (Some(authority), Some(admin)) = (&self.certificates.authority, &self.admin) else {
            return Err(status::missing_ca_failure());
        };
        let seal = EncryptionKeys::from_spec(backup.spec.encryption.as_ref(), |name| {
            self.given_secret(name)
        })?;
        let (store, admin, series) =
            (self.open_destination(backup)?, Arc::clone(admin), Series::of(backup));
        let users = self
            .desired
            .users
            .iter()
            .filter_map(|user| Some((&**user, self.platform.store.secret_of(user)?)));
        let (authority, enrolment_ca) =
            (authority.secret_data(), cluster.names.enrolment_ca_secret());
        let enrolment_ca = self.platform.store.secret(&self.namespace, &enrolment_ca);
        status::check_enrolment_ca(cluster, enrolment_ca.as_ref())?;
        let identities =
            Identities::collect(series.cluster.clone(), &cluster.cluster_id, authority, users)
                .with_enrolment_ca(enrolment_ca);
        let predecessor =
            self.bootstrap.identity_import.as_ref().map(|from| from.identities.cluster_id.clone());
        let task = BackUp {
            series,
            keep: backup.spec.keep,
            packs: PackSettings::of(backup)?,
            predecessor,
            brokers: self.brokers.endpoints(),
        };
        Ok(Work::start(async move { task.run(&store, seal.as_ref(), &admin, &identities).await }))
    }

    /// Opens the destination of `backup`. A volume claim maps to a state subdirectory.
    pub(super) fn open_destination(&self, backup: &MqttBackup) -> Result<ArchiveStore, Failure> {
        let mut dir = self.platform.state.path("volumes");
        if let Some(claim) = &backup.spec.destination.volume_claim {
            dir.push(scoped_name(&self.namespace, &claim.name));
            make_private_dir(&dir)?;
        }
        let secret = |name: &str| self.given_secret(name);
        ArchiveStore::open(&backup.spec.destination, dir, secret, None)
    }
}
