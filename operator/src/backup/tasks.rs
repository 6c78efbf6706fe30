//! The three tasks: back up, fetch the identities, restore the state. IO.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_admin_api::latest::BrokerStatus;
use broker_admin_api::{Restored, Role};
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::backup::ArchiveReport;
use operator_api::cluster::BackupSource;
use operator_core::backup::{
    ArchiveSelector, ENCRYPTED_SUFFIX, Failure, Identities, IdentityImport, Reason, Series,
};
use operator_core::cluster::status::short_revision;
use operator_core::condition::whole_seconds;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::directory::PARTIAL;
use super::keys::{EncryptionKeys, PrivateKeys};
use super::manual::Progress;
use super::store::ArchiveStore;
use super::{ByteStream, archive, encryption};
use crate::broker_admin::{AdminError, BrokerAdmin as _, BrokerEndpoint, HttpsAdmin};

/// NetworkPolicies admit a new pod with a delay, and a broker writes one backup at a time.
const BACKUP_STARTS_WITHIN: Duration = Duration::from_secs(60);
/// The kubelet takes up to two minutes to propagate a restored CA to a running broker.
const RESTORE_STARTS_WITHIN: Duration = Duration::from_secs(180);
const RETRY: Duration = Duration::from_millis(250);

/// One run of an MqttBackup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BackUp {
    pub(crate) series: Series,
    pub(crate) keep: u32,
    /// The clusterID in the archive that the cluster was restored from.
    pub(crate) predecessor: Option<String>,
    pub(crate) brokers: Vec<BrokerEndpoint>,
}

impl BackUp {
    /// Writes and verifies an archive, and only then removes old ones.
    pub(crate) async fn run(
        &self,
        store: &ArchiveStore,
        seal: Option<&EncryptionKeys>,
        admin: &HttpsAdmin,
        identities: &Identities,
    ) -> Result<ArchiveReport, Failure> {
        let mut listing = store.list().await?;
        let (id, predecessor) = (&identities.cluster_id, self.predecessor.as_deref());
        let (revision, state) = open_state(admin, &self.brokers).await?;
        let at = Timestamp::now();
        let name = self.series.next_name(&listing, id, predecessor, at)?
            + seal.map_or("", |_| ENCRYPTED_SUFFIX);
        for left in &listing {
            if left.strip_suffix(PARTIAL).is_some_and(|name| self.series.contains(name)) {
                store.remove(left).await?;
            }
        }
        let report =
            write(store, seal, &name, archive::join(identities, state), revision, at).await?;
        listing.push(name);
        for expired in self.series.expired(&listing, self.keep) {
            let context =
                format!("{} was saved, but an old archive could not be removed", report.name);
            store.remove(expired).await.map_err(|failure| failure.within(context))?;
        }
        Ok(report)
    }
}

/// Writes an archive and reads it back. An archive that fails the check is removed.
pub(super) async fn write(
    store: &ArchiveStore,
    seal: Option<&EncryptionKeys>,
    name: &str,
    pieces: ByteStream,
    revision: String,
    at: Timestamp,
) -> Result<ArchiveReport, Failure> {
    let (pieces, keys) = match seal {
        Some(seal) => (encryption::encrypt(pieces, seal)?, &seal.reader),
        None => (pieces, &PrivateKeys::in_files(&[])),
    };
    let bytes = Arc::new(AtomicU64::new(0));
    let total = Arc::clone(&bytes);
    store
        .write(name, counted(pieces, Arc::new(move |n| total.store(n, Ordering::Relaxed))))
        .await?;
    if let Err(failure) = async { archive::check(store.read(name).await?, keys).await }.await {
        let _ = store.remove(name).await;
        return Err(failure.within("cannot verify the new archive"));
    }
    let (at, bytes) = (Time(whole_seconds(at)), bytes.load(Ordering::Relaxed));
    Ok(ArchiveReport { name: name.to_owned(), at, bytes, revision })
}

pub(super) fn counted(pieces: ByteStream, progress: Progress) -> ByteStream {
    let mut bytes = 0;
    let count = move |piece: &bytes::Bytes| {
        bytes += piece.len() as u64;
        progress(bytes);
    };
    pieces.inspect_ok(count).boxed()
}

fn broker_failed(error: AdminError) -> Failure {
    Reason::BrokerFailed.because(error.chain())
}

async fn patiently<T, F>(within: Duration, attempt: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let deadline = Instant::now() + within;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => {}
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// The policy revision and the state. The leader is preferred, because a follower may lack the
/// last acknowledged messages.
pub(super) async fn open_state(
    admin: &HttpsAdmin,
    brokers: &[BrokerEndpoint],
) -> Result<(String, ByteStream), Failure> {
    let rank = |s: &BrokerStatus| (s.raft.role == Role::Leader, s.ready, s.raft.term);
    let attempt = || async move {
        let questions: Vec<_> = brokers.iter().map(|broker| admin.status(broker)).collect();
        let answers = futures::future::join_all(questions).await.into_iter().zip(brokers);
        let best = answers.max_by_key(|(status, _)| status.as_ref().ok().map(rank));
        let (status, broker) =
            best.ok_or_else(|| Reason::BrokerFailed.because("no broker is running"))?;
        let revision = short_revision(&status.map_err(broker_failed)?.policy.enforced_revision);
        let state = admin.backup(broker).await.map_err(broker_failed)?;
        Ok((revision, state.map_err(broker_failed).boxed()))
    };
    patiently(BACKUP_STARTS_WITHIN, attempt).await
}

/// Selects and verifies an archive, and returns its identities.
pub(crate) async fn fetch(
    store: &ArchiveStore,
    keys: &PrivateKeys,
    series: &Series,
    source: &BackupSource,
) -> Result<IdentityImport, Failure> {
    let (at, listing) = (ArchiveSelector::parse(source.at.as_deref())?, store.list().await?);
    let name = series.pick(&listing, &at)?;
    let (identities, _) =
        archive::check(store.read(name).await?, keys).await.map_err(|mut failure| {
            if let (Reason::ArchiveDamaged, Some(older)) =
                (failure.reason, series.before(&listing, name))
            {
                failure.message += &format!(": set foundedFrom.backup.at to {older}");
            }
            failure.within(name)
        })?;
    let identities = identities.ok_or_else(|| {
        Reason::InvalidSource.because(format!(
            "{name} holds no identities: set foundedFrom to Backup and use `kubectl mqtt restore`"
        ))
    })?;
    let (found, wanted) = (&identities.cluster, &series.cluster);
    if found != wanted {
        return Err(Reason::ForeignArchive.because(format!(
            "{name} is an archive of cluster {found}, not of {wanted}: choose another, or set \
             foundedFrom.backup.cluster to {found}"
        )));
    }
    Ok(IdentityImport {
        source: Some(source.clone()),
        archive: name.to_owned(),
        identities,
        restored_at: None,
    })
}

/// Sends an archive's state to an empty broker, which verifies it before storing it.
pub(crate) async fn restore(
    store: &ArchiveStore,
    keys: &PrivateKeys,
    name: &str,
    admin: &HttpsAdmin,
    broker: &BrokerEndpoint,
    progress: Progress,
) -> Result<Restored, Failure> {
    let answers = || async move { admin.status(broker).await.map_err(broker_failed) };
    patiently(RESTORE_STARTS_WITHIN, answers).await?;
    let (_, state) = archive::split(counted(store.read(name).await?, progress), keys).await?;
    let unread = Arc::new(OnceLock::new());
    let noted = Arc::clone(&unread);
    let state = state.map_err(move |f| std::io::Error::other(noted.get_or_init(|| f).clone()));
    // A new cluster has a new clusterID, so every backup is foreign to its brokers.
    let restored = admin.restore(broker, true, state).await;
    restored.map_err(|error| unread.get().cloned().unwrap_or_else(|| broker_failed(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_state_that_breaks_or_ends_early_leaves_no_archive() {
        let dir = tempfile::tempdir().unwrap();
        let store = ArchiveStore::Directory(dir.path().to_owned());
        let broken = (Err(Reason::BrokerFailed.because("gone")), Reason::BrokerFailed);
        for (piece, reason) in [broken, (Ok("DUNLIN-BACKUP\n".into()), Reason::ArchiveDamaged)] {
            let pieces =
                archive::join(&Identities::default(), futures::stream::iter([piece]).boxed());
            let written =
                write(&store, None, "a.backup", pieces, String::new(), Timestamp::now()).await;
            assert_eq!(written.unwrap_err().reason, reason);
            assert!(store.list().await.unwrap().is_empty());
        }
    }
}
