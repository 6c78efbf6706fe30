//! Raft configuration and startup errors.

use std::time::Duration;

use broker_core::cluster_state::{RetainedLimits, SnapshotError as StateSnapshotError};
use broker_core::state::{SESSIONS_AT_ONCE, SessionLimits};
use openraft::{Config, SnapshotPolicy};

use crate::storage::{DataDirectoryError, LogError, SegmentDamaged, SnapshotError};
use crate::storage_health::Health;

/// The Raft group's configuration.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// Names the group in openraft's logs.
    pub cluster_id: String,
    /// Whether the broker runs without a cluster, so that no peer can repair its data.
    pub is_standalone: bool,
    /// Limits on retained messages. The leader's values apply.
    pub retained_limits: RetainedLimits,
    /// Limits on durable sessions. Each node's values apply to its own proposals.
    pub session_limits: SessionLimits,
    /// Bytes of queued messages that stay in memory; the others go to disk.
    pub cache_bytes_max: u64,
    /// The feature level is not raised above this.
    pub feature_level_max: u16,
    /// Maximum encoded command size. [`COMMAND_BYTES_MAX`](super::COMMAND_BYTES_MAX) fits in one
    /// peer frame.
    pub command_bytes_max: usize,
    /// Enables read leases: a message without durable subscribers bypasses the log only if the
    /// leader recently confirmed this replica, and heartbeats count only while the leader has a
    /// quorum. If false, a partitioned node keeps using its local state.
    pub uses_read_leases: bool,
    /// Intervals; the default is the production setting.
    pub timing: RaftTiming,
    /// Receives reports of damage, repairs and the clock offset.
    pub health: Health,
}

/// Raft intervals, in time and in log entries.
#[derive(Debug, Clone, Copy)]
pub struct RaftTiming {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout, and the leader lease.
    pub election_max: Duration,
    /// Log entries between two snapshots, while the state is small.
    pub snapshot_entries: u64,
    /// Entries retained after a snapshot, for slightly lagging followers.
    pub kept_entries: u64,
    /// The delay between a large deletion and the compaction that frees its space.
    pub reclaim_delay: Duration,
    /// How often the leader looks for expired retained messages.
    pub expiry_interval: Duration,
    /// How often the leader checks for due wills, expired sessions and sessions of failed brokers.
    pub session_interval: Duration,
    /// Maximum sessions per batch. All members must agree, so only simulations change it.
    pub sessions_at_once: u64,
    /// Maximum size of a log entry with several commands. It bounds the time to apply one.
    pub entry_bytes: usize,
    /// How often the leader checks whether all members support the next feature level.
    pub feature_interval: Duration,
    /// Minimum pause between two passes of the scrub.
    pub scrub_interval: Duration,
    /// Minimum interval between two comparisons of state checksums.
    pub checksum_interval: Duration,
}

impl Default for RaftTiming {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(125),
            election_min: Duration::from_millis(450),
            election_max: Duration::from_millis(900),
            snapshot_entries: 5000,
            kept_entries: 1000,
            reclaim_delay: Duration::from_secs(30),
            expiry_interval: Duration::from_secs(10),
            session_interval: Duration::from_millis(500),
            sessions_at_once: SESSIONS_AT_ONCE,
            entry_bytes: 512 << 10,
            feature_interval: Duration::from_secs(1),
            scrub_interval: Duration::from_secs(30),
            checksum_interval: Duration::from_secs(60),
        }
    }
}

/// Why the group can't start.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    /// The write-ahead log can't be used.
    #[error("cannot open the write-ahead log")]
    Log {
        /// The cause.
        source: LogError,
    },
    /// The log or snapshot content is unusable.
    #[error("cannot recover the Raft state")]
    State {
        /// The cause.
        source: std::io::Error,
    },
    /// There is a gap between the snapshot and the log.
    #[error("entries {covered} to {} are in neither the snapshot nor the log", first - 1)]
    SnapshotMissing {
        /// First entry of the log.
        first: u64,
        /// The number of entries that the snapshot covers.
        covered: u64,
    },
    /// The data directory can't be written.
    #[error("cannot update the data directory")]
    Start {
        /// The cause.
        source: DataDirectoryError,
    },
    /// openraft does not start.
    #[error("cannot start Raft: {reason}")]
    Raft {
        /// The cause.
        reason: String,
    },
}

impl RaftStartError {
    /// Whether the stored data is corrupt, as opposed to inaccessible or too new.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Log { source } => {
                matches!(source, LogError::Damaged { .. } | LogError::Missing { .. })
            }
            Self::State { source } => source.get_ref().is_some_and(|inner| {
                let on_disk = inner.downcast_ref::<SnapshotError>();
                let within = inner.downcast_ref::<StateSnapshotError>();
                matches!(on_disk, Some(SnapshotError::Damaged { .. }))
                    || inner.is::<SegmentDamaged>()
                    || matches!(within, Some(StateSnapshotError::Damaged { .. }))
            }),
            Self::SnapshotMissing { .. } => true,
            Self::Start { .. } | Self::Raft { .. } => false,
        }
    }
}

/// Builds openraft's configuration. `is_alone` means that the log lists no other member.
///
/// With other members, a restarted node never resumes as leader. It may have lost unsynced entries
/// that it had replicated, and in the same term would reuse their log IDs undetected.
pub(super) fn raft_config(config: &RaftConfig, is_alone: bool) -> Config {
    let millis = |duration: Duration| duration.as_millis() as u64;
    Config {
        cluster_name: config.cluster_id.clone(),
        heartbeat_interval: millis(config.timing.heartbeat),
        election_timeout_min: millis(config.timing.election_min),
        election_timeout_max: millis(config.timing.election_max),
        // A repaired follower keeps its node ID, and abstains until it has its entries again.
        allow_log_reversion: Some(true),
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(is_alone),
        // `snapshot_timing` triggers snapshots and purges, based on entry and state sizes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}
