//! `mosquitto.db`: retained messages, sessions, subscriptions and queues. Pure.
//!
//! The file is a header and a row of chunks, each with kind and length. It has neither a checksum nor
//! an end mark. Numbers are big endian, except those of 64 bits: they are in the order of the machine.

mod chunk;
mod message;
mod read;
mod write;

use broker_core::cluster_state::PlainState;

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

/// The content of a `mosquitto.db`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Database {
    /// Retained messages and sessions that have not expired.
    pub state: PlainState,
    /// Whether the file names the users of sessions. Versions before 6 don't.
    pub names_users: bool,
    /// Whether Mosquitto wrote it as it stopped. Otherwise later messages are missing.
    pub is_final: bool,
    /// Sentences that count the entries which were left out.
    pub left_out: Vec<String>,
}

/// A `mosquitto.db` can't be read.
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
}

/// Whether a file begins as a `mosquitto.db` does.
#[must_use]
pub fn is_database(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}
