//! The receiving side of the interest protocol: peers' filter snapshots and deltas. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::peer_filters::PeerFilters;
use crate::interest::{InterestChange, SharedMembers};
use crate::types::{Millis, NodeId};

/// The subscription interest of each peer.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Debug, Default)]
struct Peer {
    /// The current epoch. Lower ones are stale.
    epoch: u64,
    /// Whether the peer has opened a link since its last snapshot began.
    has_new_link: bool,
    stage: Stage,
    known: PeerFilters,
    /// Whether the peer has completed a snapshot since it last timed out.
    has_snapshot: bool,
    /// When the filters expire, unless the peer sends a message first.
    expires_at: Option<Millis>,
    /// Whether messages are kept for the peer, so that its filters do not expire.
    is_kept: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The peer has sent nothing yet, or has timed out.
    #[default]
    Gone,
    /// Number of snapshot parts received in this epoch.
    Parts(u64),
    /// The snapshot is complete, and the set is at this sequence number.
    Complete(u64),
}

/// The result of processing a peer's message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PeerUpdate {
    /// These changes bring the tables to the peer's state `seq`.
    Changed { seq: u64, changes: Vec<InterestChange> },
    /// These changes are a part of the set, and more will come.
    Part { changes: Vec<InterestChange> },
    /// The message is stale.
    Nothing,
    /// An earlier message was lost.
    Missed,
}

/// One message of a snapshot.
#[derive(Debug)]
pub(super) struct SnapshotPart {
    pub(super) epoch: u64,
    pub(super) seq: u64,
    pub(super) first: bool,
    pub(super) last: bool,
    pub(super) changes: Vec<InterestChange>,
}

impl Inbound {
    /// Applies a snapshot part. The last part also scans the first `slice` filters for stale ones.
    pub(super) fn apply_snapshot_part(
        &mut self,
        node: NodeId,
        part: SnapshotPart,
        slice: usize,
    ) -> PeerUpdate {
        let SnapshotPart { epoch, seq, first, last, mut changes } = part;
        let peer = self.peers.entry(node).or_default();
        if first && (epoch > peer.epoch || epoch < peer.epoch && peer.has_new_link) {
            (peer.epoch, peer.stage, peer.has_new_link) = (epoch, Stage::Parts(0), false);
            peer.known.begin_round();
        }
        if epoch != peer.epoch {
            return PeerUpdate::Nothing;
        }
        let Stage::Parts(parts) = peer.stage else { return PeerUpdate::Missed };
        peer.expires_at = None;
        changes.retain(|change| peer.known.apply(change));
        if !last {
            peer.stage = Stage::Parts(parts + 1);
            return PeerUpdate::Part { changes };
        }
        (peer.stage, peer.has_snapshot) = (Stage::Complete(seq), true);
        let ended = peer.known.end_round();
        let removed = peer.known.sweep(slice);
        PeerUpdate::Changed {
            seq,
            changes: removed.into_iter().chain(ended).chain(changes).collect(),
        }
    }

    pub(super) fn apply_delta(
        &mut self,
        node: NodeId,
        epoch: u64,
        seq: u64,
        mut changes: Vec<InterestChange>,
    ) -> PeerUpdate {
        let Some(peer) = self.peers.get_mut(&node) else { return PeerUpdate::Missed };
        if epoch < peer.epoch {
            return PeerUpdate::Nothing;
        }
        if epoch > peer.epoch || Some(peer.stage) != seq.checked_sub(1).map(Stage::Complete) {
            return PeerUpdate::Missed;
        }
        peer.stage = Stage::Complete(seq);
        changes.retain(|change| peer.known.apply(change));
        PeerUpdate::Changed { seq, changes }
    }

    pub(super) fn on_link_accepted(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.has_new_link = true;
        }
    }

    /// Starts the grace period of a disconnected peer.
    pub(super) fn start_grace_period(&mut self, node: NodeId, gone_at: Millis) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.expires_at = Some(gone_at);
        }
    }

    /// Sets whether messages are kept for the peer. Returns whether that is a change.
    pub(super) fn set_kept(&mut self, node: NodeId, is_kept: bool) -> bool {
        std::mem::replace(&mut self.peers.entry(node).or_default().is_kept, is_kept) != is_kept
    }

    pub(super) fn is_kept(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_kept)
    }

    pub(super) fn next_timeout(&self) -> Option<Millis> {
        self.peers.values().filter(|peer| !peer.is_kept).filter_map(|peer| peer.expires_at).min()
    }

    /// Marks the filters of timed-out peers as stale, and returns those peers.
    pub(super) fn take_timed_out(&mut self, now: Millis) -> Vec<NodeId> {
        let mut gone = Vec::new();
        for (node, peer) in &mut self.peers {
            if !peer.is_kept && peer.expires_at.take_if(|at| *at <= now).is_some() {
                // Keep the epoch, so that older messages still in flight are ignored.
                (peer.stage, peer.has_snapshot) = (Stage::Gone, false);
                peer.known.begin_round();
                peer.known.end_round();
                gone.push(*node);
            }
        }
        gone
    }

    /// A peer that may have stale filters.
    pub(super) fn next_to_sweep(&self) -> Option<NodeId> {
        self.peers.iter().find(|(_, peer)| peer.known.is_sweeping()).map(|(node, _)| *node)
    }

    /// Scans the peer's next `slice` filters. Returns the stale ones, and whether the scan is done.
    pub(super) fn sweep(&mut self, node: NodeId, slice: usize) -> (Vec<InterestChange>, bool) {
        let Some(peer) = self.peers.get_mut(&node) else { return (Vec::new(), true) };
        (peer.known.sweep(slice), !peer.known.is_sweeping())
    }

    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_none_or(|peer| peer.stage == Stage::Gone && !peer.is_kept)
    }

    /// The epoch of the peer's snapshot, if it is complete.
    pub(super) fn complete_epoch(&self, node: NodeId) -> Option<u64> {
        let peer = self.peers.get(&node)?;
        matches!(peer.stage, Stage::Complete(_)).then_some(peer.epoch)
    }

    /// The epoch of the snapshot in progress, and the number of parts received.
    pub(super) fn snapshot_progress(&self, node: NodeId) -> Option<(u64, u64)> {
        let peer = self.peers.get(&node)?;
        let Stage::Parts(parts) = peer.stage else { return None };
        Some((peer.epoch, parts))
    }

    /// Whether the peer's snapshot is incomplete, with no earlier set to use meanwhile.
    pub(super) fn is_partial(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| !peer.has_snapshot)
            && self.snapshot_progress(node).is_some()
    }

    /// A peer's current filters, each with its QoS 0-only flag.
    pub(super) fn filters(&self, node: NodeId) -> impl Iterator<Item = (&Arc<str>, bool)> {
        self.peers.get(&node).into_iter().flat_map(|peer| peer.known.filters())
    }

    /// The groups that a peer has members of, and how many.
    pub(super) fn groups(
        &self,
        node: NodeId,
        from: Bound<Arc<str>>,
    ) -> impl Iterator<Item = (&Arc<str>, SharedMembers)> {
        self.peers.get(&node).map(|peer| peer.known.groups(from)).into_iter().flatten()
    }

    pub(super) fn filter_count(&self) -> usize {
        self.peers.values().map(|peer| peer.known.len()).sum()
    }
}
