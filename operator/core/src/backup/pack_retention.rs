//! Decides which packs a backup may reuse, and which files it may delete. Pure. See ADR 10.
//!
//! A series has one directory of packs and indexes. An index lists the packs of one archive, so no
//! decision needs a private key. Every file name starts with the time in its archive's name.
//!
//! Backups need no lock, because a pack is never both reusable and garbage. It is reusable while
//! every index since its creation lists it, and a backup commits its archive only if no other index
//! has appeared since it started.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use broker_backup::PackId;
use data_encoding::HEXLOWER;
use operator_api::backup::{SELF_CONTAINED_ANNOTATION, VERIFY_BYTES_ANNOTATION};
use operator_api::{MqttBackup, measure};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Failure, Reason};

/// The size of an archive without its packs that fits into one S3 upload.
pub const ARCHIVE_BYTES_MAX: u64 = 256 << 30;
/// The size of streams whose packs fit into one S3 listing.
pub const STREAM_BYTES_MAX: u64 = 8 << 40;

const INDEX_SUFFIX: &str = ".index";

/// How an MqttBackup uses packs, from its annotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackSettings {
    /// Whether each archive is a single file; `None` keeps the format of the series.
    pub is_self_contained: Option<bool>,
    /// The approximate size of the indexed packs that one backup verifies.
    pub verified_bytes: u64,
}

impl Default for PackSettings {
    fn default() -> Self {
        Self { is_self_contained: None, verified_bytes: 256 << 30 }
    }
}

impl PackSettings {
    /// Reads the annotations.
    ///
    /// # Errors
    /// The amount is not a quantity.
    pub fn of(backup: &MqttBackup) -> Result<Self, Failure> {
        let annotation = |name: &str| backup.metadata.annotations.as_ref()?.get(name);
        let default = Some(Self::default().verified_bytes);
        let bytes = annotation(VERIFY_BYTES_ANNOTATION).map_or(default, |it| measure::bytes(it));
        let advice =
            format!("set the annotation {VERIFY_BYTES_ANNOTATION} to an amount such as 10Gi");
        Ok(Self {
            is_self_contained: annotation(SELF_CONTAINED_ANNOTATION).map(|it| it == "true"),
            verified_bytes: bytes.ok_or(Reason::JobFailed.with_message(advice))?,
        })
    }
}

fn checksum(content: &[u8]) -> [u8; 16] {
    let digest = Sha256::digest(content);
    std::array::from_fn(|at| digest[at])
}

fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// The time, in Unix seconds, at the start of a file name in the pack directory.
#[must_use]
pub fn file_time(name: &str) -> Option<i64> {
    name.split_once('-')?.0.parse().ok()
}

/// A stored pack, named `<time>-<ID>-<size>-<checksum>.pack`. Ordered by ID, and then by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PackFile {
    /// The ID that archives refer to. A replacement for a damaged file has the same one.
    pub id: PackId,
    time: i64,
    /// The file size.
    pub bytes: u32,
    /// Covers the stored bytes, so an encrypted pack can be verified without a key.
    checksum: [u8; 16],
}

impl PackFile {
    /// The file that the backup of `time` stores `content` in.
    #[must_use]
    pub fn new(id: PackId, time: i64, content: &[u8]) -> Self {
        Self { id, time, bytes: content.len() as u32, checksum: checksum(content) }
    }

    /// Parses a file name; `None` for any other file.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let parts = Vec::from_iter(name.strip_suffix(".pack")?.split('-'));
        let [time, id, bytes, checksum] = parts[..] else { return None };
        let (time, bytes) = (time.parse().ok()?, bytes.parse().ok()?);
        Some(Self { id: from_hex(id)?, time, bytes, checksum: from_hex(checksum)? })
    }

    /// Whether `content` is the file's original content.
    #[must_use]
    pub fn matches(&self, content: &[u8]) -> bool {
        *self == Self::new(self.id, self.time, content)
    }
}

impl fmt::Display for PackFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, checksum) = (HEXLOWER.encode(&self.id), HEXLOWER.encode(&self.checksum));
        write!(f, "{}-{id}-{}-{checksum}.pack", self.time, self.bytes)
    }
}

/// The packs of one archive, named `<time>-<checksum>.index`. The first line has the round and a
/// nonce, and each further line a file name.
#[derive(Clone, Debug, Default)]
pub struct PackIndex {
    /// Counts the backups of the series.
    pub round: u64,
    /// The packs.
    pub files: BTreeSet<PackFile>,
}

impl PackIndex {
    /// Whether a file of this name is an index.
    #[must_use]
    pub fn is_index_name(name: &str) -> bool {
        name.ends_with(INDEX_SUFFIX) && file_time(name).is_some()
    }

    /// Returns the file name and content. `nonce` distinguishes concurrent backups.
    #[must_use]
    pub fn encode(&self, time: i64, nonce: u64) -> (String, String) {
        let mut text = format!("{} {nonce}\n", self.round);
        text.extend(self.files.iter().map(|file| format!("{file}\n")));
        (Self::name(time, text.as_bytes()), text)
    }

    fn name(time: i64, content: &[u8]) -> String {
        format!("{time}-{}{INDEX_SUFFIX}", HEXLOWER.encode(&checksum(content)))
    }

    fn decode(name: &str, content: &[u8]) -> Option<Self> {
        let is_intact = Self::name(file_time(name)?, content) == name;
        let mut lines = std::str::from_utf8(content).ok().filter(|_| is_intact)?.lines();
        let round = lines.next()?.split_once(' ')?.0.parse().ok()?;
        Some(Self { round, files: lines.map(PackFile::parse).collect::<Option<_>>()? })
    }
}

/// A series' packs and indexes at one moment.
#[derive(Debug, Default)]
pub struct Catalogue {
    /// Each pack, and whether it is reusable.
    packs: BTreeMap<PackFile, bool>,
    indexes: BTreeSet<String>,
    oldest_archive: Option<i64>,
    /// The times of the archives and indexes whose packs are unknown, once for each file.
    unknown: Vec<i64>,
    /// The packs that an archive needs, or will need if its backup is still running.
    needed: BTreeSet<PackId>,
    /// The newest intact index, and its time.
    newest: (i64, PackIndex),
}

impl Catalogue {
    /// Starts from the times of the archives and a later listing of the pack directory. Pass each
    /// of [`Self::indexes`] to [`Self::add_index`].
    #[must_use]
    pub fn new(archives: &[i64], listing: &[String]) -> Self {
        let packs = listing.iter().filter_map(|name| Some((PackFile::parse(name)?, true)));
        let indexes =
            BTreeSet::from_iter(listing.iter().filter(|n| PackIndex::is_index_name(n)).cloned());
        let indexed = BTreeSet::from_iter(indexes.iter().filter_map(|name| file_time(name)));
        Self {
            packs: packs.collect(),
            indexes,
            oldest_archive: archives.iter().copied().min(),
            unknown: archives.iter().copied().filter(|time| !indexed.contains(time)).collect(),
            ..Self::default()
        }
    }

    /// The file names of the indexes.
    #[must_use]
    pub const fn indexes(&self) -> &BTreeSet<String> {
        &self.indexes
    }

    /// Records the content of an index, which is empty if it can't be read.
    pub fn add_index(&mut self, name: &str, content: &[u8]) {
        let (time, is_expired) = (file_time(name).unwrap_or(0), self.is_expired(name));
        let Some(index) = PackIndex::decode(name, content) else {
            self.unknown.extend((!is_expired).then_some(time));
            return;
        };
        for (file, is_reusable) in &mut self.packs {
            *is_reusable &= file.time > time || index.files.contains(file);
        }
        if !is_expired {
            self.needed.extend(index.files.iter().map(|file| file.id));
        }
        if time >= self.newest.0 {
            self.newest = (time, index);
        }
    }

    /// An index without an archive may belong to a running backup, so it expires only when that
    /// archive would have.
    fn is_expired(&self, index: &str) -> bool {
        file_time(index) < self.oldest_archive
    }

    /// Whether there are any packs.
    #[must_use]
    pub fn has_packs(&self) -> bool {
        !self.packs.is_empty()
    }

    /// Whether the series is new or has used packs. Scripts may rely on the single files of another.
    #[must_use]
    pub fn is_incremental(&self) -> bool {
        self.oldest_archive.is_none() || self.has_packs() || !self.indexes.is_empty()
    }

    /// The newest intact index; empty if there is none.
    #[must_use]
    pub const fn newest_index(&self) -> &PackIndex {
        &self.newest.1
    }

    /// The earliest time for a new backup, which must be later than all files.
    #[must_use]
    pub fn next_time(&self) -> i64 {
        let indexes = self.indexes.iter().filter_map(|name| file_time(name));
        let latest = self.packs.keys().map(|file| file.time).chain(indexes).max();
        latest.unwrap_or(0).saturating_add(1)
    }

    /// The reusable packs, and whether to verify each first. Large series are verified in rotation,
    /// but the packs of an interrupted backup always.
    #[must_use]
    pub fn reusable_packs(&self, verified_bytes: u64) -> Vec<(PackFile, bool)> {
        let files = || self.packs.iter().filter(|(_, is_reusable)| **is_reusable).map(|(f, _)| *f);
        let bytes: u64 = files().map(|file| u64::from(file.bytes)).sum();
        let (rounds, (time, index)) =
            (bytes.div_ceil(verified_bytes.max(1)).clamp(1, 256), &self.newest);
        let is_due = |file: PackFile| {
            verified_bytes > 0 && u64::from(file.id[0]) % rounds == index.round % rounds
        };
        files().map(|file| (file, file.time > *time || is_due(file))).collect()
    }

    /// The files to delete, in order. An archive without an intact index may need any older pack.
    #[must_use]
    pub fn files_to_delete(&self) -> Vec<String> {
        let unknown = self.unknown.iter().copied().max();
        let is_replaced = |file: &PackFile| {
            let next = self.newest_index().files.range(*file..).next();
            next.is_some_and(|next| {
                next.id == file.id && next.time > file.time && self.packs.contains_key(next)
            })
        };
        let packs = self.packs.iter().filter(|&(file, is_reusable)| {
            let is_needed = self.needed.contains(&file.id) && !is_replaced(file);
            !is_reusable && !is_needed && Some(file.time) > unknown
        });
        let indexes = self.indexes.iter().filter(|name| self.is_expired(name));
        packs.map(|(file, _)| file.to_string()).chain(indexes.cloned()).collect()
    }
}
