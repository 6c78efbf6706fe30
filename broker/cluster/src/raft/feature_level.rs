//! Raises the cluster's feature level: to the floor at once, and further once every member supports it.

use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::{
    Command, CommandBatch, FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX, RetainedLimits,
};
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
    /// Checks periodically and after each election, until Raft stops.
    pub(super) async fn raise(mut self) {
        let (level_max, mut metrics) = (self.level_max, self.raft.server_metrics());
        while self.current.wait_for(|current| *current < level_max).await.is_ok() {
            self.raise_if_supported().await;
            let _ = E::Runtime::timeout(self.interval, metrics.changed()).await;
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
        }
    }

    /// Raises the level now, if this node is leader and all members support a higher one.
    async fn raise_if_supported(&self) {
        if !self.raft.is_leader() || self.common_supported_level().is_none() {
            return;
        }
        let _lock = self.membership_lock.lock().await;
        if let Some(level) = self.common_supported_level() {
            self.write(level).await;
        }
    }

    /// The level that all members support, if above the current one. A member without a link counts
    /// as supporting the floor, because it cannot connect otherwise.
    fn common_supported_level(&self) -> Option<u16> {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let members = metrics.membership_config.nodes().map(|(node, _)| NodeId(*node));
        let level = members
            .filter(|node| *node != self.links.node_id())
            .map(|node| self.links.feature_level_max(node).unwrap_or(FEATURE_LEVEL_FLOOR))
            .fold(self.level_max, u16::min);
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
