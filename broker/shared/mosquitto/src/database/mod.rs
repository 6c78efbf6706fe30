//! Reads and writes `mosquitto.db`: retained messages, sessions, subscriptions and queues. Pure.
//!
//! The SQLite plugin stores the same data in tables, whose rows are converted to chunks.
//!
//! `mosquitto.db` is a header followed by chunks, each with a type and length. It has no checksum
//! or end marker. Integers are big endian, except that 64-bit ones use host byte order.

mod chunk;
mod message;
mod read;
mod sqlite;
mod sqlite_plugin;
mod write;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use broker_core::cluster_state::PlainState;
use broker_core::router::Message;

pub use read::read_database;
pub use write::write_database;

const MAGIC: &[u8; 15] = b"\x00\xB5\x00mosquitto db";
/// The oldest supported version.
const VERSION_MIN: u32 = 3;
/// The version that is written, and the first that stores a session's username.
const VERSION: u32 = 6;

/// Chunk types.
mod kind {
    pub(super) const CONFIGURATION: u32 = 1;
    pub(super) const MESSAGE: u32 = 2;
    pub(super) const DELIVERY: u32 = 3;
    pub(super) const RETAINED: u32 = 4;
    pub(super) const SUBSCRIPTION: u32 = 5;
    pub(super) const CLIENT: u32 = 6;
}

/// Delivery states.
mod state {
    pub(super) const AWAITS_PUBACK: u8 = 3;
    pub(super) const AWAITS_PUBREC: u8 = 5;
    pub(super) const RESENDS_PUBREL: u8 = 6;
    pub(super) const AWAITS_PUBCOMP: u8 = 9;
    pub(super) const QUEUED: u8 = 11;
}

/// The direction of a delivery from the broker to a client.
const OUTBOUND: u8 = 1;

/// The database that a configuration specifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseFile {
    /// `mosquitto.db`, or the file of the SQLite plugin.
    pub path: PathBuf,
    /// The sessions in the database that are bridge queues.
    pub bridges: Vec<BridgeSession>,
}

/// The session in which Mosquitto stores a bridge's queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeSession {
    /// The bridge's name in the translation.
    pub bridge: String,
    /// The session's Client Identifier.
    pub client_id: SessionName,
}

/// The Client Identifier of a [`BridgeSession`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionName {
    /// An exact client ID.
    Whole(String),
    /// The suffix after `local.HOST.`. Any host matches, since container hostnames change.
    AfterHost(String),
}

impl SessionName {
    /// The number of bytes of `client_id` matched; `None` if it does not match.
    fn match_len(&self, client_id: &str) -> Option<usize> {
        match self {
            Self::Whole(whole) => (whole == client_id).then_some(whole.len()),
            Self::AfterHost(name) => {
                let host = client_id.strip_prefix("local.")?.strip_suffix(name)?;
                host.ends_with('.').then_some(name.len())
            }
        }
    }
}

/// The content of a database.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Database {
    /// Retained messages and sessions that have not expired.
    pub state: PlainState,
    /// Messages queued for remote brokers, by bridge name. No queue is empty.
    pub bridge_queues: BTreeMap<String, Vec<Message>>,
    /// Whether the file stores session usernames, which versions before 6 do not.
    pub has_usernames: bool,
    /// Whether Mosquitto wrote the file at shutdown. Otherwise later messages are missing.
    pub is_final: bool,
    /// Messages with the counts of skipped entries.
    pub skipped: Vec<String>,
}

/// An error reading a database.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatabaseError {
    /// The file is not a Mosquitto database.
    #[error(
        "not a mosquitto.db file; use the file specified by persistence_location and persistence_file"
    )]
    Foreign,
    /// The format version is unsupported.
    #[error(
        "this mosquitto.db has version {found}, but only versions {VERSION_MIN} to {VERSION} are \
         supported; convert an older file by starting and stopping Mosquitto 2.0 with it, or \
         upgrade Dunlin for a newer file"
    )]
    UnknownVersion {
        /// Its version.
        found: u32,
    },
    /// A chunk is truncated or invalid.
    #[error(
        "this mosquitto.db is truncated or damaged at byte {offset}; stop Mosquitto and copy the file again"
    )]
    Damaged {
        /// The chunk's offset.
        offset: usize,
    },
    /// A table of the SQLite plugin is missing or corrupt.
    #[error(
        "the table {table} of this SQLite file is missing or damaged; stop Mosquitto and copy the \
         persistence plugin's database again, together with its -wal file"
    )]
    DamagedTable {
        /// Its name.
        table: &'static str,
    },
    /// The SQLite plugin's schema version is unsupported.
    #[error(
        "this SQLite file has schema version {found}, but only version 1 is supported; upgrade Dunlin"
    )]
    UnknownSchema {
        /// The major version.
        found: i64,
    },
}

/// The path of an SQLite database's write-ahead log.
#[must_use]
pub fn wal_path(database: &Path) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push("-wal");
    path.into()
}

/// Whether a file starts with the magic bytes of `mosquitto.db` or SQLite.
#[must_use]
pub fn is_database(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC) || bytes.starts_with(sqlite::MAGIC)
}
