//! Deduplication of inbound QoS 2 messages that await PUBREL. Pure.
//!
//! Spec: MQTT 5.0 section 4.3.3.

use std::collections::VecDeque;

use super::lazy_box::Unwritten;
use crate::types::PacketId;

/// Packet Identifiers between PUBREC and PUBCOMP, in arrival order.
///
/// The server's Receive Maximum bounds them per connection. In total, and in MQTT 3.1.1, the bound
/// is 65,535.
#[derive(Debug, Default)]
pub(crate) struct InboundQoS2 {
    ids: VecDeque<PacketId>,
    /// Number of leading entries from earlier connections.
    earlier: usize,
}

impl Unwritten for InboundQoS2 {
    const UNWRITTEN: &'static Self = &Self { ids: VecDeque::new(), earlier: 0 };
}

impl InboundQoS2 {
    /// Entries from this connection, which use the client's quota. Spec: MQTT 5.0 section 4.9.
    pub(crate) fn len_of_connection(&self) -> usize {
        self.ids.len() - self.earlier
    }

    pub(crate) fn contains(&self, id: PacketId) -> bool {
        // Nearly every identifier is new. Without an early exit, the loop is vectorised.
        self.ids.iter().fold(false, |is_found, other| is_found | (*other == id))
    }

    /// Adds an identifier that is not contained.
    pub(crate) fn insert(&mut self, id: PacketId) {
        self.ids.push_back(id);
    }

    /// Removes the identifier; `false` if absent. Checks the front first: clients release in order.
    pub(crate) fn remove(&mut self, id: PacketId) -> bool {
        let at = match self.ids.front() == Some(&id) {
            true => Some(0),
            false => self.ids.iter().position(|&other| other == id),
        };
        let Some(at) = at else { return false };
        self.earlier -= usize::from(at < self.earlier);
        self.ids.remove(at).is_some()
    }

    pub(crate) fn to_state(&self) -> Vec<PacketId> {
        self.ids.iter().copied().collect()
    }

    /// Restores the set for a session that resumes on a new connection.
    pub(crate) fn from_state(ids: Vec<PacketId>) -> Self {
        Self { earlier: ids.len(), ids: ids.into() }
    }
}
