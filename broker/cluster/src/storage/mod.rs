//! What a broker keeps on disk: its data directory, the write-ahead log, snapshots.
//!
//! Layer: below the cluster module, above nothing. IO. It knows records and bytes, not consensus
//! and not MQTT.
//!
//! Layout of the data directory:
//! - `lock`: held by the running process.
//! - `identity.json`: who this directory is (see [`crate::node_identity`]).
//! - `damaged-<number>`: what a broker that stands alone could not read, and has set aside: log,
//!   snapshots and segments, or one of the files above and below.
//! - `starts`: how many processes have had the directory.
//! - `log/<sequence>.log`: segments of the write-ahead log; `log/spare`: zeros, the next one.
//! - `snapshots/<group>.snapshot`: one per group; `….unfinished`: those being written or received.
//! - `segments/<identifier>.segment`: the bodies of queued messages.

mod data_directory;
mod free_space;
mod log_index;
mod log_recovery;
mod log_segment;
mod log_writer;
mod record;
mod segment_file;
mod segments;
mod snapshot_content;
mod snapshot_store;
mod unused;

pub use data_directory::{DataDirectory, DataDirectoryError, LockHolder, count_set_aside};
pub(crate) use free_space::into_io;
pub use free_space::is_full;
pub use log_recovery::{LogError, RecoveredGroup, RecoveryReport};
pub use log_writer::{Completion, LogWriter, LogWriterStats};
pub use record::{GroupId, LogRecord, RecordKind};
pub use segments::{
    Listed, Moment, SegmentDamaged, SegmentFiles, Segments, SpillStats, SpillStore,
};
pub use snapshot_content::{NewSnapshot, Replace, SnapshotContent, SnapshotError, SnapshotFile};
pub use snapshot_store::{SnapshotStore, SnapshotWriter};
