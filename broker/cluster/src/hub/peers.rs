//! The hub's peer transport, and tracking of departed members.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use broker_core::types::NodeId;
use bytes::Bytes;

use super::core::HubState;
use crate::{Environment, LinkEvent, PeerHandler, PeerLinks, Replier};
use broker_process::poison_free_lock::lock;

/// Sends frames to peers. Frames to a node arrive in order unless the link fails.
pub(super) trait PeerTransport: Send {
    /// Queues a frame; false if there is no link to the node.
    fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> bool;

    /// Whether more may be queued for the node without the risk of closing its link.
    fn has_space(&self, node: NodeId) -> bool;
}

impl<L: PeerLinks> PeerTransport for L {
    fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> bool {
        PeerLinks::send(self, node, kind, body).is_ok()
    }

    fn has_space(&self, node: NodeId) -> bool {
        PeerLinks::has_space(self, node)
    }
}

/// Passes frames and link events to the core.
pub(super) struct HubService<E: Environment> {
    pub(super) core: Arc<Mutex<HubState<E>>>,
}

impl<E: Environment> PeerHandler for HubService<E> {
    fn peer_frame(&self, from: NodeId, kind: u8, body: Bytes, _replier: Replier) {
        lock(&self.core).handle_peer_frame(from, kind, body);
    }

    fn link_event(&self, event: &LinkEvent) {
        let mut core = lock(&self.core);
        match event {
            LinkEvent::Up { node, .. } => core.on_link_up(*node),
            LinkEvent::Down { node, .. } => core.on_link_down(*node),
            LinkEvent::Accepted { node, .. } => core.on_inbound_link_up(*node),
            LinkEvent::AcceptedClosed { node, .. } => core.on_inbound_link_down(*node),
        }
    }
}

/// The last known members, and the nodes that are leaving.
#[derive(Debug, Default)]
pub(super) struct Departures {
    members: BTreeSet<NodeId>,
    /// Former members that are still connected, and may have sessions to take over.
    leaving: BTreeSet<NodeId>,
}

impl Departures {
    pub(super) const fn members(&self) -> &BTreeSet<NodeId> {
        &self.members
    }

    /// Updates the members. Returns each former member once, after its inbound link has closed.
    pub(super) fn update_members(
        &mut self,
        members: BTreeSet<NodeId>,
        linked: &BTreeSet<NodeId>,
    ) -> Vec<NodeId> {
        self.leaving.extend(&self.members);
        self.leaving.retain(|node| !members.contains(node));
        self.members = members;
        self.leaving.extract_if(.., |node| !linked.contains(node)).collect()
    }
}
