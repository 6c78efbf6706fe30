//! Handling of the filters that peers advertise, and removal of stale ones. Pure.

use std::ops::Bound;
use std::sync::Arc;

use super::InterestGossip;
use crate::interest::inbound::{PeerUpdate, SnapshotPart};
use crate::interest::{InterestChange, InterestMessage, RemoteInterest, SharedMembers};
use crate::types::NodeId;

/// Progress in restoring a reconnected peer's shared subscription groups on the workers.
#[derive(Debug)]
pub(super) struct GroupRestore {
    next: Arc<str>,
    /// The latest acknowledgement, deferred until the workers have all groups.
    deferred_ack: Option<InterestMessage>,
}

impl InterestGossip {
    pub(super) fn handle_snapshot_part(&mut self, node: NodeId, part: SnapshotPart) {
        let (epoch, first) = (part.epoch, part.first);
        let was_partial = self.inbound.is_partial(node);
        let heard = self.inbound.apply_snapshot_part(node, part, self.outbound.batch_size);
        // After a multi-part snapshot, a linked peer signals the end of its buffered changes.
        let is_all = matches!(heard, PeerUpdate::Changed { .. })
            && (first || !self.outbound.is_linked(node));
        if matches!(heard, PeerUpdate::Part { .. }) {
            self.set_filters_unknown(node, true);
        }
        self.handle_peer_update(node, epoch, heard);
        if is_all {
            self.set_filters_unknown(node, false);
        }
        if was_partial {
            self.first_snapshots.insert(node, self.updates.last());
        }
    }

    pub(super) fn handle_peer_update(&mut self, node: NodeId, epoch: u64, heard: PeerUpdate) {
        match heard {
            PeerUpdate::Nothing => {}
            PeerUpdate::Missed => self.send_to_peer(node, [InterestMessage::Resync { epoch }]),
            PeerUpdate::Part { changes } => {
                self.update_routes(node, changes);
                self.acknowledge_parts(node);
            }
            PeerUpdate::Changed { seq, changes } => {
                let Some(update) = self.update_routes(node, changes) else { return };
                self.acknowledge(node, update, InterestMessage::Acknowledge { epoch, seq });
            }
        }
    }

    fn acknowledge(&mut self, node: NodeId, update: u64, message: InterestMessage) {
        match self.group_restores.get_mut(&node) {
            Some(returning) => returning.deferred_ack = Some(message),
            None => self.unacknowledged.push_back((update, node, message)),
        }
        self.on_worker_progress();
    }

    /// Sends the workers the next batch of a peer's groups; false if it has no destination number.
    pub(super) fn restore_groups(&mut self, node: NodeId) -> bool {
        let (from, deferred_ack) = match self.group_restores.remove(&node) {
            Some(GroupRestore { next, deferred_ack }) => (Bound::Included(next), deferred_ack),
            None => (Bound::Unbounded, None),
        };
        let mut rest = self.inbound.groups(node, from);
        let shared =
            |(filter, members)| InterestChange::Shared { filter: Arc::clone(filter), members };
        let slice = rest.by_ref().take(self.outbound.batch_size).map(shared).collect();
        let next = rest.next().map(|(filter, _)| Arc::clone(filter));
        drop(rest);
        let Some(update) = self.update_routes(node, slice) else { return false };
        self.group_restores
            .extend(next.map(|next| (node, GroupRestore { next, deferred_ack: None })));
        if let Some(message) = deferred_ack {
            self.acknowledge(node, update, message);
        }
        true
    }

    /// Sends a peer's changes to the workers, and returns the update number. If destination numbers
    /// are exhausted, the peer is unroutable and nothing is acknowledged.
    fn update_routes(&mut self, node: NodeId, mut changes: Vec<InterestChange>) -> Option<u64> {
        if !self.linked.contains(&node) {
            changes.retain_mut(|change| {
                let InterestChange::Shared { members, .. } = change else { return true };
                *members = SharedMembers { offline: members.in_memory(), ..SharedMembers::NONE };
                self.inbound.is_kept(node)
            });
        }
        let destination = self.destinations.assign(node)?;
        Some(self.update_workers(None, destination, Some(node), &changes))
    }

    pub(super) fn acknowledge_parts(&mut self, node: NodeId) {
        if self.outbound.is_linked(node)
            && let Some((epoch, parts)) = self.inbound.snapshot_progress(node)
        {
            self.send_to_peer(node, [InterestMessage::Taken { epoch, parts }]);
        }
    }

    pub(super) fn set_filters_unknown(&mut self, node: NodeId, is_unknown: bool) {
        let is_new =
            if is_unknown { self.unknown.insert(node) } else { self.unknown.remove(&node) };
        if is_new && let Some(destination) = self.destinations.assign(node) {
            self.notify_workers(None, [RemoteInterest::Unknown(destination, is_unknown)]);
        }
    }

    /// Removes a batch of a peer's stale filters; true when done. Workers are notified only then,
    /// since a stale route merely causes needless forwarding.
    pub(super) fn sweep_stale_filters(&mut self, node: NodeId) -> bool {
        let (stale, is_over) = self.inbound.sweep(node, self.outbound.batch_size);
        let Some(destination) = self.destinations.of_node(node) else { return is_over };
        let stale = stale.into_iter().map(|change| change.to_remote(destination, Some(node)));
        self.table.apply(&stale.collect::<Vec<_>>());
        if is_over && self.inbound.is_gone(node) {
            let update = self.notify_workers(None, [RemoteInterest::Cleared(destination)]);
            self.destinations.retire(node, update);
        } else if is_over {
            self.notify_workers(None, [RemoteInterest::Many]);
        }
        is_over
    }
}
