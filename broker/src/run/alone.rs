//! A broker that stands alone: it founds its cluster of one, and puts the policy into force. IO.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::cluster_state::{Command, FEATURE_LEVEL_MAX};
use broker_core::feed::FeedError;
use broker_mosquitto::{DatabaseFile, Faults};
use broker_policy::RecordSet;

use super::file_store::FileStore;
use super::mosquitto_db::first_state;
use broker_cluster::meta::{MembershipError, MetaGroup, MetaPhase, ProposeError};

/// From the start until the broker leads its cluster of one; it takes milliseconds.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a broker that stands alone has no policy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AloneError {
    /// The cluster of one can't be founded.
    #[error("found a cluster of one")]
    Found {
        /// Why.
        source: MembershipError,
    },
    /// The cluster of one has no leader.
    #[error(
        "this broker does not lead its cluster of one: see the log, or start with an empty data_dir"
    )]
    NotLeading,
    /// A file is wrong.
    #[error(transparent)]
    Files(#[from] Faults),
    /// The policy was not taken.
    #[error("put the policy into force: {reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// The policy was not committed.
    #[error("put the policy into force")]
    Propose {
        /// Why.
        source: ProposeError,
    },
    /// The messages of Mosquitto's bridges were not stored.
    #[error("take over the queues of Mosquitto's bridges; remove the data folder and start again")]
    Queues {
        /// Why.
        source: FeedError,
    },
    /// A stream is not in force, so it would miss acknowledged messages.
    #[error("the streams can't start: {reason}")]
    Streams {
        /// Why.
        reason: String,
    },
    /// The workers don't enforce it.
    #[error("the workers did not take the policy over in time")]
    NotEnforced,
}

/// Founds the cluster of one unless that has been done, waits until this broker leads it, and
/// until its workers enforce the policy.
pub(super) async fn start(
    meta: &MetaGroup,
    files: &FileStore,
    policy: &RecordSet,
    database: Option<&DatabaseFile>,
) -> Result<(), AloneError> {
    let mut queues = BTreeMap::new();
    if meta.status().phase == MetaPhase::Uninitialised {
        let founded = match database.and_then(|file| first_state(file, policy)) {
            Some(first) => {
                queues = first.bridge_queues;
                meta.restore(first.state).await
            }
            None => meta.bootstrap().await,
        };
        match founded {
            // What there is says so a moment later than the disk.
            Ok(_) | Err(MembershipError::AlreadyInitialised) => {}
            Err(source) => return Err(AloneError::Found { source }),
        }
    }
    if !meta.wait_for(READY_TIMEOUT, |status| status.phase == MetaPhase::Serving).await {
        return Err(AloneError::NotLeading);
    }
    if *meta.feature_level().borrow() < FEATURE_LEVEL_MAX {
        // Nobody else has to know it first, and clients may come at once.
        let newest = Command::RaiseFeatureLevel { level: FEATURE_LEVEL_MAX };
        meta.propose(&newest).await.map_err(|source| AloneError::Propose { source })?;
    }
    files.start(policy, queues).await
}
