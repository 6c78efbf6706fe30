//! The three tasks: back up, fetch the identities, restore the state. IO.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_admin_api::{BrokerStatus, Restored, Role};
use broker_backup::INCREMENTAL_MAGIC;
use bytes::{Bytes, BytesMut};
use futures::future::join;
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::backup::ArchiveReport;
use operator_api::cluster::BackupSource;
use operator_core::backup::pack_retention::PackSettings;
use operator_core::backup::{
    ArchiveSelector, ENCRYPTED_SUFFIX, Failure, Identities, IdentityImport, Reason, Series,
};
use operator_core::cluster::status::short_revision;
use operator_core::condition::whole_seconds;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::directory::PARTIAL;
use super::incremental::{PackUpload, concurrent_backup_error};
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
    #[serde(default)]
    pub(crate) packs: PackSettings,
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
        let open = |known: Option<Bytes>| download_state(admin, &self.brokers, known);
        self.run_with(store, seal, identities, open).await
    }

    /// Like [`Self::run`], with `open` in place of [`download_state`].
    pub(super) async fn run_with<F: Future<Output = Result<(String, ByteStream), Failure>>>(
        &self,
        store: &ArchiveStore,
        seal: Option<&EncryptionKeys>,
        identities: &Identities,
        open: impl FnOnce(Option<Bytes>) -> F,
    ) -> Result<ArchiveReport, Failure> {
        let (series, mut listing) = (&self.series, store.list().await?);
        let (id, predecessor) = (&identities.cluster_id, self.predecessor.as_deref());
        // Another cluster's series must stay untouched.
        series.next_name(&listing, id, predecessor, Timestamp::now())?;
        for left in &listing {
            if left.strip_suffix(PARTIAL).is_some_and(|name| series.contains(name)) {
                store.remove(left).await?;
            }
        }
        let mut packs = PackUpload::start(store, series, seal, self.packs).await?;
        let known = packs.is_incremental.then(|| packs.known_packs().encode().into());
        let (revision, mut state) = open(known).await?;
        let at = Timestamp::now();
        let earliest = Timestamp::from_second(packs.time).unwrap_or(at).max(at);
        let name = series.next_name(&listing, id, predecessor, earliest)?
            + seal.map_or("", |_| ENCRYPTED_SUFFIX);
        listing.push(name.clone());
        packs.time = series.archive_times(&listing).pop().unwrap_or(packs.time);

        let mut start = BytesMut::new();
        archive::fill_buffer(&mut start, &mut state, INCREMENTAL_MAGIC.len()).await?;
        let is_incremental = start.starts_with(INCREMENTAL_MAGIC);
        let (out, mut received) = tokio::sync::mpsc::channel(1);
        let rest = futures::stream::poll_fn(move |context| received.poll_recv(context)).boxed();
        let pieces = match is_incremental {
            true => archive::assemble_incremental(identities, &series.pack_directory(), rest),
            false => archive::assemble(identities, rest),
        };
        let extracted =
            packs.extract_packs(archive::prepend(start.freeze(), state), is_incremental, out);
        let ((), written) =
            join(extracted, write_verified(store, seal, &name, pieces, revision, at)).await;
        let mut report = match written {
            Err(failure) if failure.reason == Reason::DestinationFull => {
                // The first failure is the one to report.
                let _ = packs.abandon().await;
                return Err(failure);
            }
            written => written?,
        };
        report.bytes += packs.written_bytes();
        // A later backup that finished first may have deleted packs of this one.
        if is_incremental && series.archive_times(&store.list().await?).pop() > Some(packs.time) {
            return store.remove(&name).await.and(Err(concurrent_backup_error()));
        }
        let context = format!("{name} was saved, but an old archive could not be removed");
        for expired in series.expired_archives(&listing, self.keep) {
            store.remove(expired).await.map_err(|failure| failure.with_context(&context))?;
        }
        packs.remove_garbage().await.map_err(|failure| failure.with_context(context))?;
        Ok(report)
    }
}

/// Writes an archive and reads it back. An archive that fails the check is removed.
pub(super) async fn write_verified(
    store: &ArchiveStore,
    seal: Option<&EncryptionKeys>,
    name: &str,
    pieces: ByteStream,
    revision: String,
    at: Timestamp,
) -> Result<ArchiveReport, Failure> {
    let (pieces, keys) = match seal {
        Some(seal) => (encryption::encrypt(pieces, seal)?, &seal.reader),
        None => (pieces, &PrivateKeys::from_files(&[])),
    };
    let bytes = Arc::new(AtomicU64::new(0));
    let total = Arc::clone(&bytes);
    store
        .write(name, with_progress(pieces, Arc::new(move |n| total.store(n, Ordering::Relaxed))))
        .await?;
    if let Err(failure) = async { archive::verify(store.read(name).await?, keys).await }.await {
        let _ = store.remove(name).await;
        return Err(failure.with_context("cannot verify the new archive"));
    }
    let (at, bytes) = (Time(whole_seconds(at)), bytes.load(Ordering::Relaxed));
    Ok(ArchiveReport { name: name.to_owned(), at, bytes, revision })
}

pub(super) fn with_progress(pieces: ByteStream, progress: Progress) -> ByteStream {
    let mut bytes = 0;
    let count = move |piece: &Bytes| {
        bytes += piece.len() as u64;
        progress(bytes);
    };
    pieces.inspect_ok(count).boxed()
}

fn broker_failure(error: AdminError) -> Failure {
    Reason::BrokerFailed.with_message(error.with_causes())
}

async fn retry_for<T, F>(within: Duration, attempt: impl Fn() -> F) -> Result<T, Failure>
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
/// last acknowledged messages. With the encoded `known` packs, the state may be incremental.
pub(super) async fn download_state(
    admin: &HttpsAdmin,
    brokers: &[BrokerEndpoint],
    known: Option<Bytes>,
) -> Result<(String, ByteStream), Failure> {
    let rank = |s: &BrokerStatus| (s.raft.role == Role::Leader, s.ready, s.raft.term);
    let known = known.as_ref();
    let attempt = || async move {
        let questions: Vec<_> = brokers.iter().map(|broker| admin.status(broker)).collect();
        let answers = futures::future::join_all(questions).await.into_iter().zip(brokers);
        let best = answers.max_by_key(|(status, _)| status.as_ref().ok().map(rank));
        let (status, broker) =
            best.ok_or_else(|| Reason::BrokerFailed.with_message("no broker is running"))?;
        let status = status.map_err(broker_failure)?;
        let revision = short_revision(&status.policy.enforced_revision);
        let state = admin.download_backup(broker, known.cloned()).await.map_err(broker_failure)?;
        Ok((revision, state.map_err(broker_failure).boxed()))
    };
    retry_for(BACKUP_STARTS_WITHIN, attempt).await
}

/// Selects and verifies an archive, and returns its identities.
pub(crate) async fn fetch_identities(
    store: &ArchiveStore,
    keys: &PrivateKeys,
    series: &Series,
    source: &BackupSource,
) -> Result<IdentityImport, Failure> {
    let (at, listing) = (ArchiveSelector::parse(source.at.as_deref())?, store.list().await?);
    let name = series.select_archive(&listing, &at)?;
    let identities =
        archive::verify_with_packs(store, name, keys).await.map_err(|mut failure| {
            if let (Reason::ArchiveDamaged, Some(older)) =
                (failure.reason, series.previous_archive(&listing, name))
            {
                failure.message += &format!(": set foundedFrom.backup.at to {older}");
            }
            failure.with_context(name)
        })?;
    let identities = identities.ok_or_else(|| {
        Reason::InvalidSource.with_message(format!(
            "{name} holds no identities: set foundedFrom to Backup and use `kubectl mqtt restore`"
        ))
    })?;
    let (found, wanted) = (&identities.cluster, &series.cluster);
    if found != wanted {
        return Err(Reason::ForeignArchive.with_message(format!(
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
    let answers = || async move { admin.status(broker).await.map_err(broker_failure) };
    retry_for(RESTORE_STARTS_WITHIN, answers).await?;
    let (_, state) = archive::open(store, name, store.read(name).await?, keys).await?;
    let state = with_progress(state, progress);
    let unread = Arc::new(OnceLock::new());
    let noted = Arc::clone(&unread);
    let state = state.map_err(move |f| std::io::Error::other(noted.get_or_init(|| f).clone()));
    // A new cluster has a new clusterID, so every backup is foreign to its brokers.
    let restored = admin.restore(broker, true, state).await;
    restored.map_err(|error| unread.get().cloned().unwrap_or_else(|| broker_failure(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_or_truncated_state_stream_leaves_no_archive() {
        let dir = tempfile::tempdir().unwrap();
        let store = ArchiveStore::Directory(dir.path().to_owned());
        let broken = (Err(Reason::BrokerFailed.with_message("gone")), Reason::BrokerFailed);
        for (piece, reason) in [broken, (Ok("DUNLIN-BACKUP\n".into()), Reason::ArchiveDamaged)] {
            let pieces =
                archive::assemble(&Identities::default(), futures::stream::iter([piece]).boxed());
            let written =
                write_verified(&store, None, "a.backup", pieces, String::new(), Timestamp::now())
                    .await;
            assert_eq!(written.unwrap_err().reason, reason);
            assert!(store.list().await.unwrap().is_empty());
        }
    }
}
