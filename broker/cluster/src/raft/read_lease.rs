//! Read leases, which bound the staleness of a node's replica.
//!
//! A message without durable subscribers is acknowledged without the Raft log. That is safe only if
//! the replica contains every acknowledged subscription. SUBACK therefore waits until each member
//! has applied the subscription, or for [`APPLIED_TIMEOUT`], while a lease from the leader lasts
//! only the shorter [`LEASE_MILLIS`]. By the time SUBACK is sent, a partitioned node's lease has
//! expired and it proposes all messages.
//!
//! The leader tracks its leases and does not wait for members without one, so a failed broker does
//! not delay SUBACK.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::state::ReplicatedState;
use broker_core::types::{Millis, NodeId};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::ReadPolicy;
use openraft::{AsyncRuntime, Instant};
use serde::{Deserialize, Serialize};

use super::disk_pressure::PeerDisks;
use super::encoding::{decode_form, encode_form};
use super::proposals::InstantOf;
use super::refusal::Refusal;
use super::rpc_client::kind;
use super::rpc_server::LeaderContact;
use super::sessions::AppliedIndex;
use super::type_config::Raft;
use crate::link_types::LinkError;
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks, WallClock, spawn};
use broker_process::poison_free_lock::lock;

/// Maximum wait for a member to apply a committed entry. After that it counts as down, as it does
/// for subscription interest.
pub(super) const APPLIED_TIMEOUT: Duration = Duration::from_secs(1);

/// Read lease duration in milliseconds, from the confirmed point in time.
pub(super) const LEASE_MILLIS: u64 = 800;

/// Lease renewal interval. Several renewals can be lost before a lease expires.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(150);

/// Interval between checks that the leader has a quorum.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout for that check, which may outlast a lease on a slow network.
const QUORUM_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout for a lease renewal.
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(300);

/// Why a read lease is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaseError {
    /// This node is not a leader with a confirmed quorum.
    NotLeader,
    /// The requesting node is not a member.
    NotMember(NodeId),
}

impl fmt::Display for LeaseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader => f.write_str(Refusal::NotLeader.encode()),
            Self::NotMember(node) => {
                write!(f, "node {node} is not a member of this cluster: add it first")
            }
        }
    }
}

/// A lease grant: a replica with this entry is current as of the request, minus the age of the
/// leader's last quorum acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct LeaseGrant {
    log_index: u64,
    silent_millis: u32,
}

/// The leases that this node has granted as leader.
#[derive(Debug)]
struct GrantedLeases<E: Environment> {
    term: u64,
    /// When this node first saw itself leading this term. Earlier leaders' leases are unknown.
    since: InstantOf<E>,
    nodes: BTreeMap<NodeId, InstantOf<E>>,
}

/// Grants and renews read leases. Clones share state.
#[derive(Debug, Clone)]
pub(super) struct ReadLeases<E: Environment> {
    raft: Raft<E>,
    links: E::Links,
    applied: Arc<AppliedIndex>,
    /// A stale replica requests no lease, so that nobody waits for it.
    disks: Arc<PeerDisks>,
    granted: Arc<Mutex<Option<GrantedLeases<E>>>>,
    /// The last node to confirm that it is leader with a quorum.
    confirmed_leader: LeaderContact<E>,
    /// The cluster time since which this node has had a lease without interruption.
    held_since: Arc<Mutex<Millis>>,
}

impl<E: Environment> ReadLeases<E> {
    pub(super) fn new(
        raft: Raft<E>,
        links: E::Links,
        applied: Arc<AppliedIndex>,
        disks: Arc<PeerDisks>,
    ) -> Self {
        Self {
            raft,
            links,
            applied,
            disks,
            granted: Arc::default(),
            confirmed_leader: LeaderContact::default(),
            held_since: Arc::default(),
        }
    }

    /// Checks that the leader has a quorum, until Raft stops. A leader in the same minority
    /// partition still sends heartbeats.
    pub(super) async fn monitor_leader_quorum(self) {
        loop {
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            let this = self.links.node_id();
            let leader = self.raft.server_metrics().borrow_watched().current_leader.map(NodeId);
            let mut pause = RENEWAL_INTERVAL;
            if let Some(leader) = leader.filter(|it| *it != this && !self.disks.is_own_stale()) {
                let request = self.links.request(leader, kind::CONFIRM, &[]);
                let is_leader = match E::Runtime::timeout(QUORUM_CHECK_TIMEOUT, request).await {
                    Ok(Ok(_)) => true,
                    // A leader also refuses a non-member.
                    Ok(refused @ Err(LinkError::Refused { .. })) => {
                        Refusal::of(&refused) != Some(Refusal::NotLeader)
                    }
                    Ok(Err(_)) | Err(_) => false,
                };
                if is_leader {
                    self.confirmed_leader.record(leader);
                    pause = QUORUM_CHECK_INTERVAL;
                }
            }
            E::Runtime::sleep(pause).await;
        }
    }

    /// Whether `node` was the last to confirm its leadership, at most `timeout` ago.
    pub(super) fn is_confirmed_leader(&self, node: NodeId, timeout: Duration) -> bool {
        self.confirmed_leader.is_recent(node, timeout)
    }

    /// Whether this node has had a lease without interruption from `at` until its last renewal.
    pub(super) fn is_held_since(&self, at: Millis) -> bool {
        at >= *lock(&self.held_since)
    }

    /// Renews the replica's read lease until Raft stops.
    pub(super) async fn keep_renewing(self, clock: E::Clock, state: Arc<ReplicatedState>) {
        loop {
            E::Runtime::sleep(RENEWAL_INTERVAL).await;
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            let requested_at = clock.now();
            let Some(grant) = self.request_lease(RENEWAL_TIMEOUT).await else { continue };
            let applied_wait = self.applied.wait_applied(grant.log_index);
            let time = Duration::from_millis(LEASE_MILLIS);
            if E::Runtime::timeout(time, applied_wait).await.is_ok() {
                if let now = state.time().at(clock.now())
                    && !state.is_confirmed_at(now)
                {
                    *lock(&self.held_since) = now;
                }
                let as_of = requested_at.0.saturating_sub(u64::from(grant.silent_millis));
                state.confirm_until(state.time().at(Millis(as_of + LEASE_MILLIS)));
            }
        }
    }

    /// Waits until every entry committed before the call is applied. Waits indefinitely without a
    /// leader.
    pub(super) async fn catch_up(&self) {
        loop {
            match self.request_lease(QUORUM_CHECK_TIMEOUT).await {
                Some(grant) => {
                    return self.applied.wait_applied(grant.log_index).await;
                }
                None => E::Runtime::sleep(RENEWAL_INTERVAL).await,
            }
        }
    }

    async fn request_lease(&self, timeout: Duration) -> Option<LeaseGrant> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader.map(NodeId);
        let leader = leader.filter(|_| !self.disks.is_own_stale())?;
        if leader == self.links.node_id() {
            return self.grant_lease(leader).await.ok();
        }
        let response = self.links.request(leader, kind::CONFIRM, &[]);
        let response = E::Runtime::timeout(timeout, response).await.ok()?.ok()?;
        decode_form("confirmation", &response).ok()
    }

    /// On the leader: returns the index that a node must apply to be current.
    async fn grant_lease(&self, node: NodeId) -> Result<LeaseGrant, LeaseError> {
        let linearizer = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await;
        let linearizer = linearizer.map_err(|_| LeaseError::NotLeader)?;
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = &metrics.membership_config;
        membership.get_node(&node.0).ok_or(LeaseError::NotMember(node))?;
        // A quorum of one needs no messages, so nothing refreshes its time.
        let this = metrics.id;
        let quorum_ack_age = match membership.voter_ids().all(|voter| voter == this) {
            true => Duration::ZERO,
            false => metrics.last_quorum_acked.ok_or(LeaseError::NotLeader)?.elapsed(),
        };
        self.with_granted(metrics.current_term, |granted| {
            granted.nodes.insert(node, InstantOf::<E>::now());
        });
        let silent_millis = u32::try_from(quorum_ack_age.as_millis()).unwrap_or(u32::MAX);
        Ok(LeaseGrant { log_index: linearizer.read_log_id().index(), silent_millis })
    }

    /// Handles [`kind::CONFIRM`].
    pub(super) fn handle_confirm_request(&self, from: NodeId, replier: Replier) {
        let leases = self.clone();
        spawn::<E>(async move {
            match leases.grant_lease(from).await.map(|grant| encode_form(&grant)) {
                Ok(Ok(body)) => replier.reply(&body),
                Ok(Err(error)) => replier.fail(&error.to_string()),
                Err(error) => replier.fail(&error.to_string()),
            }
        });
    }

    /// Handles [`kind::APPLIED`] (an eight-byte index), with the requester's timeout.
    pub(super) fn handle_applied_request(&self, body: &[u8], replier: Replier) {
        let Some([log_index]) = parse_u64s(body) else {
            return replier.fail("an index must be eight bytes: run the same version");
        };
        let applied = Arc::clone(&self.applied);
        spawn::<E>(async move {
            let applied_wait = applied.wait_applied(log_index);
            match E::Runtime::timeout(APPLIED_TIMEOUT, applied_wait).await {
                Ok(()) => replier.reply(&[]),
                Err(_) => replier.fail("this broker has not applied the entry in time"),
            }
        });
    }

    /// Handles [`kind::APPLIED_BY`]: an index and a node ID, eight bytes each.
    pub(super) fn handle_applied_by_request(&self, body: &[u8], replier: Replier) {
        let Some([log_index, node]) = parse_u64s(body) else {
            return replier
                .fail("index and node ID must be eight bytes each: run the same version");
        };
        let leases = self.clone();
        spawn::<E>(async move {
            match leases.wait_applied_or_expired(NodeId(node), log_index).await {
                Some(()) => replier.reply(&[]),
                None => replier.fail(Refusal::NotLeader.encode()),
            }
        });
    }

    fn with_granted<T>(&self, term: u64, act: impl FnOnce(&mut GrantedLeases<E>) -> T) -> T {
        let mut granted = lock(&self.granted);
        granted.take_if(|granted| granted.term != term);
        let new = || GrantedLeases { term, since: InstantOf::<E>::now(), nodes: BTreeMap::new() };
        act(granted.get_or_insert_with(new))
    }

    /// Waits until the node applies the entry or its lease expires. `None` unless this is the
    /// leader.
    async fn wait_applied_or_expired(&self, node: NodeId, log_index: u64) -> Option<()> {
        let term = self.raft.is_leader().then(|| self.raft.metrics().borrow_watched().current_term);
        let last = self.with_granted(term?, |granted| {
            granted.nodes.get(&node).copied().unwrap_or(granted.since)
        });
        let left = APPLIED_TIMEOUT.saturating_sub(last.elapsed());
        let until = InstantOf::<E>::now() + left;
        if !left.is_zero() && !self.has_applied(node, log_index, until).await {
            E::Runtime::sleep_until(until).await;
        }
        Some(())
    }

    /// Whether a connected node confirms applying an entry within [`APPLIED_TIMEOUT`].
    pub(super) async fn has_applied_soon(&self, node: NodeId, log_index: u64) -> bool {
        self.has_applied(node, log_index, InstantOf::<E>::now() + APPLIED_TIMEOUT).await
    }

    /// Waits for a connected node to apply an entry; false unless it confirms in time.
    async fn has_applied(&self, node: NodeId, log_index: u64, until: InstantOf<E>) -> bool {
        let request = self.links.request(node, kind::APPLIED, &log_index.to_le_bytes());
        matches!(E::Runtime::timeout_at(until, request).await, Ok(Ok(_)))
    }

    /// Waits until every other node has applied an entry or has no valid read lease.
    pub(super) async fn wait_applied_by_others(&self, log_index: u64) {
        let until = InstantOf::<E>::now() + APPLIED_TIMEOUT;
        let mut nodes = self.links.live();
        {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.membership_config.nodes();
            nodes.extend(members.map(|(node, _)| NodeId(*node)));
        }
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| *node != self.links.node_id());
        let all = nodes.into_iter().map(|node| self.wait_applied_by(node, log_index, until));
        futures::future::join_all(all).await;
    }

    pub(super) async fn wait_applied_by(&self, node: NodeId, log_index: u64, until: InstantOf<E>) {
        if self.has_applied(node, log_index, until).await {
            return;
        }
        let metrics = self.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.map(NodeId);
        let is_applied_or_expired = match leader {
            Some(leader) if leader == self.links.node_id() => {
                self.wait_applied_or_expired(node, log_index).await.is_some()
            }
            Some(leader) if leader != node => {
                let body = [log_index.to_le_bytes(), node.0.to_le_bytes()].concat();
                let request = self.links.request(leader, kind::APPLIED_BY, &body);
                matches!(E::Runtime::timeout_at(until, request).await, Ok(Ok(_)))
            }
            _ => false,
        };
        if !is_applied_or_expired {
            tracing::debug!(node_id = %node, log_index, "peer is lagging or down");
            E::Runtime::sleep_until(until).await;
        }
    }
}

/// Parses exactly `N` eight-byte integers.
pub(super) fn parse_u64s<const N: usize>(body: &[u8]) -> Option<[u64; N]> {
    let (numbers, rest) = body.as_chunks::<8>();
    let numbers: [[u8; 8]; N] = numbers.try_into().ok()?;
    rest.is_empty().then(|| numbers.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_decodes_only_if_it_has_exactly_the_expected_count_of_numbers() {
        let body = [7u64.to_le_bytes(), 9u64.to_le_bytes()].concat();
        assert_eq!(parse_u64s(&body), Some([7, 9]));
        assert_eq!(parse_u64s(&body[..8]), Some([7]));
        assert_eq!(parse_u64s::<1>(&body), None);
        assert_eq!(parse_u64s::<2>(&body[..15]), None);
        assert_eq!(parse_u64s::<1>(&[]), None);
    }
}
