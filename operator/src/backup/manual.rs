//! On-demand backup and restore, on Kubernetes and in local mode. IO.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::Restored;
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::backup::ArchiveReport;
use operator_api::cluster::FoundedFrom;
use operator_api::{MqttBackup, MqttCluster};
use operator_core::backup::{Failure, Identities, IdentityImport, Reason, status};
use operator_core::cluster::ClusterNames;
use operator_core::policy::Teams;
use operator_core::user::SecretData;
use tokio::time::{Instant, sleep};

use super::keys::{EncryptionKeys, PrivateKeys};
use super::store::ArchiveStore;
use super::{archive, tasks};
use crate::broker_admin::{BrokerEndpoint, HttpsAdmin};
use crate::kubernetes::backup::manual;
use crate::local::backup_request_files as local;

const LOOK: Duration = Duration::from_millis(250);
/// How long to wait for the operator to react.
const REACTS_WITHIN: Duration = Duration::from_secs(60);

/// Where a cluster's objects and Secrets are stored.
#[derive(Clone)]
pub enum Platform {
    /// An API server.
    Kubernetes(kube::Client),
    /// The state directory in local mode.
    Local(PathBuf),
}

/// A callback that receives the number of bytes transferred so far.
pub type Progress = Arc<dyn Fn(u64) + Send + Sync>;

impl Platform {
    async fn secret(&self, namespace: &str, name: &str) -> Result<SecretData, Failure> {
        let found = match self {
            Self::Kubernetes(client) => manual::secret(client, namespace, name).await?,
            Self::Local(state) => local::secret(state, namespace, name)?,
        };
        Ok(found.unwrap_or_default())
    }

    async fn backup(&self, namespace: &str, name: &str) -> Result<MqttBackup, Failure> {
        let found = match self {
            Self::Kubernetes(client) => manual::get(client, namespace, name).await?,
            Self::Local(state) => local::backup(state, namespace, name)?,
        };
        let missing = format!("namespace {namespace} has no MqttBackup {name}: apply one first");
        found.ok_or_else(|| Reason::InvalidSource.with_message(missing))
    }
}

fn full_name(cluster: &MqttCluster) -> String {
    format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())
}

/// A store whose names are paths.
fn file_store() -> ArchiveStore {
    ArchiveStore::Directory(PathBuf::new())
}

/// The operator's active copy of an external CA; empty if there is none.
async fn active_external_ca(
    platform: &Platform,
    cluster: &MqttCluster,
) -> Result<SecretData, Failure> {
    let authority = &cluster.spec.tls.authority;
    if authority.secret_name.is_none() && authority.issuer_ref.is_none() {
        return Ok(SecretData::new());
    }
    let name = ClusterNames::new(cluster.name_any()).active_ca_secret();
    platform.secret(&cluster.namespace().unwrap_or_default(), &name).await
}

async fn identities(platform: &Platform, cluster: &MqttCluster) -> Result<Identities, Failure> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let given = cluster.spec.tls.authority.secret_name.clone();
    let secret = given.unwrap_or_else(|| ClusterNames::new(&*name).ca_secret());
    let mut authority = active_external_ca(platform, cluster).await?;
    if authority.is_empty() {
        authority = platform.secret(&namespace, &secret).await?;
    }
    if authority.is_empty() {
        let message = format!("cannot read the CA in Secret {secret}: see the cluster's status");
        return Err(Reason::ClusterNotReady.with_message(message));
    }
    let (teams, home, mut users) = (Teams::of(cluster), (&*namespace, &*name), Vec::new());
    for of in teams.namespaces().filter(|it| *it != namespace).chain([&*namespace]) {
        users.extend(match platform {
            Platform::Kubernetes(client) => manual::users(client, of, home).await?,
            Platform::Local(state) => local::users(state, of, home)?,
        });
    }
    let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let users = users.iter().map(|(user, secret)| (user, secret.clone()));
    let all = Identities::collect(full_name(cluster), id.unwrap_or_default(), authority, users);
    if cluster.spec.enrolment.as_ref().is_none_or(|spec| spec.ca_secret_ref.is_some()) {
        return Ok(all);
    }
    let secret = ClusterNames::new(name).enrolment_ca_secret();
    Ok(all.with_enrolment_ca(Some(platform.secret(&namespace, &secret).await?)))
}

/// The destination file of a new archive.
pub struct NewFile<'a> {
    /// The file path.
    pub path: &'a Path,
    /// Its keys; `None` leaves it unencrypted.
    pub encryption: Option<&'a EncryptionKeys>,
}

/// Archives `cluster`, including private keys, to a new file with mode 0600, and verifies it.
///
/// # Errors
/// The file exists or can't be written, or the Secrets or the state can't be read.
pub async fn save(
    platform: &Platform,
    cluster: &MqttCluster,
    admin: &HttpsAdmin,
    broker: &BrokerEndpoint,
    file: NewFile<'_>,
    progress: Progress,
) -> Result<ArchiveReport, Failure> {
    let name = file.path.to_string_lossy();
    if file.path.exists() {
        let message = format!("{name} already exists: remove it, or choose another name");
        return Err(Reason::DestinationFailed.with_message(message));
    }
    let identities = identities(platform, cluster).await?;
    let (revision, state) =
        tasks::download_state(admin, std::slice::from_ref(broker), None).await?;
    let pieces = tasks::with_progress(archive::assemble(&identities, state), progress);
    tasks::write_verified(&file_store(), file.encryption, &name, pieces, revision, Timestamp::now())
        .await
}

/// Fails if the operator has reported a permanent error in the spec.
fn check_spec(backup: &MqttBackup) -> Result<(), Failure> {
    let conditions = backup.status.iter().flat_map(|status| &status.conditions);
    for ready in conditions.filter(|one| one.observed_generation == backup.metadata.generation) {
        let reason = match &*ready.reason {
            "Unreadable" => Reason::Unreadable,
            "InvalidSchedule" => Reason::InvalidSchedule,
            "UnknownCluster" => Reason::UnknownCluster,
            _ => continue,
        };
        return Err(reason.with_message(&ready.message).with_context("cannot start the backup"));
    }
    Ok(())
}

/// Triggers an MqttBackup and waits for it to finish.
///
/// # Errors
/// There is no such MqttBackup, or the backup fails or does not start.
pub async fn run_now(
    platform: &Platform,
    namespace: &str,
    name: &str,
) -> Result<ArchiveReport, Failure> {
    check_spec(&platform.backup(namespace, name).await?)?;
    let request = Timestamp::now().to_string();
    match platform {
        Platform::Kubernetes(client) => {
            manual::request_run(client, namespace, name, &request).await?
        }
        Platform::Local(state) => local::request_run(state, namespace, name, &request)?,
    }
    let mut deadline = Instant::now() + REACTS_WITHIN;
    loop {
        sleep(LOOK).await;
        let found = platform.backup(namespace, name).await?.status.unwrap_or_default();
        let trouble = found.conditions.iter().find(|ready| ready.status == "False");
        let cause = trouble.map_or("check that the operator is running", |ready| &ready.message);
        let is_stuck = trouble.is_some_and(|ready| ready.reason == "JobPending");
        let own = found.attempt.as_ref().filter(|attempt| {
            attempt.ended_at.is_some()
                && attempt.request.as_ref().is_some_and(|r| r.ends_with(&request))
        });
        if let Some(attempt) = own {
            let archive = found.last.clone().filter(|_| attempt.failures == 0);
            return archive.ok_or_else(|| Reason::JobFailed.with_message(cause));
        } else if status::running(&found).is_some() && !is_stuck {
            deadline = Instant::now() + REACTS_WITHIN;
        } else if Instant::now() > deadline {
            return Err(Reason::JobPending
                .with_message(cause)
                .with_context("the backup has not started"));
        }
    }
}

/// Verifies an archive of `cluster`, and returns its identities.
pub(crate) async fn archive_identities(
    cluster: &MqttCluster,
    file: &Path,
    keys: &PrivateKeys,
) -> Result<Identities, Failure> {
    let (own, archive) = (full_name(cluster), file.display().to_string());
    let checked = archive::verify(file_store().read(&archive).await?, keys).await;
    let (identities, _) = checked.map_err(|failure| failure.with_context(&archive))?;
    identities.filter(|identities| identities.cluster == own).ok_or_else(|| {
        let message = format!("{archive} has no credentials of cluster {own}: choose another file");
        Reason::ForeignArchive.with_message(message)
    })
}

/// Verifies `file`, passes its identities to the operator, and waits until the archive's CA is
/// active. A bare broker backup has no identities or cluster name.
///
/// # Errors
/// The cluster is not awaiting a backup, or the archive cannot be decrypted, is damaged, or belongs
/// to another cluster and `allow_foreign` is not set. Nothing is changed in these cases.
pub async fn prepare_restore(
    platform: &Platform,
    cluster: &MqttCluster,
    file: &Path,
    keys: &PrivateKeys,
    allow_foreign: bool,
) -> Result<(), Failure> {
    let (own, archive) = (full_name(cluster), file.display().to_string());
    let checked = archive::verify_with_packs(&file_store(), &archive, keys).await;
    let identities = checked.map_err(|failure| failure.with_context(&archive))?;
    let is_awaited =
        cluster.status.as_ref().is_some_and(operator_core::backup::restore::is_awaiting_backup);
    if cluster.spec.founded_from != FoundedFrom::Backup || !is_awaited {
        return Err(Reason::ClusterNotReady.with_message(format!(
            "MqttCluster {own} is not awaiting a backup, and a restore never replaces data: create \
             a cluster with foundedFrom: Backup, and wait until it reports BackupAwaited"
        )));
    }
    let Some(identities) = identities else { return Ok(()) };
    if identities.cluster != own && !allow_foreign {
        return Err(Reason::ForeignArchive.with_message(format!(
            "{archive} is an archive of cluster {}, not of {own}: choose another file, or add \
             --allow-foreign",
            identities.cluster
        )));
    }
    let handover = IdentityImport { source: None, archive, identities, restored_at: None };
    match platform {
        Platform::Kubernetes(client) => manual::submit_import(client, cluster, &handover).await?,
        Platform::Local(state) => local::submit_import(state, cluster, &handover)?,
    }
    let (names, in_effect) =
        (ClusterNames::new(cluster.name_any()), active_external_ca(platform, cluster).await?);
    let secret = if in_effect.is_empty() && cluster.spec.tls.authority.secret_name.is_none() {
        names.ca_secret()
    } else if operator_pki::share_external_ca(&in_effect, &handover.identities.authority()) {
        names.active_ca_secret()
    } else {
        // The cluster keeps its user-provided CA.
        return Ok(());
    };
    wait_until_ca_active(platform, cluster, &secret, &handover.identities).await
}

async fn wait_until_ca_active(
    platform: &Platform,
    cluster: &MqttCluster,
    secret: &str,
    identities: &Identities,
) -> Result<(), Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let (names, deadline) = (ClusterNames::new(cluster.name_any()), Instant::now() + REACTS_WITHIN);
    while Instant::now() < deadline {
        let authority = platform.secret(&namespace, secret).await?;
        // The operator writes its own certificate after the brokers', and the bundle last.
        let admin = platform.secret(&namespace, &names.admin_secret()).await?;
        let bundle = platform.secret(&namespace, &names.ca_bundle_secret()).await?;
        let is_used =
            operator_pki::read_external_ca(&authority, Timestamp::now()).is_ok_and(|whole| {
                let issuer = whole.trust_anchor_pem(operator_pki::Purpose::Admin).as_bytes();
                bundle.get("ca.crt") == Some(&whole.root_bundle_pem().into_bytes())
                    && admin.get("tls.crt").is_some_and(|chain| chain.ends_with(issuer))
            });
        if is_used && identities.has_authority(&authority) {
            return Ok(());
        }
        sleep(LOOK).await;
    }
    let message =
        "the operator has not loaded the archive's CA: check that it is running, and try again";
    Err(Reason::ClusterNotReady.with_message(message))
}

/// Sends the state in `file` to the cluster's first broker. Create `admin` after
/// [`prepare_restore`], which changes the CA.
///
/// # Errors
/// The file is unreadable, or the broker is unreachable or rejects the request.
pub async fn restore(
    admin: &HttpsAdmin,
    broker: &BrokerEndpoint,
    file: &Path,
    keys: &PrivateKeys,
    progress: Progress,
) -> Result<Restored, Failure> {
    tasks::restore(&file_store(), keys, &file.to_string_lossy(), admin, broker, progress).await
}
