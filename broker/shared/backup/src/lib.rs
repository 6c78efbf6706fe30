//! The backup file format: a header, the replicated state and a checksum. Pure.
//!
//! The admin API sends and receives these files. The encoding of the state itself is defined by
//! `broker_core::cluster_state::StateSnapshot`.
//!
//! Layout, little endian: `DUNLIN-BACKUP\n`, `[u16 format]`, `[u32 length][header as JSON]`, then
//! parts of the state, each `[u32 length][bytes]`, then `[u32 0]` and the SHA-256 of all preceding
//! bytes. A backup can therefore be streamed, and truncation is detected.
//!
//! An incremental backup starts with `DUNLIN-PACKED\n`. The top byte of each length is the kind of
//! [`Part`]. Replacing each pack reference with the pack's data gives the state of a full backup.

mod packs;
mod read;
mod write;

#[cfg(test)]
mod backup_test;

pub use packs::{Chunks, KnownPacks, PackId, PackReference, Packer};
pub use read::{BackupReader, Part};
pub use write::BackupWriter;

/// The `cluster_id` of a backup imported from `mosquitto.db`, which belongs to no cluster.
pub const IMPORTED_CLUSTER_ID: &str = "mosquitto";

/// The magic bytes at the start of an incremental backup.
pub const INCREMENTAL_MAGIC: &[u8; 14] = b"DUNLIN-PACKED\n";

/// The magic bytes at the start of a full backup.
const MAGIC: &[u8; 14] = b"DUNLIN-BACKUP\n";

/// The current format version. Earlier versions can also be read.
const FORMAT: u16 = 1;

const HEADER_BYTES_MAX: u32 = 64 << 10;

/// The size of a SHA-256 digest.
const DIGEST_BYTES: usize = 32;

/// The kinds of parts, as bits of their length.
mod kind {
    pub(crate) const MASK: u32 = 0xff << 24;
    pub(crate) const STATE: u32 = 0;
    pub(crate) const PACK_DATA: u32 = 1 << 24;
    pub(crate) const REFERENCE: u32 = 2 << 24;
}

/// An error reading a backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file is not a backup.
    #[error(
        "not a backup file: use a file from an MqttBackup, `kubectl mqtt backup`, `mqtt-operator \
         import` or GET /v1/backup"
    )]
    Foreign,
    /// The backup was written by a newer release.
    #[error(
        "the backup has format {found}, this broker reads up to {FORMAT}: restore it with a newer \
         broker"
    )]
    NewerFormat {
        /// The backup's format version.
        found: u16,
    },
    /// The backup is truncated or corrupt.
    #[error("the backup is damaged: {what}; use another copy or an older backup")]
    Damaged {
        /// A description of the damage.
        what: &'static str,
    },
}
