//! Raises the cluster's feature level once every member supports the next one.

use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::{Command, CommandBatch, FEATURE_LEVEL_MAX, RetainedLimits};
use broker_core::types::NodeId;
use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::proposals::PROPOSE_TIMEOUT;
use super::type_config::Raft;
use crate::runtime_traits::{Environment, PeerLinks};

/// Serialises bootstrap, membership changes and feature level changes, so that their preconditions
/// hold until the entry is written.
pub(super) type MembershipLock = Arc<tokio::sync::Mutex<()>>;

/// The task that raises the feature level.
#[derive(Clone)]
pub(super) struct FeatureLevel<E: Environment> {
    pub(super) raft: Raft<E>,
    pub(super) links: E::Links,
    pub(super) membership_lock: MembershipLock,
    /// Interval between checks of the members' supported levels.
    pub(super) interval: Duration,
    /// The locally applied level.
    pub(super) current: watch::Receiver<u16>,
    /// The configured maximum.
    pub(super) level_max: u16,
    pub(super) retained_limits: RetainedLimits,
}

impl<E: Environment> FeatureLevel<E> {
    /// Checks periodically until the maximum level is reached or Raft stops.
    pub(super) async fn raise(mut self) {
        loop {
            let level_max = self.level_max;
            if self.current.wait_for(|current| *current < level_max).await.is_err() {
                return;
            }
            E::Runtime::sleep(self.interval).await;
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            self.raise_if_supported().await;
        }
    }

    /// Raises the level now, if this node is leader and all members support a higher one.
    pub(super) async fn raise_if_supported(&self) {
        if !self.raft.is_leader() || self.common_supported_level().is_none() {
            return;
        }
        let _lock = self.membership_lock.lock().await;
        if let Some(level) = self.common_supported_level() {
            self.write(level).await;
        }
    }

    /// The level that all members support, if above the current one. Requires a link to each.
    fn common_supported_level(&self) -> Option<u16> {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let this = self.links.node_id();
        let mut level = self.level_max;
        for (node, _) in metrics.membership_config.nodes() {
            let node = NodeId(*node);
            if node != this {
                level = level.min(self.links.feature_level_max(node)?);
            }
        }
        (level > *self.current.borrow()).then_some(level)
    }

    /// Writes the entry locally. A forwarded entry would bypass the new leader's membership check.
    async fn write(&self, level: u16) {
        let Ok(command) = (Command::RaiseFeatureLevel { level }).encode() else { return };
        let batch = CommandBatch::new(self.retained_limits, [&command]);
        let written = self.raft.client_write(batch);
        match E::Runtime::timeout(PROPOSE_TIMEOUT, written).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot raise the feature level"),
            Err(_) => tracing::debug!("timed out raising the feature level"),
        }
    }
}

/// Passes the level to the peer links and logs its changes.
pub(super) async fn announce_level<E: Environment>(
    links: E::Links,
    mut current: watch::Receiver<u16>,
) {
    let mut previous = None;
    loop {
        let level = *current.borrow_and_update();
        links.set_feature_level(level);
        if previous.is_some_and(|previous| previous != level) {
            tracing::info!(
                feature_level = level,
                newest = FEATURE_LEVEL_MAX,
                "the cluster's feature level has risen"
            );
        }
        previous = Some(level);
        if current.changed().await.is_err() {
            return;
        }
    }
}
