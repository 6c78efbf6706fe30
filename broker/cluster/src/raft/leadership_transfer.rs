//! Transfers leadership, on request or because the leader cannot do its job. Writes stop until the
//! successor is elected, so it is probed first.

use std::cmp::Reverse;
use std::time::Duration;

use broker_core::types::NodeId;
use futures::future::join_all;
use openraft::AsyncRuntime;
use openraft::raft::TransferLeaderRequest;

use super::encoding::encode;
use super::rpc_client::kind;
use super::status::StatusReader;
use super::type_config::{Raft, TypeConfig, Vote};
use super::{GroupStatus, MembershipError, RaftGroup};
use crate::runtime_traits::{Environment, PeerLinks};

/// How long a voter may take to answer a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a leader checks its disk and its links.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The checks in a row that must find one-way links. One could fall between a reset and its reconnect.
const ONE_WAY_CHECKS: u32 = 2;

/// The same after an outage in both directions, when the followers may be in their longest backoff.
const ONE_WAY_CHECKS_AFTER_OUTAGE: u32 = 6;

/// The checks in a row that must find the disk hung. By then, followers whose disks have stalled at
/// the same time have noticed that too.
const HUNG_CHECKS: u32 = 3;

impl<E: Environment> RaftGroup<E> {
    /// Transfers leadership to `to`, or to the most up-to-date voter. The status shows the result.
    ///
    /// # Errors
    /// `NotLeader`, `NotMember` without such a voter, `NotLinked`, `CannotLead`, `Stopped`.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId, MembershipError> {
        let (status, this) = (self.status().ensure_leader(None)?, self.node_id());
        let candidates = match to {
            None => successors(&self.links, &status),
            Some(node) if !status.member(node).is_some_and(|member| member.is_voter) => {
                return Err(MembershipError::NotMember { node, role: "a voter" });
            }
            Some(node) if node == this => return Ok(this),
            Some(node) if !self.links.is_live(node) => {
                return Err(MembershipError::NotLinked { node });
            }
            Some(node) => vec![node],
        };
        transfer_to_first(&self.raft, &self.links, &self.status, &candidates).await
    }

    /// Transfers leadership, once per term, if this node's disk or links would stall the cluster.
    pub(super) async fn step_down_when_impaired(self) {
        let (mut checks_left, mut hung_checks, mut transferred_term) =
            (ONE_WAY_CHECKS, 0_u32, None);
        loop {
            let pressure_changed = self.peer_disks.own_pressure_changed.notified();
            let _ = E::Runtime::timeout(CHECK_INTERVAL, pressure_changed).await;
            hung_checks =
                if self.stores.writer.is_hung() { hung_checks.saturating_add(1) } else { 0 };
            let status = self.raft.is_leader().then(|| self.status());
            checks_left = match status.as_ref().filter(|it| !has_quorum_links(&self.links, it)) {
                None => ONE_WAY_CHECKS,
                Some(it) if successors(&self.links, it).is_empty() => ONE_WAY_CHECKS_AFTER_OUTAGE,
                Some(_) => checks_left.saturating_sub(1),
            };
            let Some(status) = status.filter(|it| transferred_term != Some(it.term)) else {
                continue;
            };
            let mut to = successors(&self.links, &status);
            let voters = status.members.iter().filter(|it| it.is_voter).count();
            let reason = if checks_left == 0 {
                "most voters cannot connect to this broker"
            } else if hung_checks >= HUNG_CHECKS && self.count_able(&to).await > voters / 2 {
                // It cannot store a vote, so the others must be a majority.
                "the disk is hung"
            } else if self.stores.is_disk_low() {
                to.retain(|node| self.peer_disks.report_for(*node).headroom.is_some());
                "the disk is nearly full"
            } else {
                continue;
            };
            if let Ok(to) = transfer_to_first(&self.raft, &self.links, &self.status, &to).await {
                tracing::warn!(node_id = %to, "{reason}: transferring leadership");
                transferred_term = Some(status.term);
            }
        }
    }

    /// How many of these voters could store a vote.
    async fn count_able(&self, voters: &[NodeId]) -> usize {
        let probes = voters.iter().map(|node| can_lead::<E>(&self.links, *node));
        join_all(probes).await.into_iter().filter(|is_able| *is_able).count()
    }
}

/// The peers that are linked in both directions. Each node sends its requests on the link that it has
/// dialled, so a follower needs both.
pub(super) fn two_way_peers(links: &impl PeerLinks) -> Vec<NodeId> {
    Vec::from_iter(links.accepted().into_iter().filter(|node| links.is_live(*node)))
}

/// Whether a majority of the voters could follow this node.
pub(super) fn has_quorum_links(links: &impl PeerLinks, status: &GroupStatus) -> bool {
    let (peers, voters) = (two_way_peers(links), status.members.iter().filter(|it| it.is_voter));
    let linked = voters.clone().filter(|it| it.node == links.node_id() || peers.contains(&it.node));
    linked.count() > voters.count() / 2
}

/// The other connected voters, longest log first.
pub(super) fn successors(links: &impl PeerLinks, status: &GroupStatus) -> Vec<NodeId> {
    let others = status.members.iter().filter(|it| it.is_voter && it.node != links.node_id());
    let mut linked = Vec::from_iter(others.filter(|it| links.is_live(it.node)));
    linked.sort_by_key(|it| Reverse((it.matched_index, it.node)));
    linked.iter().map(|it| it.node).collect()
}

/// Transfers leadership to the first of `candidates` that would campaign.
async fn transfer_to_first<E: Environment>(
    raft: &Raft<E>,
    links: &E::Links,
    status: &StatusReader<E>,
    candidates: &[NodeId],
) -> Result<NodeId, MembershipError> {
    let role = "one of several reachable voters";
    let mut error = MembershipError::NotMember { node: links.node_id(), role };
    for &node in candidates {
        if can_lead::<E>(links, node).await {
            status.get().ensure_leader(None)?;
            let triggered = raft.trigger().transfer_leader(node.0).await;
            triggered.map_err(|it| MembershipError::Stopped { reason: it.to_string() })?;
            return Ok(node);
        }
        error = MembershipError::CannotLead { node };
    }
    Err(error)
}

/// A transfer from term 0 changes nothing, but a node that cannot lead rejects it.
async fn can_lead<E: Environment>(links: &E::Links, node: NodeId) -> bool {
    let this = links.node_id().0;
    let probe = TransferLeaderRequest::<TypeConfig<E>>::new(Vote::new(0, this), this, None);
    let body = encode(&probe).unwrap_or_default();
    let response = links.request(node, kind::TRANSFER, &body);
    matches!(E::Runtime::timeout(PROBE_TIMEOUT, response).await, Ok(Ok(_)))
}
