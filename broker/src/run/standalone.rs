//! Stand-alone start-up: bootstraps a single-node cluster and applies the policy. IO.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::cluster_state::{Command, FEATURE_LEVEL_MAX};
use broker_core::feed::FeedError;
use broker_mosquitto::{ConfErrors, DatabaseFile};
use broker_policy::RecordSet;

use super::mosquitto_db::initial_state;
use super::policy_file_store::FileStore;
use broker_cluster::raft::{MembershipError, ProposeError, RaftGroup, RaftPhase};

/// Timeout for becoming leader, which normally takes milliseconds.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// A stand-alone start-up failure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StandaloneError {
    /// The single-node cluster cannot be bootstrapped.
    #[error("cannot bootstrap a single-node cluster")]
    Found {
        /// The cause.
        source: MembershipError,
    },
    /// The single-node cluster has no leader.
    #[error("the single-node cluster has no leader: see the log, or start with an empty data_dir")]
    NotLeading,
    /// A policy file is invalid.
    #[error(transparent)]
    Files(#[from] ConfErrors),
    /// The policy was rejected.
    #[error("cannot apply the policy: {reason}")]
    Refused {
        /// The cause.
        reason: String,
    },
    /// The policy was not committed.
    #[error("cannot apply the policy")]
    Propose {
        /// The cause.
        source: ProposeError,
    },
    /// The messages of Mosquitto's bridges were not stored.
    #[error("cannot import Mosquitto's bridge queues; remove the data directory and restart")]
    Queues {
        /// The cause.
        source: FeedError,
    },
    /// A stream is not active, so it would miss acknowledged messages.
    #[error("the streams can't start: {reason}")]
    Streams {
        /// The cause.
        reason: String,
    },
    /// The workers did not apply the policy in time.
    #[error("timed out waiting for the workers to apply the policy")]
    NotEnforced,
}

/// Bootstraps the single-node cluster if necessary, then waits for leadership and for the workers
/// to enforce the policy.
pub(super) async fn start(
    raft: &RaftGroup,
    files: &FileStore,
    policy: &RecordSet,
    database: Option<&DatabaseFile>,
) -> Result<(), StandaloneError> {
    let mut queues = BTreeMap::new();
    if raft.status().phase == RaftPhase::Uninitialised {
        let founded = match database.and_then(|file| initial_state(file, policy)) {
            Some(first) => {
                queues = first.bridge_queues;
                raft.restore(first.state.mark_as_latest()).await
            }
            None => raft.bootstrap().await,
        };
        match founded {
            // The reported Raft status briefly lags the state on disk.
            Ok(_) | Err(MembershipError::AlreadyInitialised) => {}
            Err(source) => return Err(StandaloneError::Found { source }),
        }
    }
    let timeout = READY_TIMEOUT + Duration::from_millis(broker_core::time::TIME_SYNC_MILLIS);
    if !raft.wait_for(timeout, |status| status.phase == RaftPhase::Serving).await {
        return Err(StandaloneError::NotLeading);
    }
    if *raft.feature_level().borrow() < FEATURE_LEVEL_MAX {
        // There are no peers to wait for, and clients may connect immediately.
        let newest = Command::RaiseFeatureLevel { level: FEATURE_LEVEL_MAX };
        raft.propose(&newest).await.map_err(|source| StandaloneError::Propose { source })?;
    }
    files.start(policy, queues).await
}
