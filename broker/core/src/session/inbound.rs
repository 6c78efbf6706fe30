//! QoS 2 messages received and not released: what makes "exactly once" of a repetition. Pure.
//!
//! Spec: MQTT 5.0 section 4.3.3.

use std::collections::VecDeque;

use super::on_demand::Unwritten;
use crate::types::PacketId;

/// Packet Identifiers between PUBREC and PUBCOMP, in the order of arrival.
///
/// Those of one connection are bounded by the Receive Maximum told to the client; all of them, and in
/// 3.1.1, by there being 65,535 identifiers.
#[derive(Debug, Default)]
pub(crate) struct InboundQoS2 {
    ids: VecDeque<PacketId>,
    /// So many at the front came by earlier connections.
    earlier: usize,
}

impl Unwritten for InboundQoS2 {
    const UNWRITTEN: &'static Self = &Self { ids: VecDeque::new(), earlier: 0 };
}

impl InboundQoS2 {
    /// Those that came by this connection: the client counts no others. Spec: MQTT 5.0 section 4.9.
    pub(crate) fn len_of_connection(&self) -> usize {
        self.ids.len() - self.earlier
    }

    pub(crate) fn contains(&self, id: PacketId) -> bool {
        // Nearly every identifier is new. Without an early exit the compiler compares many at once.
        self.ids.iter().fold(false, |is_found, other| is_found | (*other == id))
    }

    /// Adds an identifier that is not contained.
    pub(crate) fn insert(&mut self, id: PacketId) {
        self.ids.push_back(id);
    }

    /// Takes the identifier out; `false` when it was not there. Clients release in order, so the
    /// first is looked at first.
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

    /// Of a session that goes on with a new connection.
    pub(crate) fn from_state(ids: Vec<PacketId>) -> Self {
        Self { earlier: ids.len(), ids: ids.into() }
    }
}
