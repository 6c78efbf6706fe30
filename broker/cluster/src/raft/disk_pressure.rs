//! Handles low disk space on a Raft node.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant};

use super::proposals::InstantOf;
use super::{RaftGroup, RaftRole};
use crate::environment::Environment;

/// Interval between checks for a leadership transfer while the disk is nearly full.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Delay between leadership transfer attempts.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(30);

/// Notifies the engines when the disk is nearly full, and transfers leadership so that this node
/// does not stall the cluster.
pub(super) async fn follow_disk<E: Environment>(meta: RaftGroup<E>) {
    let state = meta.machine.state();
    let (mut is_low, mut consensus) = (meta.writer.is_disk_low(), meta.raft.server_metrics());
    let mut offered_at: Option<InstantOf<E>> = None;
    loop {
        let low = *is_low.borrow_and_update();
        state.set_disk_low(low);
        if low && offered_at.is_none_or(|at| at.elapsed() >= HAND_OVER_PAUSE) {
            offered_at = Some(InstantOf::<E>::now());
            hand_over(&meta).await;
        }
        let has_ended = tokio::select! {
            // The log is closed.
            changed = is_low.changed() => changed.is_err(),
            changed = consensus.changed() => changed.is_err(),
            () = E::Runtime::sleep(LOOK_INTERVAL), if low => false,
        };
        if has_ended {
            return;
        }
    }
}

async fn hand_over<E: Environment>(meta: &RaftGroup<E>) {
    let status = meta.status();
    if status.role != RaftRole::Leader || meta.best_successor(&status).is_none() {
        return;
    }
    match meta.transfer_leader(None).await {
        Ok(to) => tracing::warn!(node_id = %to, "the disk is nearly full: transferring leadership"),
        Err(error) => tracing::warn!(%error, "cannot transfer leadership"),
    }
}

impl<E: Environment> RaftGroup<E> {
    /// This node's repairs, clock offset and disk pressure.
    #[must_use]
    pub fn health_report(&self) -> broker_admin_api::BrokerHealth {
        let mut report = self.health.report();
        report.disk_pressure = *self.is_disk_low().borrow();
        report.rejects_data = self.state().is_disk_low();
        report
    }
}
