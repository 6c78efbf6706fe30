//! The pack directory of a series: reading, garbage collection and reassembly of a backup. IO.
//!
//! A pack contains its reference and then its chunks. It is encrypted like its archive.

use std::collections::VecDeque;
use std::io::{self, Write as _};

use broker_backup::{BackupReader, BackupWriter, PackReference, Part};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use operator_core::backup::pack_retention::{Catalogue, PackFile, file_time};
use operator_core::backup::{Failure, Reason, Series};

use super::archive::{damaged_error, invalid_backup_error};
use super::directory::PARTIAL;
use super::keys::PrivateKeys;
use super::store::ArchiveStore;
use super::{ByteStream, encryption};

/// The maximum size of a pack or index, which is held in memory.
pub(super) const FILE_BYTES_MAX: usize = 128 << 20;

pub(super) fn once(bytes: impl Into<Bytes>) -> ByteStream {
    futures::stream::iter([Ok(bytes.into())]).boxed()
}

/// Reads a pack or index into memory.
pub(super) async fn read_to_end(mut pieces: ByteStream) -> Result<Vec<u8>, Failure> {
    let mut content = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        if content.len() + piece.len() > FILE_BYTES_MAX {
            return Err(damaged_error("a pack is too large"));
        }
        content.extend_from_slice(&piece);
    }
    Ok(content)
}

/// A directory of packs and indexes.
pub(super) struct PackDirectory {
    pub(super) store: ArchiveStore,
    pub(super) name: String,
}

impl PackDirectory {
    pub(super) async fn list(&self) -> Result<Vec<String>, Failure> {
        self.store.list_in(&self.name).await
    }

    pub(super) async fn read(&self, file: &str) -> Result<Vec<u8>, Failure> {
        read_to_end(self.store.read(&format!("{}/{file}", self.name)).await?).await
    }

    /// Like [`Self::read`], but an unreadable file is empty unless the whole destination fails.
    pub(super) async fn read_or_empty(&self, file: &str) -> Result<Vec<u8>, Failure> {
        match self.read(file).await {
            Ok(content) => Ok(content),
            Err(_) => self.store.list().await.map(|_| Vec::new()),
        }
    }

    /// Returns the verified and decrypted chunks of a pack.
    pub(super) async fn read_pack(
        &self,
        file: PackFile,
        reference: PackReference,
        keys: &PrivateKeys,
    ) -> Result<Bytes, Failure> {
        let content = self.read(&file.to_string()).await?;
        if file.matches(&content) {
            let plain = read_to_end(encryption::decrypt_any(once(content), keys).await?).await?;
            if plain.starts_with(&reference.0) {
                return Ok(Bytes::from(plain).slice(reference.0.len()..));
            }
        }
        Err(damaged_error(&format!("{}/{file} is modified or truncated", self.name)))
    }

    /// Reads the catalogue, and removes the partial files of backups before the time `before`.
    pub(super) async fn load_catalogue(
        &self,
        series: &Series,
        before: i64,
    ) -> Result<Catalogue, Failure> {
        let archives = series.archive_times(&self.store.list().await?);
        let listing = match self.list().await {
            // A series without packs needs no permission for the directory.
            Err(failure) if failure.reason == Reason::AccessDenied => Vec::new(),
            listed => listed?,
        };
        for name in &listing {
            if name.ends_with(PARTIAL) && file_time(name).is_some_and(|time| time <= before) {
                self.remove(name).await?;
            }
        }
        let mut catalogue = Catalogue::new(&archives, &listing);
        drop(listing);
        for name in catalogue.indexes().clone() {
            catalogue.add_index(&name, &self.read_or_empty(&name).await?);
        }
        Ok(catalogue)
    }

    pub(super) async fn remove_garbage(&self, catalogue: &Catalogue) -> Result<(), Failure> {
        for name in catalogue.files_to_delete() {
            self.remove(&name).await?;
        }
        Ok(())
    }

    pub(super) async fn remove(&self, file: &str) -> Result<(), Failure> {
        self.store.remove(&format!("{}/{file}", self.name)).await
    }

    /// Converts an incremental backup to a full one, reading one pack at a time.
    pub(super) async fn expand_to_full(
        self,
        state: ByteStream,
        keys: &PrivateKeys,
    ) -> Result<ByteStream, Failure> {
        let mut files =
            Vec::from_iter(self.list().await?.iter().filter_map(|n| PackFile::parse(n)));
        files.sort_unstable();
        let start = (self, files, keys.clone(), Rewriter::start(state, false).await?);
        let pieces = futures::stream::try_unfold(Some(start), |next| async move {
            let Some((directory, files, keys, mut backup)) = next else { return Ok(None) };
            let bytes = match backup.next().await? {
                Some(Part::State(bytes)) => bytes,
                Some(Part::Reference(pack)) => directory.read_any_copy(&files, pack, &keys).await?,
                Some(Part::PackData(_)) => {
                    return Err(damaged_error("it contains an unexpected part"));
                }
                None => return Ok(Some((backup.finish()?, None))),
            };
            Ok(Some((backup.put_state(&bytes)?, Some((directory, files, keys, backup)))))
        });
        Ok(pieces.boxed())
    }

    /// Opens any intact copy of a pack among the sorted `files`.
    async fn read_any_copy(
        &self,
        files: &[PackFile],
        pack: PackReference,
        keys: &PrivateKeys,
    ) -> Result<Bytes, Failure> {
        let (id, name) = (pack.id(), &self.name);
        let mut failure = damaged_error(&format!(
            "pack {} is missing from {name}, the directory that must be next to the archive",
            data_encoding::HEXLOWER.encode(&id)
        ));
        let copies = files.partition_point(|f| f.id < id)..files.partition_point(|f| f.id <= id);
        for file in &files[copies] {
            match self.read_pack(*file, pack, keys).await {
                Ok(chunks) => return Ok(chunks),
                Err(latest) => failure = latest,
            }
        }
        Err(failure)
    }
}

/// Reads an incremental backup, and writes another with the same header. The output gets its
/// checksum only after that of the input is verified.
pub(super) struct Rewriter {
    input: ByteStream,
    reader: BackupReader,
    parts: VecDeque<Part>,
    writer: BackupWriter<Vec<u8>>,
}

fn write_failure(error: io::Error) -> Failure {
    Reason::JobFailed.with_message(format!("cannot encode the backup: {error}"))
}

impl Rewriter {
    pub(super) async fn start(
        mut input: ByteStream,
        is_incremental: bool,
    ) -> Result<Self, Failure> {
        let mut reader = BackupReader::incremental();
        let writer = loop {
            match reader.header() {
                Some(header) if is_incremental => {
                    break BackupWriter::incremental(Vec::new(), header);
                }
                Some(header) => break BackupWriter::new(Vec::new(), header),
                None => {}
            }
            let piece =
                input.try_next().await?.ok_or_else(|| damaged_error("its end is missing"))?;
            reader.push(&piece).map_err(invalid_backup_error)?;
        };
        let parts = reader.take_parts().into();
        Ok(Self { input, reader, parts, writer: writer.map_err(write_failure)? })
    }

    pub(super) async fn next(&mut self) -> Result<Option<Part>, Failure> {
        while self.parts.is_empty()
            && let Some(piece) = self.input.try_next().await?
        {
            self.reader.push(&piece).map_err(invalid_backup_error)?;
            self.parts = self.reader.take_parts().into();
        }
        Ok(self.parts.pop_front())
    }

    /// Returns the output that is ready, as do the methods below.
    pub(super) fn put_state(&mut self, bytes: &[u8]) -> Result<Bytes, Failure> {
        self.writer.write_all(bytes).map_err(write_failure)?;
        Ok(std::mem::take(self.writer.output()).into())
    }

    pub(super) fn put_reference(&mut self, pack: &PackReference) -> Result<Bytes, Failure> {
        self.writer.put_reference(pack).map_err(write_failure)?;
        self.put_state(&[])
    }

    pub(super) fn finish(self) -> Result<Bytes, Failure> {
        self.reader.finish().map_err(invalid_backup_error)?;
        self.writer.finish().map(Bytes::from).map_err(write_failure)
    }
}
