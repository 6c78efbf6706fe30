//! The exchange of subscription interest between this node's workers and its peers. Pure.

mod reach;
mod receive;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use super::destination::Destinations;
use super::inbound::{Inbound, SnapshotPart};
use super::message::InterestMessage;
use super::outbound::Outbound;
use super::worker_updates::WorkerUpdates;
use super::{ACKNOWLEDGE_MILLIS_MAX, CHANGES_CHECKED_MAX, FilterTable, GRACE_MILLIS};
use crate::client_id_claims::WorkerIndex;
use crate::interest::{Destination, InterestChange, InterestSeq, RemoteInterest, SharedMembers};
use crate::types::{Millis, NodeId, QoS};

pub use reach::PeerReach;

/// An action for the hub. Actions must run in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InterestAction {
    /// Notify the workers, so that they update their groups and cached routes. Each responds with
    /// [`InterestGossip::on_applied`].
    ToWorkers {
        /// The update number, echoed in the responses.
        update: u64,
        /// The originating worker, which is skipped.
        except: Option<WorkerIndex>,
        /// The changes, in order.
        changes: Arc<[RemoteInterest]>,
    },
    /// Send to another node.
    ToPeer {
        /// The node.
        node: NodeId,
        /// The message.
        message: InterestMessage,
    },
    /// All workers and peers have applied the worker's changes up to `seq`.
    Confirm {
        /// The worker.
        worker: WorkerIndex,
        /// Its change.
        seq: InterestSeq,
    },
    /// Log that these peers missed the acknowledgement deadline and are no longer awaited.
    GivenUp {
        /// The peers.
        nodes: Vec<NodeId>,
    },
}

/// Tracks the subscription interest of local workers and of peers.
#[derive(Debug)]
pub struct InterestGossip {
    outbound: Outbound,
    inbound: Inbound,
    table: Arc<FilterTable>,
    /// Peers that receive every message, because their filter set is incomplete.
    unknown: BTreeSet<NodeId>,
    /// The destinations for which messages are kept, and those whose filters may be outdated.
    kept: u64,
    stale: u64,
    /// Whether QoS 1 and 2 publishers wait for a peer.
    is_congested: bool,
    updates: WorkerUpdates,
    destinations: Destinations,
    /// Peers that messages can be sent to.
    linked: BTreeSet<NodeId>,
    /// Local changes not yet acknowledged everywhere, oldest first.
    unconfirmed: VecDeque<Unconfirmed>,
    /// Acknowledgements to peers that wait for this node's workers.
    unacknowledged: VecDeque<(u64, NodeId, InterestMessage)>,
    /// For a peer whose first snapshot had several parts: the worker update that completes it.
    first_snapshots: BTreeMap<NodeId, u64>,
    /// Reconnected peers whose groups the workers have only partly received.
    group_restores: BTreeMap<NodeId, receive::GroupRestore>,
    actions: Vec<InterestAction>,
}

#[derive(Debug)]
struct Unconfirmed {
    worker: WorkerIndex,
    seq: InterestSeq,
    update: u64,
    node_seq: u64,
    deadline: Millis,
}

impl InterestGossip {
    /// An exchange for `workers` workers, which have the destinations below `first_peer`; peers get
    /// those from there. `first_epoch` must differ from all epochs that an earlier process of this
    /// node has used (Unix time in nanoseconds will do). `seed` is for [`FilterTable::new`].
    #[must_use]
    pub fn new(workers: u8, first_peer: u8, first_epoch: u64, seed: u64) -> Self {
        Self {
            outbound: Outbound::new(first_epoch),
            inbound: Inbound::default(),
            table: Arc::new(FilterTable::new(workers, seed)),
            unknown: BTreeSet::new(),
            kept: 0,
            stale: 0,
            is_congested: false,
            updates: WorkerUpdates::new(workers),
            destinations: Destinations::new(first_peer),
            linked: BTreeSet::new(),
            unconfirmed: VecDeque::new(),
            unacknowledged: VecDeque::new(),
            first_snapshots: BTreeMap::new(),
            group_restores: BTreeMap::new(),
            actions: Vec::new(),
        }
    }

    /// Enables the node-level part of the sticky strategy: peers' messages for a group go to the
    /// same worker while it has connected members.
    #[must_use]
    pub const fn with_sticky_groups(mut self, is_sticky: bool) -> Self {
        self.outbound.groups.set_sticky(is_sticky);
        self
    }

    /// Overrides the batch size, so that a few filters need many batches.
    #[cfg(test)]
    pub(super) const fn with_batch_size(mut self, filters: usize) -> Self {
        self.outbound.batch_size = filters;
        self
    }

    /// The workers' routing table. It is updated before they are notified.
    #[must_use]
    pub const fn table(&self) -> &Arc<FilterTable> {
        &self.table
    }

    /// Drains the pending actions, in order.
    pub fn take_actions(&mut self) -> Vec<InterestAction> {
        std::mem::take(&mut self.actions)
    }

    /// Handles a worker's interest changes. An empty list is a barrier: workers and peers
    /// acknowledge it after the messages that they have already sent to the worker.
    pub fn on_changed(
        &mut self,
        now: Millis,
        worker: WorkerIndex,
        seq: InterestSeq,
        changes: &[InterestChange],
    ) {
        for (node, message) in self.outbound.apply_changes(worker, changes) {
            self.actions.push(InterestAction::ToPeer { node, message });
        }
        let update = match Destination::new(worker.0) {
            _ if changes.is_empty() => self.notify_workers(Some(worker), []),
            Some(destination) => self.update_workers(Some(worker), destination, None, changes),
            None => self.updates.applied_by_all(),
        };
        let deadline = now.plus(ACKNOWLEDGE_MILLIS_MAX);
        let node_seq = self.outbound.seq();
        self.unconfirmed.push_back(Unconfirmed { worker, seq, update, node_seq, deadline });
        self.confirm_changes();
    }

    /// A worker has applied an update.
    pub fn on_applied(&mut self, worker: WorkerIndex, update: u64) {
        self.updates.on_applied(worker, update);
        self.on_worker_progress();
    }

    /// Starts sending all filters to a newly connected `node`; [`Self::step`] continues. Returns
    /// false if destination numbers are exhausted.
    pub fn on_link_up(&mut self, node: NodeId) -> bool {
        let messages = self.outbound.on_link_up(node);
        self.send_to_peer(node, messages);
        // Acknowledgements of its snapshot parts were lost while the link was down.
        self.acknowledge_parts(node);
        self.linked.insert(node);
        self.restore_groups(node)
    }

    /// Handles a lost link: prefers other group members to those of `node`.
    pub fn on_link_down(&mut self, node: NodeId) {
        self.outbound.on_link_down(node, self.inbound.is_kept(node));
        self.linked.remove(&node);
        self.update_unlinked_groups(node);
        if self.inbound.complete_epoch(node).is_some() {
            self.set_filters_unknown(node, false);
        }
        self.confirm_changes();
    }

    /// Handles a new inbound link. Its first snapshot may have a lower epoch, because `node` may
    /// have restarted with an earlier system clock.
    pub fn on_link_accepted(&mut self, node: NodeId) {
        self.inbound.on_link_accepted(node);
    }

    /// Handles the loss of `node`'s inbound link. Its filters remain for a grace period.
    pub fn on_inbound_lost(&mut self, now: Millis, node: NodeId) {
        self.inbound.start_grace_period(node, now.plus(GRACE_MILLIS));
    }

    /// Handles a message from `node`.
    pub fn handle(&mut self, node: NodeId, message: InterestMessage) {
        match message {
            InterestMessage::Snapshot {
                epoch,
                seq,
                first,
                last,
                filters,
                filters_qos0,
                groups,
            } => {
                let shared = |(filter, members)| InterestChange::Shared { filter, members };
                let changes = (filters.into_iter().map(InterestChange::Added))
                    .chain(filters_qos0.into_iter().map(InterestChange::AddedQoS0))
                    .chain(groups.into_iter().map(shared))
                    .collect();
                self.handle_snapshot_part(node, SnapshotPart { epoch, seq, first, last, changes });
            }
            InterestMessage::Delta { epoch, seq, changes } => {
                let heard = self.inbound.apply_delta(node, epoch, seq, changes);
                self.handle_peer_update(node, epoch, heard);
            }
            InterestMessage::Acknowledge { epoch, seq } => {
                self.outbound.on_acknowledged(node, epoch, seq);
                self.confirm_changes();
            }
            InterestMessage::Resync { epoch } => {
                if self.outbound.is_current_epoch(node, epoch) {
                    let messages = self.outbound.start_snapshot(node);
                    self.send_to_peer(node, messages);
                }
            }
            InterestMessage::Taken { epoch, parts } => {
                self.outbound.on_parts_acked(node, epoch, parts)
            }
            InterestMessage::CaughtUp { epoch } => {
                if self.inbound.complete_epoch(node) == Some(epoch) {
                    self.set_filters_unknown(node, false);
                }
            }
        }
    }

    /// Whether [`Self::step`] has something to do.
    #[must_use]
    pub fn has_pending_work(&self) -> bool {
        self.outbound.peers_ready_for_more().next().is_some()
            || self.inbound.next_to_sweep().is_some()
            || !self.group_restores.is_empty()
    }

    /// Sends one batch to each peer whose link has capacity, removes one batch of stale filters,
    /// and restores one batch of a reconnected peer's groups.
    pub fn step(&mut self, has_space: impl Fn(NodeId) -> bool) {
        let untold: Vec<NodeId> =
            self.outbound.peers_ready_for_more().filter(|node| has_space(*node)).collect();
        for node in untold {
            let messages = self.outbound.next_batch(node);
            self.send_to_peer(node, messages);
        }
        if let Some(&node) = self.group_restores.keys().next() {
            self.restore_groups(node);
        }
        if let Some(node) = self.inbound.next_to_sweep() {
            self.sweep_stale_filters(node);
        }
    }

    /// When to call [`Self::handle_timeout`]. Any call may change it.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Millis> {
        let waits_for_peers = |entry: &&Unconfirmed| !self.outbound.is_acked_by_all(entry.node_seq);
        let confirm = self.unconfirmed.iter().find(waits_for_peers).map(|entry| entry.deadline);
        confirm.into_iter().chain(self.inbound.next_timeout()).min()
    }

    /// Times out overdue acknowledgements and grace periods.
    pub fn handle_timeout(&mut self, now: Millis) {
        let overdue = self.unconfirmed.iter().rev().find(|entry| entry.deadline <= now);
        if let Some(node_seq) = overdue.map(|entry| entry.node_seq) {
            let nodes = self.outbound.stop_awaiting(node_seq);
            if !nodes.is_empty() {
                self.actions.push(InterestAction::GivenUp { nodes });
            }
            self.confirm_changes();
        }
        for node in self.inbound.take_timed_out(now) {
            self.first_snapshots.remove(&node);
            self.group_restores.remove(&node);
            self.unknown.remove(&node);
            if !self.sweep_stale_filters(node)
                && let Some(destination) = self.destinations.of_node(node)
            {
                // Clear its groups without waiting for the cleanup scan.
                self.notify_workers(None, [RemoteInterest::Cleared(destination)]);
            }
        }
    }

    /// The node that a destination stands for.
    #[must_use]
    pub fn node(&self, destination: Destination) -> Option<NodeId> {
        self.destinations.node(destination)
    }

    /// The inverse of [`Self::node`].
    #[must_use]
    pub fn destination(&self, node: NodeId) -> Option<Destination> {
        self.destinations.of_node(node)
    }

    /// Whether the worker has any subscription.
    #[must_use]
    pub const fn has_filters(&self, worker: WorkerIndex) -> bool {
        self.outbound.has_filters(worker)
    }

    /// Whether all of `node`'s filters have been received and applied by every worker.
    #[must_use]
    pub fn has_all_filters(&self, node: NodeId) -> bool {
        self.inbound.complete_epoch(node).is_some()
            && !self.group_restores.contains_key(&node)
            && !self.unacknowledged.iter().any(|(_, waiting, _)| *waiting == node)
    }

    /// Whether `node` is reachable but has not sent all its filters yet.
    #[must_use]
    pub fn awaits_filters(&self, node: NodeId) -> bool {
        self.linked.contains(&node) && self.inbound.complete_epoch(node).is_none()
    }

    /// Whether `node` is reachable and sending a multi-part snapshot, with no earlier filter set to
    /// use meanwhile.
    #[must_use]
    pub fn is_receiving_filters(&self, node: NodeId) -> bool {
        let applied = self.updates.applied_by_all();
        (self.linked.contains(&node) && self.inbound.is_partial(node))
            || self.first_snapshots.get(&node).is_some_and(|at| *at > applied)
    }

    /// The known filters of `node`, each with its QoS 0-only flag.
    pub fn filters(&self, node: NodeId) -> impl Iterator<Item = (&Arc<str>, bool)> {
        self.inbound.filters(node)
    }

    /// The known groups of `node`, with their member counts.
    pub fn groups(&self, node: NodeId) -> impl Iterator<Item = (&Arc<str>, SharedMembers)> {
        self.inbound.groups(node, Bound::Unbounded)
    }

    /// Maps a group member's position on this node to a worker and a position there, counting the
    /// members that engines serve at this QoS. Returns `None` if this node has no members left.
    pub fn find_member(
        &mut self,
        filter: &str,
        position: u32,
        qos: QoS,
    ) -> Option<(WorkerIndex, u32)> {
        self.outbound.groups.find_member(filter, position, qos)
    }

    /// Filters, groups included, of this node and of all peers together.
    #[must_use]
    pub fn filter_counts(&self) -> (usize, usize) {
        (self.outbound.filter_count(), self.inbound.filter_count())
    }

    /// Applies changes to the table, and notifies the workers to update their groups and caches.
    fn update_workers(
        &mut self,
        except: Option<WorkerIndex>,
        destination: Destination,
        node: Option<NodeId>,
        changes: &[InterestChange],
    ) -> u64 {
        let remote = |change: &InterestChange| change.clone().to_remote(destination, node);
        let mut changes: Vec<RemoteInterest> = changes.iter().map(remote).collect();
        if node.is_some() || self.table.includes_workers() {
            self.table.apply(&changes);
        }
        let filters = changes.iter().filter(|change| change.is_single_filter()).count();
        if node.is_some_and(|node| self.unknown.contains(&node)) {
            // Every route already includes this destination.
            changes.retain(|change| !change.is_single_filter());
        } else if filters > CHANGES_CHECKED_MAX {
            changes.retain(|change| !change.is_single_filter());
            changes.push(RemoteInterest::Many);
        }
        if changes.is_empty() { self.updates.last() } else { self.notify_workers(except, changes) }
    }

    fn notify_workers(
        &mut self,
        except: Option<WorkerIndex>,
        changes: impl Into<Arc<[RemoteInterest]>>,
    ) -> u64 {
        let update = self.updates.register_update(except);
        self.actions.push(InterestAction::ToWorkers { update, except, changes: changes.into() });
        update
    }

    fn send_to_peer(&mut self, node: NodeId, messages: impl IntoIterator<Item = InterestMessage>) {
        let action = |message| InterestAction::ToPeer { node, message };
        self.actions.extend(messages.into_iter().map(action));
    }

    fn on_worker_progress(&mut self) {
        let applied = self.updates.applied_by_all();
        self.destinations.on_applied(applied);
        while let Some((_, node, message)) =
            self.unacknowledged.pop_front_if(|(update, ..)| *update <= applied)
        {
            self.actions.push(InterestAction::ToPeer { node, message });
        }
        self.confirm_changes();
    }

    /// Confirms the fully acknowledged changes, which always complete in order.
    fn confirm_changes(&mut self) {
        let applied = self.updates.applied_by_all();
        while let Some(Unconfirmed { worker, seq, .. }) = self.unconfirmed.pop_front_if(|entry| {
            entry.update <= applied && self.outbound.is_acked_by_all(entry.node_seq)
        }) {
            self.actions.push(InterestAction::Confirm { worker, seq });
        }
    }
}
