//! `mosquitto.db`: retained messages, sessions, subscriptions and queues. Pure.
//!
//! The file of the SQLite plugin holds the same in tables, whose rows become chunks.
//!
//! `mosquitto.db` is a header and a row of chunks, each with kind and length. It has neither a checksum nor
//! an end mark. Numbers are big endian, except those of 64 bits: they are in the order of the machine.

mod chunk;
mod message;
mod plugin;
mod read;
mod sqlite;
mod write;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use broker_core::cluster_state::PlainState;
use broker_core::router::Message;

pub use read::read_database;
pub use write::write_database;

const MAGIC: &[u8; 15] = b"\x00\xB5\x00mosquitto db";
/// The oldest version that is read.
const VERSION_MIN: u32 = 3;
/// The version that is written, and the first that names the user of a session.
const VERSION: u32 = 6;

/// Kinds of chunks.
mod kind {
    pub(super) const CONFIGURATION: u32 = 1;
    pub(super) const MESSAGE: u32 = 2;
    pub(super) const DELIVERY: u32 = 3;
    pub(super) const RETAINED: u32 = 4;
    pub(super) const SUBSCRIPTION: u32 = 5;
    pub(super) const CLIENT: u32 = 6;
}

/// States of a delivery.
mod state {
    pub(super) const AWAITS_PUBACK: u8 = 3;
    pub(super) const AWAITS_PUBREC: u8 = 5;
    pub(super) const RESENDS_PUBREL: u8 = 6;
    pub(super) const AWAITS_PUBCOMP: u8 = 9;
    pub(super) const QUEUED: u8 = 11;
}

/// The direction of a delivery from the broker to a client.
const OUTBOUND: u8 = 1;

/// The database that a configuration names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseFile {
    /// `mosquitto.db`, or the file of the SQLite plugin.
    pub path: PathBuf,
    /// The sessions in it that are queues of bridges.
    pub bridges: Vec<BridgeSession>,
}

/// The session in which Mosquitto keeps the queue of one of its own bridges.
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
    /// This one.
    Whole(String),
    /// `local.HOST.` and then this. A new container has another host name, so any counts.
    AfterHost(String),
}

impl SessionName {
    /// How many bytes of `client_id` it names; `None` if it is another one.
    fn fit(&self, client_id: &str) -> Option<usize> {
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
    /// The messages that wait for the far side, by the bridge's name. No queue is empty.
    pub bridge_queues: BTreeMap<String, Vec<Message>>,
    /// Whether the file names the users of sessions. Versions before 6 don't.
    pub names_users: bool,
    /// Whether Mosquitto wrote it as it stopped. Otherwise later messages are missing.
    pub is_final: bool,
    /// Sentences that count the entries which were left out.
    pub left_out: Vec<String>,
}

/// A database can't be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatabaseError {
    /// It is another kind of file.
    #[error(
        "this is no mosquitto.db; take the file that persistence_location and persistence_file name"
    )]
    Foreign,
    /// Its layout is not known.
    #[error(
        "this mosquitto.db has version {found}, and versions {VERSION_MIN} to {VERSION} can be read; start and \
         stop Mosquitto 2.0 with an older file to convert it, or use a newer Dunlin for a newer one"
    )]
    UnknownVersion {
        /// Its version.
        found: u32,
    },
    /// It ends within a chunk, or a chunk makes no sense.
    #[error(
        "this mosquitto.db is cut short or damaged at byte {offset}; stop Mosquitto and copy the file again"
    )]
    Damaged {
        /// Where the chunk begins.
        offset: usize,
    },
    /// A table of the SQLite plugin is missing, or its pages make no sense.
    #[error(
        "the table {table} of this SQLite file is missing or damaged; stop Mosquitto, and copy the file of \
         its persistence plugin again, with the one that ends in -wal"
    )]
    DamagedTable {
        /// Its name.
        table: &'static str,
    },
    /// The SQLite plugin's tables are not known.
    #[error(
        "this SQLite file has schema version {found}, and version 1 can be read; use a newer Dunlin"
    )]
    UnknownSchema {
        /// The major version.
        found: i64,
    },
}

/// The file in which SQLite keeps the latest changes of a database.
#[must_use]
pub fn log_path(database: &Path) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push("-wal");
    path.into()
}

/// Whether a file begins as a `mosquitto.db` or an SQLite file does.
#[must_use]
pub fn is_database(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC) || bytes.starts_with(sqlite::MAGIC)
}
