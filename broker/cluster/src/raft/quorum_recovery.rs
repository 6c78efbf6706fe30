//! Forced recovery from a lost quorum, and the fencing of former members by [`Epoch`].

use std::collections::{BTreeMap, BTreeSet};

use broker_admin_api::{NodeId, Replica};
use openraft::async_runtime::WatchReceiver as _;
use openraft::{EntryPayload, Membership};

use super::RaftGroup;
use super::backup_restore::stopped_error;
use super::membership::MembershipError;
use super::rejoin::ReplicaGuard;
use super::type_config::{MemberNode, Raft};
use crate::links::Links;
use crate::recovery_epoch::Epoch;
use crate::runtime_traits::Process;
use crate::storage_health::Part;

impl RaftGroup {
    /// Describes this node's replica for planning a recovery.
    #[must_use]
    pub fn describe_replica(&self) -> Replica {
        let last = self.stores.log.last_id();
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let voter = |id: &u64| Some((NodeId(*id), membership.get_node(id)?.name.clone()));
        let voters = membership.get_joint_config().iter();
        let mut replica = Replica::new(self.links.name(), NodeId(self.node_id().0));
        replica.last_log_term = last.map_or(0, |last| last.leader_id.term);
        replica.last_log_index = last.map(|last| last.index);
        replica.voters = voters.map(|set| set.iter().filter_map(voter).collect()).collect();
        replica.has_leader = self.status().has_leader_contact;
        replica.abstains = self.is_abstaining();
        replica
    }

    /// Makes this node the only member, and commits its whole log. Entries that only other nodes
    /// have are lost. The future must not be cancelled.
    ///
    /// The new membership is a single entry, appended as if by a leader of the next epoch.
    ///
    /// # Errors
    /// `Unsettled` if a leader has appeared; `Stopped`; `TimedOut` if it does not lead in time.
    pub async fn force_recovery(&self, unix_seconds: u64) -> Result<(), MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        if self.status().has_leader_contact {
            return Err(MembershipError::Unsettled);
        }
        let newest = *self.links.watch_newer_epoch().borrow();
        let epoch = self.links.epoch().max(newest).next(unix_seconds);
        // Closes all links, so that no former member can adopt the new term.
        self.links.set_epoch(epoch);
        let (this, term) = (self.node_id().0, epoch.first_term());
        // A leader without a quorum keeps appending until this heartbeat deposes it.
        self.append_as_leader(term, None, Vec::new()).await?;
        let nodes = BTreeMap::from([(this, MemberNode { name: self.links.name().to_owned() })]);
        let alone = Membership::new(vec![BTreeSet::from([this])], nodes).map_err(stopped_error)?;
        let mut payloads = vec![EntryPayload::Membership(alone)];
        payloads.extend(self.rewind_marker());
        let index = self.append_as_leader(term, self.stores.log.last_id(), payloads).await?;
        self.guard.trust_own_log().await.map_err(stopped_error)?;
        self.lead_after(index).await.map(drop)
    }

    /// Restricts the links to this node's recovery epoch. Call it before they start.
    pub async fn fence_former_members(&self) {
        let Some((own, _)) = stored_epoch(&self.raft).await else { return };
        self.links.set_epoch(own);
        tokio::spawn(track_epochs(self.raft.clone(), self.links.clone(), self.guard.clone(), own));
    }
}

/// The epoch of the Raft state, and whether the log is empty. `None` once Raft has stopped.
async fn stored_epoch(raft: &Raft<Process>) -> Option<(Epoch, bool)> {
    let read = raft.with_raft_state(|state| {
        let appended = state.membership_state.effective().log_id().map(|id| id.leader_id.term);
        (Epoch::from_terms(state.vote_ref().leader_id.term, appended), appended.is_none())
    });
    read.await.ok()
}

/// Runs until Raft stops. An empty node joins a newer epoch; any other must be rebuilt first.
async fn track_epochs(
    raft: Raft<Process>,
    links: Links,
    guard: ReplicaGuard<Process>,
    mut current: Epoch,
) -> Option<()> {
    let (mut metrics, mut newer) = (raft.server_metrics(), links.watch_newer_epoch());
    loop {
        let newest = *newer.borrow_and_update();
        let (stored, is_empty) = stored_epoch(&raft).await?;
        let is_behind = newest.number > links.epoch().number;
        if stored != current {
            current = stored;
            links.set_epoch(stored);
        } else if is_behind && is_empty {
            links.set_epoch(Epoch { has_data: false, ..newest });
        } else if is_behind && newest.has_data {
            guard.discard_replica(Part::Log, "the cluster was recovered from another broker");
        }
        tokio::select! {
            changed = metrics.changed() => changed.ok()?,
            changed = newer.changed() => changed.ok()?,
        }
    }
}
