//! The controller of MqttBackups. It reads the caches at each tick, and calls the API server only
//! when a backup starts or ends. IO.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::batch::v1::Job;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource as _, ResourceExt as _};
use operator_api::{MqttBackup, MqttBackupStatus};
use operator_core::backup::job::{JobKind, JobRequest, Progress, identities_secret, owned};
use operator_core::backup::pack_retention::PackSettings;
use operator_core::backup::{Failure, Identities, Reason, Series, status};
use operator_core::cluster::names::REPLICAS_MAX;
use serde_json::json;
use tokio::time::Instant;

use super::super::access_control::{objects, own_secret};
use super::super::apply::{apply, ensure_controlled_by, write_status};
use super::super::cluster::admin_client_registry::{PreparedCluster, endpoint};
use super::super::cluster::{cluster_secret, data_of};
use super::super::error::{Error, api_error, catch_panic};
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::{job_secret_transfer, jobs};
use crate::backup::archive::gzip;
use crate::backup::job::{JobInput, Task};
use crate::backup::tasks::BackUp;

const TICK: Duration = Duration::from_millis(500);
/// The retry delay after an API server error.
const RETRY: Duration = Duration::from_secs(10);

/// The controller's state for one MqttBackup.
struct Known {
    /// The last written status. The cache may lag behind it.
    status: MqttBackupStatus,
    not_before: Instant,
}

/// Runs until it is dropped.
pub(in super::super) async fn run(scope: Arc<Scope>) {
    // The scope of a deleted namespace must stop reporting.
    let weak = Arc::downgrade(&scope);
    scope.metrics.add_backup_source(move || {
        weak.upgrade().map_or_else(Vec::new, |scope| scope.caches.backups.objects.state())
    });
    let mut all: HashMap<Option<String>, Known> = HashMap::new();
    loop {
        tokio::time::sleep(TICK).await;
        let mut looks = Vec::new();
        for backup in scope.caches.backups.objects.state() {
            let known = all.remove(&backup.metadata.uid).unwrap_or_else(|| Known {
                status: backup.status.clone().unwrap_or_default(),
                not_before: Instant::now(),
            });
            looks.push(reconcile_once(&scope, backup, known));
        }
        let at_once = usize::from(scope.settings.concurrency).max(1);
        all = futures::stream::iter(looks).buffer_unordered(at_once).collect().await;
    }
}

async fn reconcile_once(
    scope: &Scope,
    backup: Arc<MqttBackup>,
    mut known: Known,
) -> (Option<String>, Known) {
    if backup.metadata.deletion_timestamp.is_none()
        && known.not_before <= Instant::now()
        && let Err(error) = catch_panic(reconcile(scope, &backup, &mut known.status).boxed()).await
    {
        scope.metrics.reconcile_errors.with_label_values(&["backup", error.as_str()]).inc();
        let (namespace, name) = (backup.namespace(), backup.name_any());
        tracing::warn!(
            namespace,
            name,
            kind = "MqttBackup",
            error = error.causes(),
            "reconcile failed"
        );
        known.not_before = Instant::now() + RETRY;
    }
    (backup.uid(), known)
}

async fn reconcile(
    scope: &Scope,
    backup: &MqttBackup,
    written: &mut MqttBackupStatus,
) -> Result<(), Error> {
    let (namespace, name) = (backup.namespace().unwrap_or_default(), backup.name_any());
    let key = ClusterKey { namespace, name: backup.spec.cluster_ref.name.clone() };
    let prepared = ready_cluster(scope, &key, backup);
    let (mut after, now) = (written.clone(), scope.now());
    status::advance(&mut after, backup, prepared.as_ref().err(), now);
    // An attempt is recorded before its Job exists, so a restarted operator finds the same Job.
    publish_status(scope, backup, written, &after).await?;
    let started = status::running(&after).map(|attempt| attempt.started_at.0.as_second());
    let job = started.map(|second| format!("{name}-backup-{second}"));
    jobs::remove(scope, &scope.caches.backups.jobs, backup, |other| Some(other) != job.as_deref())
        .await?;
    let Some(job) = job else {
        let uid = backup.uid().unwrap_or_default();
        let parts = job_secret_transfer::parts(scope, &key.namespace, &uid, |n| {
            identities_secret(&name, n)
        });
        return job_secret_transfer::remove(scope, &parts).await;
    };
    match jobs::progress(scope, backup, &job) {
        Some(Progress::Running) => {}
        Some(Progress::Stuck(failure)) => {
            status::set_ready(&mut after, failure.ready_condition(), now)
        }
        Some(Progress::Ended(outcome)) => status::finish_attempt(&mut after, backup, outcome, now),
        None => {
            if let Err(failure) = start_job(scope, &key, backup, prepared, job).await {
                status::finish_attempt(&mut after, backup, Err(failure), now);
            }
        }
    }
    publish_status(scope, backup, written, &after).await
}

/// The cluster, if it can be backed up now.
fn ready_cluster(
    scope: &Scope,
    key: &ClusterKey,
    backup: &MqttBackup,
) -> Result<PreparedCluster, Failure> {
    let cluster = scope.caches.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
    let new = operator_api::MqttClusterStatus::default();
    let cluster = cluster.as_ref().map(|cluster| cluster.status.as_ref().unwrap_or(&new));
    let prepared = scope.brokers.get(key);
    let restoring = prepared
        .as_ref()
        .and_then(|prepared| job_secret_transfer::import_for_users(scope, prepared));
    let obstacle = status::find_blocker(backup, cluster, restoring.as_deref());
    match obstacle.or_else(|| scope.caches.backups.job_watch_failure()) {
        Some(obstacle) => Err(obstacle),
        None => prepared.ok_or_else(status::missing_ca_failure),
    }
}

async fn start_job(
    scope: &Scope,
    key: &ClusterKey,
    backup: &MqttBackup,
    prepared: Result<PreparedCluster, Failure>,
    name: String,
) -> Result<(), Failure> {
    let owner = backup.controller_owner_ref(&()).unwrap_or_default();
    let unseen = scope.api::<Job>(&key.namespace).get_opt(&name).await;
    if let Some(job) = unseen.map_err(api_error::<Job>("read", &key.namespace, &name))? {
        return Ok(ensure_controlled_by(&job, &owner.uid)?);
    }
    let (prepared, spec) = (prepared?, &backup.spec);
    jobs::admit(scope, &key.namespace, &spec.destination).await?;
    let (cluster, identities) = (&*prepared.cluster, identities(scope, key, &prepared)?);
    let packed = tokio::task::spawn_blocking(move || gzip(&identities)).await;
    let packed = packed.map_err(|error| Reason::JobFailed.with_message(error.to_string()))?;
    let metadata =
        |part| owned(&key.namespace, &identities_secret(&owner.name, part), &key.name, &owner);
    let secrets = job_secret_transfer::split_into_secrets(&packed, metadata)?;
    for secret in &secrets {
        apply(scope, secret, None).await?;
    }
    let task = Task::BackUp(BackUp {
        series: Series::of(backup),
        keep: backup.spec.keep,
        packs: PackSettings::of(backup)?,
        predecessor: job_secret_transfer::find_import(scope, cluster)
            .map(|found| found.identities.cluster_id.clone()),
        brokers: (0..REPLICAS_MAX)
            .filter_map(|ordinal| endpoint(scope, cluster, ordinal))
            .collect(),
    });
    let image = &*scope.settings.image;
    let instructions = json!(JobInput::new(spec, task)).to_string();
    let kind = JobKind::BackUp { parts: secrets.len() };
    let request = JobRequest { cluster, owner, name, kind, spec, image, instructions };
    Ok(jobs::start(scope, &request).await?)
}

fn identities(
    scope: &Scope,
    key: &ClusterKey,
    prepared: &PreparedCluster,
) -> Result<Identities, Failure> {
    let objects = objects(scope, key);
    let users = objects.users.iter().filter_map(|user| {
        let secret = scope.caches.own_secrets.get(&own_secret(user))?;
        ensure_controlled_by(&*secret, user.metadata.uid.as_ref()?).ok()?;
        Some((&**user, data_of(&secret)))
    });
    let (id, authority) = (&prepared.cluster.cluster_id, prepared.authority.secret_data());
    let all = Identities::collect(key.to_string(), id, authority.clone(), users);
    let ca_name = prepared.cluster.names.enrolment_ca_secret();
    let enrolment_ca = cluster_secret(scope, &prepared.cluster, &ca_name);
    let enrolment_ca = enrolment_ca.as_deref().map(data_of);
    status::check_enrolment_ca(&prepared.cluster, enrolment_ca.as_ref())?;
    let all = all.with_enrolment_ca(enrolment_ca);
    // While its Secret is damaged, the CA has no keys.
    all.has_authority(&authority).then_some(all).ok_or_else(status::missing_ca_failure)
}

/// Writes the status if it differs. The end of an attempt and an unreadable spec are also Events.
async fn publish_status(
    scope: &Scope,
    backup: &MqttBackup,
    written: &mut MqttBackupStatus,
    after: &MqttBackupStatus,
) -> Result<(), Error> {
    if written == after {
        return Ok(());
    }
    write_status(scope, backup, after).await?;
    let has_ended = status::running(written).is_some() && status::running(after).is_none();
    written.clone_from(after);
    match after.conditions.first().filter(|_| has_ended || Failure::unreadable(backup).is_some()) {
        Some(ready) if ready.status == "True" => {
            events::publish_normal(scope, backup, None, &ready.reason, &ready.message).await;
        }
        Some(ready) => {
            scope.metrics.reconcile_errors.with_label_values(&["backup", &*ready.reason]).inc();
            events::publish_warning(scope, backup, None, &ready.reason, &ready.message).await;
        }
        None => {}
    }
    Ok(())
}
