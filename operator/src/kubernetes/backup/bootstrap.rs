//! The reconcile step that bootstraps a cluster from a backup archive. IO.

use jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use operator_api::cluster::BackupSource;
use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::backup::job::{JobKind, JobRequest, Progress, account_name};
use operator_core::backup::restore::{self, Step};
use operator_core::backup::{ArchiveSelector, Failure};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::owner_reference;
use operator_core::cluster::pvc_ownership::Claim;
use serde_json::json;

use super::super::apply::digest;
use super::super::cluster::admin_client_registry::endpoint;
use super::super::error::Error;
use super::super::scope::{ClusterKey, Scope};
use super::{job_secret_transfer, jobs};
use crate::backup::job::{JobInput, Task};

/// The state of a cluster's restore.
#[derive(Default)]
pub(in super::super) struct RestoreState {
    /// The rest of the reconcile must wait, because the CA is not known yet.
    pub(in super::super) is_blocking: bool,
    report: Option<Failure>,
}

impl RestoreState {
    /// The status, with the restore in its `Ready` condition.
    pub(in super::super) fn annotate(
        &self,
        mut status: MqttClusterStatus,
        object: &MqttCluster,
        now: Timestamp,
    ) -> MqttClusterStatus {
        restore::report_in_status(&mut status, self.report.as_ref(), object, now);
        status
    }

    /// Advances a restore by one step. Reads only caches if there is no restore.
    pub(in super::super) async fn advance(
        scope: &Scope,
        object: &MqttCluster,
        cluster: &ValidatedCluster,
    ) -> Result<Self, Error> {
        match Self::take_step(scope, object, cluster).await {
            // Only cleanup remains. It must not block access control or certificates.
            Err(error) if object.status.as_ref().is_some_and(|status| status.founded) => {
                scope.metrics.reconcile_errors.with_label_values(&["backup", error.as_str()]).inc();
                tracing::warn!(error = error.causes(), "cannot clean up after a restore");
                Ok(Self::default())
            }
            outcome => outcome,
        }
    }

    async fn take_step(
        scope: &Scope,
        object: &MqttCluster,
        cluster: &ValidatedCluster,
    ) -> Result<Self, Error> {
        let Some(status) = &object.status else { return Ok(Self::default()) };
        let claim = |name: &str| {
            scope.caches.volume_claims.get(&ObjectRef::new(name).within(&cluster.namespace))
        };
        let has_volumes =
            Claim::all(&cluster.names, claim).iter().any(|claim| !claim.is_terminating);
        let found = job_secret_transfer::find_import(scope, cluster);
        let step =
            restore::next_step(&object.spec.founded_from, status, found.as_deref(), has_volumes);
        if !matches!(step, Step::Fetch(_)) {
            let account = account_name(&cluster.name);
            jobs::remove(scope, &scope.caches.role_bindings, object, |name| name == account)
                .await?;
            jobs::remove(scope, &scope.caches.roles, object, |name| name == account).await?;
        }
        let (is_blocking, report) = match step {
            Step::Refuse(failure) => (true, failure),
            Step::Fetch(source) => {
                (true, run_restore_job(scope, object, cluster, source, None).await?)
            }
            Step::Restore(source, archive) => {
                (false, run_restore_job(scope, object, cluster, source, Some(archive)).await?)
            }
            Step::Discard | Step::Nothing => {
                // A broker may be unresponsive during a restore. The Job must continue.
                if status.founded || object.spec.founded_from.source().is_none() {
                    jobs::remove(scope, &scope.caches.backups.jobs, object, |_| true).await?;
                }
                if step == Step::Discard
                    || found.as_ref().is_some_and(|found| !found.is_unfinished())
                {
                    let secrets = job_secret_transfer::secrets(scope, cluster);
                    let receipts = usize::from(step != Step::Discard);
                    job_secret_transfer::remove(scope, secrets.get(receipts..).unwrap_or_default())
                        .await?;
                }
                return Ok(Self::default());
            }
        };
        Ok(Self { is_blocking, report: Some(report) })
    }
}

/// Runs the Job that restores `archive`, or without one the Job that fetches. Returns its report.
async fn run_restore_job(
    scope: &Scope,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    source: &BackupSource,
    archive: Option<&str>,
) -> Result<Failure, Error> {
    let backups = &scope.caches.backups;
    if let Some(obstacle) =
        ArchiveSelector::parse(source.at.as_deref()).err().or_else(|| backups.job_watch_failure())
    {
        return Ok(obstacle);
    }
    let at = ObjectRef::new(&source.name).within(&cluster.namespace);
    let Some(backup) = backups.objects.get(&at) else {
        return Ok(restore::backup_missing(source));
    };
    if let Some(failure) = Failure::unreadable(&backup) {
        return Ok(failure.with_context(format_args!("MqttBackup {}", source.name)));
    }
    let (owner, spec) = (owner_reference(cluster), &backup.spec);
    let (kind, verb, task) = match (archive, endpoint(scope, cluster, 0)) {
        (None, _) => {
            let (series, namespace) = (restore::series(source, &backup), cluster.namespace.clone());
            let task =
                Task::Fetch { series, source: source.clone(), namespace, cluster: owner.clone() };
            (JobKind::Fetch, "fetch", task)
        }
        (Some(archive), Some(broker)) => {
            (JobKind::Restore, "restore", Task::Restore { archive: archive.to_owned(), broker })
        }
        (Some(_), None) => return Ok(restore::in_progress_status(source)),
    };
    let instructions = json!(JobInput::new(spec, task));
    // The name depends on the Job's inputs, so an edit replaces a failed Job at once.
    let name =
        format!("{}-{verb}-{:.8}", cluster.name, digest(&json!([instructions, cluster.uid])));
    jobs::remove(scope, &backups.jobs, object, |other| other != name).await?;
    match jobs::progress::<()>(scope, object, &name) {
        Some(Progress::Stuck(failure) | Progress::Ended(Err(failure))) => return Ok(failure),
        Some(Progress::Running | Progress::Ended(Ok(()))) => {}
        // The Job mounts the admin certificate, which must be of the restored CA.
        None if kind == JobKind::Restore && !uses_restored_authority(scope, object) => {}
        None => {
            if let Err(failure) = jobs::admit(scope, &cluster.namespace, &spec.destination).await {
                return Ok(failure);
            }
            let (image, instructions) = (&*scope.settings.image, instructions.to_string());
            let request = JobRequest { cluster, owner, name, kind, spec, image, instructions };
            jobs::start(scope, &request).await?;
        }
    }
    Ok(restore::in_progress_status(source))
}

fn uses_restored_authority(scope: &Scope, object: &MqttCluster) -> bool {
    let prepared = ClusterKey::of(object).and_then(|key| scope.brokers.get(&key));
    prepared
        .is_some_and(|prepared| job_secret_transfer::import_for_users(scope, &prepared).is_some())
}
