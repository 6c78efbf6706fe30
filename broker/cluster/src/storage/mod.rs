//! On-disk storage: the data directory, the write-ahead log and snapshots.
//!
//! Layer: lowest. IO. It handles records and bytes, independently of Raft and MQTT. All file
//! access goes through [`FileSystem`], so that the simulation runs this code.
//!
//! Layout of the data directory:
//! - `lock`: held by the running process.
//! - `identity.json`: the directory's identity (see [`crate::node_identity`]).
//! - `checkpoint`: what the other files must contain.
//! - `queues/`: the only voter's second copies, and their marker.
//! - `damaged-<number>/`: quarantined files.
//! - `rebuilding`, `discard`, `accept-record-loss`: markers.
//! - `ballast`: space that is released when the disk is completely full.
//! - `repairs.json`: the recent repairs and losses (see [`crate::storage_health`]).
//! - `starts`: the process start counter.
//! - `log/<sequence>.log`: write-ahead log segments; `log/spare`: the preallocated next one.
//! - `snapshots/<group>.snapshot`: one per group; `….unfinished`: being written or received.
//! - `segments/<identifier>.segment`: the bodies of queued messages.

mod data_directory;
mod file_system;
mod free_space;
mod integrity_checkpoint;
mod log_index;
mod log_record_format;
mod log_recovery;
mod log_rewrite;
mod log_rotation;
mod log_salvage;
mod log_segment;
mod log_writer;
mod message_segments;
mod os_file_system;
mod quarantine;
mod single_voter_mirror;
mod snapshot_content;
mod snapshot_store;
mod unused_directory;

pub(crate) use data_directory::Marker;
pub use data_directory::{DataDirectory, DataDirectoryError, LockHolder};
pub use file_system::{DiskPath, File, FileSystem, Job, JobHandle, Next, OpenMode, Sizes};
pub use free_space::is_full;
pub(crate) use free_space::{ballast_bytes, into_io, set_ballast};
pub(crate) use integrity_checkpoint::{Checkpoint, Expected, LogPosition};
pub use log_record_format::{GroupId, LogRecord, RecordKind};
pub use log_recovery::{LogError, RecoveredGroup, RecoveryReport};
pub(crate) use log_rewrite::{LogRewrite, RepairedLog};
pub(crate) use log_salvage::{NewLog, Salvaged, salvage, verify_segment};
pub use log_writer::{Completion, LogWriter, LogWriterStats};
pub(crate) use message_segments::segment_name;
pub use message_segments::{
    Damage, SegmentDamaged, SegmentRef, Segments, SpillStats, SpillStore, Watermark,
};
pub use quarantine::count_quarantines;
pub(crate) use quarantine::is_unreadable;
pub(crate) use single_voter_mirror::{Backlog, Copies, PendingCopy};
pub use snapshot_content::{NewSnapshot, Replace, SnapshotContent, SnapshotError, SnapshotFile};
pub use snapshot_store::SnapshotStore;
