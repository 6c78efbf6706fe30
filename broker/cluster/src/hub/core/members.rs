//! Handles membership changes and peer link events in the hub.

use std::collections::BTreeSet;

use broker_core::types::NodeId;

use super::HubState;
use crate::{Environment, WallClock};

impl<E: Environment> HubState<E> {
    /// Handles a new outbound link.
    pub(in crate::hub) fn on_link_up(&mut self, node: NodeId) {
        let now = self.clock.now();
        self.linked.insert(node);
        self.resume_channel(now, node);
        self.set_unreachable(node, false);
        self.claims.on_link_up(node);
        if let Some(arbiter) = &mut self.arbiter {
            arbiter.on_node_up(node);
        }
        if !self.interest.on_link_up(node) {
            tracing::error!(node_id = %node, "too many peers: not forwarding messages to this peer");
        }
        self.on_leader_changed(now);
        self.execute_actions(now);
    }

    /// Handles the loss of an outbound link.
    pub(in crate::hub) fn on_link_down(&mut self, node: NodeId) {
        let now = self.clock.now();
        self.linked.remove(&node);
        self.channels.entry(node).and_modify(|channel| channel.set_linked(now, false));
        self.set_unreachable(node, true);
        self.claims.on_link_down(node);
        self.abandon_backlogs_from(node);
        if let Some(arbiter) = &mut self.arbiter {
            arbiter.on_node_down(now, node);
        }
        self.interest.on_link_down(node);
        self.on_leader_changed(now);
        self.execute_actions(now);
    }

    fn set_unreachable(&self, node: NodeId, is_unreachable: bool) {
        if let Some(raft) = &self.raft {
            raft.state().sessions().set_unreachable(node, is_unreachable);
        }
    }

    /// Handles a new inbound link, discarding any partial message from the previous one.
    pub(in crate::hub) fn on_inbound_link_up(&mut self, node: NodeId) {
        self.parts.remove(&node);
        self.interest.on_link_accepted(node);
    }

    /// Handles the loss of a node's last inbound link.
    pub(in crate::hub) fn on_inbound_link_down(&mut self, node: NodeId) {
        let now = self.clock.now();
        self.parts.remove(&node);
        self.abandon_backlogs_from(node);
        self.interest.on_inbound_lost(now, node);
        self.execute_actions(now);
    }

    /// Sets the Raft members, and discards the state of removed nodes.
    pub(in crate::hub) fn set_members(&mut self, members: BTreeSet<NodeId>) {
        let now = self.clock.now();
        for node in self.departures.update_members(members, &self.linked) {
            self.set_unreachable(node, false);
            if let Some(arbiter) = &mut self.arbiter {
                arbiter.on_node_removed(now, node);
            }
        }
        self.execute_actions(now);
    }
}
