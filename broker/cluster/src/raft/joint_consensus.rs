//! Completes interrupted joint consensus membership changes.
//!
//! A voter change takes two log entries: the joint configuration, then the new one. If the
//! initiating process stops between them, all later changes would be rejected as unsettled.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{AsyncRuntime, ChangeMembers, ServerState};

use super::proposals::PROPOSE_TIMEOUT;
use super::type_config::Raft;
use crate::runtime_traits::Environment;

/// Check interval. A change normally takes less; completing a slow one twice is harmless.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// On the leader, completes a joint configuration that persists across two checks.
pub(super) async fn finish_joint_consensus<E: Environment>(raft: Raft<E>) {
    let (mut before, mut changes) = (None, raft.server_metrics());
    loop {
        // Nothing can be interrupted while the membership and the leader are unchanged.
        if before.is_none() && changes.changed().await.is_err() {
            return;
        }
        E::Runtime::sleep(CHECK_INTERVAL).await;
        let metrics = raft.metrics().borrow_watched().clone();
        if metrics.running_state.is_err() {
            return;
        }
        let membership = &metrics.membership_config;
        let is_joint = membership.get_joint_config().len() > 1;
        let is_leader = metrics.state == ServerState::Leader;
        let joint = (is_leader && is_joint).then(|| *membership.log_id());
        if joint.is_some() && joint == before {
            let last_membership_log_id = joint.flatten();
            let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
            let empty_change = ChangeMembers::AddVoterIds(BTreeSet::new());
            // The log does not record whether a voter was to be removed, so it stays as a learner.
            let finished = raft.change_membership_if(empty_change, true, [unchanged]);
            match E::Runtime::timeout(PROPOSE_TIMEOUT, finished).await {
                Ok(Ok(_)) => tracing::info!("completed an interrupted membership change"),
                Ok(Err(error)) => tracing::debug!(%error, "cannot complete the membership change"),
                Err(_) => tracing::debug!("timed out completing the membership change"),
            }
        }
        before = joint;
    }
}
