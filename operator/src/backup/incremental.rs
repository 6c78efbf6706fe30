//! The packs of one backup: verifies the stored ones, writes new ones and records the index. IO.

use std::collections::{BTreeMap, BTreeSet};

use broker_backup::{KnownPacks, PackId, PackReference, Part};
use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use operator_core::backup::pack_retention::{Catalogue, PackFile, PackIndex, PackSettings};
use operator_core::backup::{Failure, Reason, Series};
use tokio::sync::mpsc;

use super::keys::{EncryptionKeys, PrivateKeys};
use super::packs::{FILE_BYTES_MAX, PackDirectory, Rewriter, once, read_to_end};
use super::store::ArchiveStore;
use super::{ByteStream, encryption};

/// The number of stored packs that are verified concurrently.
const READS_MAX: usize = 4;

/// The channel to the writer of the archive.
type Output = mpsc::Sender<Result<Bytes, Failure>>;

pub(super) fn concurrent_backup_error() -> Failure {
    Reason::DestinationFailed.with_message(
        "another backup of this series ran at the same time: if this recurs, give each Kubernetes \
         cluster its own destination",
    )
}

/// One backup's changes to the pack directory.
pub(super) struct PackUpload<'a> {
    series: &'a Series,
    encryption: Option<&'a EncryptionKeys>,
    directory: PackDirectory,
    /// The directory when the backup started.
    catalogue: Catalogue,
    reusable: BTreeMap<PackId, PackFile>,
    written: Vec<(PackFile, PackReference)>,
    used: BTreeSet<PackFile>,
    /// The name of this backup's index, once it is stored.
    index: Option<String>,
    /// Whether the archive may use packs. It then always gets an index, which marks the series.
    pub(super) is_incremental: bool,
    /// The time in the archive's name, in Unix seconds; initially the earliest permitted one.
    pub(super) time: i64,
}

impl<'a> PackUpload<'a> {
    /// Finds the stored packs that are intact.
    pub(super) async fn start(
        store: &ArchiveStore,
        series: &'a Series,
        encryption: Option<&'a EncryptionKeys>,
        settings: PackSettings,
    ) -> Result<Self, Failure> {
        let directory = PackDirectory { store: store.clone(), name: series.pack_directory() };
        let catalogue = directory.load_catalogue(series, i64::MAX).await?;
        // Frees the space of manually deleted archives. The pass after the backup reports failures.
        let _ = directory.remove_garbage(&catalogue).await;
        let mut reusable = BTreeMap::new();
        let (due, trusted): (Vec<_>, _) =
            catalogue.reusable_packs(settings.verified_bytes).into_iter().partition(|pack| pack.1);
        reusable.extend(trusted.into_iter().map(|(file, _)| (file.id, file)));
        for batch in due.chunks(READS_MAX) {
            let checks =
                Vec::from_iter(batch.iter().map(|(file, _)| verify_pack_file(&directory, *file)));
            let intact = try_join_all(checks).await?;
            reusable.extend(intact.into_iter().flatten().map(|file| (file.id, file)));
        }
        let packs =
            catalogue.newest_index().files.iter().filter(|f| !reusable.contains_key(&f.id)).count();
        if packs > 0 {
            tracing::warn!(
                directory = directory.name,
                packs,
                "backup packs are missing or damaged, and are written again if the streams still \
                 contain them: check the destination"
            );
        }
        let (written, used, time) = (Vec::new(), BTreeSet::new(), catalogue.next_time());
        Ok(Self {
            is_incremental: settings.is_self_contained.map_or(catalogue.is_incremental(), |it| !it),
            series,
            encryption,
            directory,
            catalogue,
            reusable,
            written,
            used,
            index: None,
            time,
        })
    }

    /// The request to the broker. A lost pack keeps its ID, which also repairs earlier archives.
    pub(super) fn known_packs(&self) -> KnownPacks {
        let mut packs =
            BTreeMap::from_iter(self.catalogue.newest_index().files.iter().map(|f| (f.id, false)));
        packs.extend(self.reusable.keys().map(|id| (*id, true)));
        KnownPacks { scope: self.encryption.map_or([0; 32], |seal| seal.fingerprint), packs }
    }

    /// The total size of the new packs.
    pub(super) fn written_bytes(&self) -> u64 {
        self.written.iter().map(|(file, _)| u64::from(file.bytes)).sum()
    }

    /// Stores the packs in `state`, and sends the rest to `out`. That ends without an error, which
    /// commits the archive, only after the index is stored.
    pub(super) async fn extract_packs(
        &mut self,
        mut state: ByteStream,
        is_incremental: bool,
        out: Output,
    ) {
        let work = async {
            if is_incremental {
                self.store_packs(state, &out).await?;
            } else {
                while let Some(piece) = state.try_next().await? {
                    send(&out, piece).await?;
                }
            }
            self.commit().await
        };
        if let Err(failure) = work.await {
            // If the writer has stopped, it reports its own failure.
            let _ = out.send(Err(failure)).await;
        }
    }

    async fn store_packs(&mut self, state: ByteStream, out: &Output) -> Result<(), Failure> {
        let (mut backup, mut data) = (Rewriter::start(state, true).await?, Vec::new());
        let malformed =
            || Reason::BrokerFailed.with_message("the broker sent an invalid pack: try again");
        while let Some(part) = backup.next().await? {
            match part {
                Part::State(bytes) => send(out, backup.put_state(&bytes)?).await?,
                Part::PackData(_) if data.len() > FILE_BYTES_MAX => return Err(malformed()),
                Part::PackData(bytes) => data.extend_from_slice(&bytes),
                Part::Reference(pack) => {
                    let file = match data.is_empty() {
                        true => *self.reusable.get(&pack.id()).ok_or_else(malformed)?,
                        false => self.store_pack(pack, &data).await?,
                    };
                    data.clear();
                    self.used.insert(file);
                    send(out, backup.put_reference(&pack)?).await?;
                }
            }
        }
        send(out, backup.finish()?).await
    }

    async fn store_pack(&mut self, pack: PackReference, data: &[u8]) -> Result<PackFile, Failure> {
        let mut content = [pack.0.as_slice(), data].concat();
        if let Some(seal) = self.encryption {
            content = read_to_end(encryption::encrypt(once(content), seal)?).await?;
        }
        let file = PackFile::new(pack.id(), self.time, &content);
        self.directory.store.put(&self.directory.name, &file.to_string(), content.into()).await?;
        self.written.push((file, pack));
        Ok(file)
    }

    async fn commit(&mut self) -> Result<(), Failure> {
        if !self.is_incremental && !self.catalogue.has_packs() {
            return Ok(());
        }
        // A backup that has already lost must not make the winner's packs unusable with its index.
        self.check_directory("").await?;
        let no_keys = PrivateKeys::from_files(&[]);
        let keys = self.encryption.map_or(&no_keys, |seal| &seal.reader);
        for (file, pack) in &self.written {
            let opened = self.directory.read_pack(*file, *pack, keys).await;
            opened.map_err(|failure| failure.with_context("cannot verify a new pack"))?;
        }
        let index = self.store_index(self.used.clone()).await?;
        self.index = Some(index.clone());
        self.check_directory(&index).await
    }

    /// Fails if an index other than `own` has appeared, or a pack of this backup has disappeared.
    async fn check_directory(&self, own: &str) -> Result<(), Failure> {
        let listing = self.directory.list().await?;
        let mut others =
            listing.iter().filter(|name| PackIndex::is_index_name(name) && *name != own);
        if others.any(|name| !self.catalogue.indexes().contains(name)) {
            return Err(concurrent_backup_error());
        }
        let packs = listing.iter().filter_map(|name| PackFile::parse(name));
        if packs.filter(|file| self.used.contains(file)).count() < self.used.len() {
            return Err(Reason::DestinationFailed.with_message(format!(
                "packs were deleted from {} during the backup: exclude it from lifecycle rules",
                self.directory.name
            )));
        }
        Ok(())
    }

    async fn store_index(&self, files: BTreeSet<PackFile>) -> Result<String, Failure> {
        let nonce = ring::rand::generate::<[u8; 8]>(&ring::rand::SystemRandom::new())
            .map_err(|_| Reason::JobFailed.with_message("cannot generate a random number"))?
            .expose();
        let round = self.catalogue.newest_index().round.wrapping_add(1);
        let (name, text) = PackIndex { round, files }.encode(self.time, u64::from_le_bytes(nonce));
        self.directory.store.put(&self.directory.name, &name, text.into()).await.map(|()| name)
    }

    /// Deletes the packs of this and earlier unfinished backups, which a retry would reuse.
    pub(super) async fn abandon(self) -> Result<(), Failure> {
        let indexed = &self.catalogue.newest_index().files;
        if !self.written.is_empty() || self.reusable.values().any(|file| !indexed.contains(file)) {
            self.store_index(indexed.clone()).await?;
            // If only the archive did not fit, its index would keep the packs.
            if let Some(index) = &self.index {
                self.directory.remove(index).await?;
            }
        }
        self.remove_garbage().await
    }

    /// Deletes the packs that no archive needs.
    pub(super) async fn remove_garbage(self) -> Result<(), Failure> {
        drop((self.catalogue, self.reusable, self.used));
        let catalogue = self.directory.load_catalogue(self.series, self.time).await?;
        self.directory.remove_garbage(&catalogue).await
    }
}

async fn verify_pack_file(
    directory: &PackDirectory,
    file: PackFile,
) -> Result<Option<PackFile>, Failure> {
    Ok(file.matches(&directory.read_or_empty(&file.to_string()).await?).then_some(file))
}

async fn send(out: &Output, piece: Bytes) -> Result<(), Failure> {
    out.send(Ok(piece))
        .await
        .map_err(|_| Reason::JobFailed.with_message("cannot write the archive"))
}
