//! The sending side of the interest protocol: local filters and each peer's progress. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::groups::NodeGroups;
use super::message::InterestMessage;
use super::snapshot_sender::{Set, SnapshotSender};
use super::{MESSAGE_BYTES_SOFT_MAX, SLICE_FILTERS_MAX};
use crate::client_id_claims::WorkerIndex;
use crate::interest::{InterestChange, SharedMembers};
use crate::types::NodeId;

/// The node's filters with the workers that hold them, and the state of each peer.
#[derive(Debug)]
pub(super) struct Outbound {
    filters: BTreeMap<Arc<str>, Holders>,
    pub(super) groups: NodeGroups,
    /// How many filters each worker holds.
    by_worker: [usize; 64],
    /// Filters in one part of a snapshot.
    pub(super) batch_size: usize,
    seq: u64,
    last_epoch: u64,
    peers: BTreeMap<NodeId, Peer>,
}

/// Bit `n` stands for worker `n`.
type WorkerSet = u64;

/// The workers that hold a filter.
#[derive(Debug, Default)]
struct Holders {
    all: WorkerSet,
    /// The workers that also need QoS 1 and 2 messages.
    above_qos0: WorkerSet,
}

impl Holders {
    /// The node's combined interest in the filter.
    fn combined_interest(&self, filter: &Arc<str>) -> InterestChange {
        let filter = Arc::clone(filter);
        match self {
            Self { all: 0, .. } => InterestChange::Removed(filter),
            Self { above_qos0: 0, .. } => InterestChange::AddedQoS0(filter),
            Self { .. } => InterestChange::Added(filter),
        }
    }
}

#[derive(Debug)]
struct Peer {
    epoch: u64,
    acknowledged: Option<u64>,
    /// Whether confirmations wait for it.
    is_awaited: bool,
    is_linked: bool,
    /// Present until the snapshot and its buffered changes are sent.
    snapshot_sender: Option<SnapshotSender>,
}

impl Set for Outbound {
    fn groups_from(
        &self,
        from: Bound<Arc<str>>,
    ) -> impl Iterator<Item = (&Arc<str>, SharedMembers)> {
        self.groups.iter_from(from)
    }

    fn filters_from(&self, from: Bound<Arc<str>>) -> impl Iterator<Item = (&Arc<str>, bool)> {
        let filters = self.filters.range((from, Bound::Unbounded));
        filters.map(|(filter, holders)| (filter, holders.above_qos0 == 0))
    }
}

impl Outbound {
    pub(super) fn new(first_epoch: u64) -> Self {
        Self {
            filters: BTreeMap::new(),
            groups: NodeGroups::default(),
            by_worker: [0; 64],
            batch_size: SLICE_FILTERS_MAX,
            seq: 0,
            last_epoch: first_epoch,
            peers: BTreeMap::new(),
        }
    }

    /// The number of the newest change.
    pub(super) const fn seq(&self) -> u64 {
        self.seq
    }

    pub(super) fn filter_count(&self) -> usize {
        self.filters.len() + self.groups.len()
    }

    pub(super) const fn has_filters(&self, worker: WorkerIndex) -> bool {
        self.by_worker[(worker.0 & 63) as usize] > 0
    }

    /// Applies a worker's changes, and returns the messages for each connected peer.
    pub(super) fn apply_changes(
        &mut self,
        worker: WorkerIndex,
        changes: &[InterestChange],
    ) -> Vec<(NodeId, InterestMessage)> {
        let mut messages = Vec::new();
        let mut delta = Vec::new();
        let mut bytes = 0;
        for change in changes {
            let Some(change) = self.apply(worker, change) else { continue };
            bytes += change.filter().len();
            delta.push(change);
            if bytes >= MESSAGE_BYTES_SOFT_MAX {
                self.send_to_peers(std::mem::take(&mut delta), &mut messages);
                bytes = 0;
            }
        }
        if !delta.is_empty() || changes.is_empty() {
            self.send_to_peers(delta, &mut messages);
        }
        messages
    }

    /// Registers a connected peer, and returns the first snapshot part.
    pub(super) fn on_link_up(&mut self, node: NodeId) -> Vec<InterestMessage> {
        let is_awaited = self.peers.get(&node).is_none_or(|peer| peer.is_awaited);
        let peer = Peer {
            epoch: 0,
            acknowledged: None,
            is_awaited,
            is_linked: true,
            snapshot_sender: None,
        };
        self.peers.insert(node, peer);
        self.start_snapshot(node)
    }

    /// Starts a snapshot under a new epoch, and returns its first part.
    pub(super) fn start_snapshot(&mut self, node: NodeId) -> Vec<InterestMessage> {
        if let Some(peer) = self.peers.get_mut(&node) {
            self.last_epoch += 1;
            (peer.epoch, peer.acknowledged) = (self.last_epoch, None);
            peer.snapshot_sender =
                peer.is_linked.then(|| SnapshotSender::new(peer.epoch, self.seq));
        }
        self.next_batch(node)
    }

    /// The peers that are ready for more of their snapshot.
    pub(super) fn peers_ready_for_more(&self) -> impl Iterator<Item = NodeId> {
        let is_ready =
            |peer: &Peer| peer.snapshot_sender.as_ref().is_some_and(SnapshotSender::can_send_more);
        self.peers.iter().filter(move |(_, peer)| is_ready(peer)).map(|(node, _)| *node)
    }

    /// The next batch of a peer's snapshot, or of the buffered changes.
    pub(super) fn next_batch(&mut self, node: NodeId) -> Vec<InterestMessage> {
        let telling = self.peers.get_mut(&node).and_then(|peer| peer.snapshot_sender.take());
        let Some(mut telling) = telling else { return Vec::new() };
        let mut messages = telling.next_batch(self, self.batch_size);
        let Some(peer) = self.peers.get_mut(&node) else { return messages };
        if !telling.is_done() {
            peer.snapshot_sender = Some(telling);
        } else if telling.peer_awaits_end() {
            // The peer stops forwarding everything, so it must know each later change before its SUBACK.
            peer.is_awaited = true;
            messages.push(InterestMessage::CaughtUp { epoch: peer.epoch });
        }
        messages
    }

    /// Records that a peer has acknowledged `parts` snapshot parts in this epoch.
    pub(super) fn on_parts_acked(&mut self, node: NodeId, epoch: u64, parts: u64) {
        let peer = self.peers.get_mut(&node).filter(|peer| peer.epoch == epoch);
        if let Some(telling) = peer.and_then(|peer| peer.snapshot_sender.as_mut()) {
            telling.on_parts_acked(parts);
        }
    }

    /// Whether the peer is reachable.
    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_linked)
    }

    /// Handles a lost link. A peer that `is_awaited` delays confirmations as before.
    pub(super) fn on_link_down(&mut self, node: NodeId, is_awaited: bool) {
        match self.peers.get_mut(&node).filter(|_| is_awaited) {
            Some(peer) => (peer.is_linked, peer.snapshot_sender) = (false, None),
            None => drop(self.peers.remove(&node)),
        }
    }

    /// Sets whether confirmations wait for a peer. Returns true if that releases any.
    pub(super) fn set_awaited(&mut self, node: NodeId, is_awaited: bool) -> bool {
        let Some(peer) = self.peers.get_mut(&node) else { return false };
        let was_awaited = peer.is_awaited;
        // During a snapshot, the peer forwards everything.
        peer.is_awaited = is_awaited && (was_awaited || peer.snapshot_sender.is_none());
        was_awaited && !is_awaited && peer.acknowledged < Some(self.seq)
    }

    /// Whether `epoch` is the current epoch for this peer.
    pub(super) fn is_current_epoch(&self, node: NodeId, epoch: u64) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.epoch == epoch)
    }

    /// Records an acknowledgement up to `seq`. A timed-out peer is awaited again once caught up.
    pub(super) fn on_acknowledged(&mut self, node: NodeId, epoch: u64, seq: u64) {
        let newest = self.seq;
        if let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.epoch == epoch) {
            peer.acknowledged = peer.acknowledged.max(Some(seq));
            peer.is_awaited |= seq >= newest;
        }
    }

    /// Whether every awaited peer has acknowledged `seq`.
    pub(super) fn is_acked_by_all(&self, seq: u64) -> bool {
        self.peers.values().all(|peer| !peer.is_awaited || peer.acknowledged >= Some(seq))
    }

    /// Stops waiting for the peers that have not acknowledged `seq`, and returns them.
    pub(super) fn stop_awaiting(&mut self, seq: u64) -> Vec<NodeId> {
        let mut given_up = Vec::new();
        for (node, peer) in &mut self.peers {
            if peer.is_awaited && peer.acknowledged < Some(seq) {
                peer.is_awaited = false;
                given_up.push(*node);
            }
        }
        given_up
    }

    /// Applies a worker's change, and returns the resulting node-level change.
    fn apply(&mut self, worker: WorkerIndex, change: &InterestChange) -> Option<InterestChange> {
        let number = usize::from(worker.0 & 63);
        let bit: WorkerSet = 1 << number;
        match change {
            InterestChange::Added(filter) | InterestChange::AddedQoS0(filter) => {
                let holders = self.filters.entry(Arc::clone(filter)).or_default();
                let before = holders.combined_interest(filter);
                self.by_worker[number] += usize::from(holders.all & bit == 0);
                holders.all |= bit;
                match change {
                    InterestChange::AddedQoS0(_) => holders.above_qos0 &= !bit,
                    _ => holders.above_qos0 |= bit,
                }
                let after = holders.combined_interest(filter);
                (after != before).then_some(after)
            }
            InterestChange::Removed(filter) => {
                let holders = self.filters.get_mut(filter)?;
                let before = holders.combined_interest(filter);
                self.by_worker[number] -= usize::from(holders.all & bit != 0);
                holders.all &= !bit;
                holders.above_qos0 &= !bit;
                let after = holders.combined_interest(filter);
                if holders.all == 0 {
                    self.filters.remove(filter);
                }
                (after != before).then_some(after)
            }
            InterestChange::Shared { filter, members } => {
                let members = self.groups.set(worker, filter, *members)?;
                Some(InterestChange::Shared { filter: Arc::clone(filter), members })
            }
        }
    }

    fn send_to_peers(
        &mut self,
        changes: Vec<InterestChange>,
        messages: &mut Vec<(NodeId, InterestMessage)>,
    ) {
        self.seq += 1;
        let (seq, mut overfull) = (self.seq, Vec::new());
        for (node, peer) in &mut self.peers {
            let (epoch, changes) = (peer.epoch, changes.clone());
            match &mut peer.snapshot_sender {
                None => messages.push((*node, InterestMessage::Delta { epoch, seq, changes })),
                Some(telling) => {
                    overfull.extend((!telling.buffer_changes(seq, changes)).then_some(*node))
                }
            }
        }
        for node in overfull {
            messages.extend(self.start_snapshot(node).into_iter().map(|message| (node, message)));
        }
    }
}
