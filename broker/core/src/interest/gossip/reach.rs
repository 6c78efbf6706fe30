//! Routing to peers that do not respond, or do not keep up. Pure.

use super::{InterestAction, InterestGossip};
use crate::interest::{Destination, RemoteInterest};
use crate::types::NodeId;

/// Markers that match every topic. They differ from those that a peer advertises for that purpose.
const CONGESTION_MARKERS: [&str; 2] = ["$\0/+/#", "$\0$/+/#"];

/// How well a peer's filters are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerReach {
    /// They include every subscription that the peer has acknowledged.
    Current,
    /// The peer may have acknowledged others, so it receives every QoS 1 and 2 message.
    Stale,
    /// No messages are kept for the peer, and its filters expire once its link is down.
    Lost,
}

impl InterestGossip {
    /// Sets how messages are routed to a peer.
    pub fn set_reach(&mut self, node: NodeId, reach: PeerReach) {
        let is_kept = reach != PeerReach::Lost;
        let destination =
            if is_kept { self.destinations.assign(node) } else { self.destinations.of_node(node) };
        let bit = destination.map_or(0, Destination::bit);
        let stale = if reach == PeerReach::Stale { self.stale | bit } else { self.stale & !bit };
        let kept = if is_kept { self.kept | bit } else { self.kept & !bit };
        if (self.kept, self.stale) != (kept, stale) {
            (self.kept, self.stale) = (kept, stale);
            self.notify_workers(None, [RemoteInterest::Peers { kept, stale }]);
        }
        if self.inbound.set_kept(node, is_kept) && !is_kept && !self.linked.contains(&node) {
            self.on_link_down(node);
            if self.inbound.is_gone(node) {
                self.sweep_stale_filters(node);
            }
        }
    }

    /// Sets whether changes wait for a peer. They must while it may consider its filters current.
    pub fn set_awaited(&mut self, node: NodeId, is_awaited: bool) {
        if self.outbound.set_awaited(node, is_awaited) && !self.unconfirmed.is_empty() {
            self.actions.push(InterestAction::GivenUp { nodes: vec![node] });
            self.confirm_changes();
        }
    }

    /// Makes this node's QoS 1 and 2 publishers wait, as they do for a peer's full queue.
    pub fn set_congested(&mut self, is_congested: bool) {
        if std::mem::replace(&mut self.is_congested, is_congested) != is_congested
            && let Some(peer) = Destination::new(Destination::COUNT as u8 - 1)
        {
            let change = if is_congested { RemoteInterest::Added } else { RemoteInterest::Removed };
            let changes = CONGESTION_MARKERS.map(|marker| change(peer, marker.into()));
            self.table.apply(&changes);
            self.notify_workers(None, changes);
        }
    }

    /// The group members of a peer without a link count as offline, and as gone once it is lost.
    pub(super) fn update_unlinked_groups(&mut self, node: NodeId) {
        self.group_restores.remove(&node);
        if self.inbound.is_kept(node) {
            self.restore_groups(node);
        } else if self.groups(node).next().is_some()
            && let Some(destination) = self.destinations.of_node(node)
        {
            self.notify_workers(None, [RemoteInterest::SharedCleared(destination)]);
        }
    }
}
