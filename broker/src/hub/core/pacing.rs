//! Sends this node's filters to a peer as the link has room. All at once, a large set would overfill the
//! link, and each new link would start with the same set.

use std::collections::VecDeque;

use broker_core::interest::InterestMessage;
use broker_core::types::{Millis, NodeId};

use super::Core;
use crate::cluster::Environment;
use crate::hub::wire::PeerMessage;

/// Between two looks at a link that had no room.
const ROOM_POLL_MILLIS: u64 = 5;

/// Messages that wait for one peer. Beyond that they are sent whatever the room, and a peer that can't
/// follow loses its link.
const WAITING_MAX: usize = 1 << 16;

impl<E: Environment> Core<E> {
    /// Changes of the set wait behind its parts. Answers about the peer's set don't.
    pub(super) fn tell_interest(&mut self, now: Millis, node: NodeId, message: InterestMessage) {
        match (&message, self.untold.get_mut(&node)) {
            (InterestMessage::Snapshot { first: true, .. }, _)
            | (InterestMessage::Snapshot { .. }, None) => {
                self.untold.insert(node, VecDeque::from([message]));
            }
            (InterestMessage::Snapshot { .. } | InterestMessage::Delta { .. }, Some(waiting)) => {
                waiting.push_back(message);
            }
            _ => return self.to_peer(node, &PeerMessage::Interest(message)),
        }
        self.tell_waiting(now);
    }

    /// Sends what has room now.
    pub(super) fn tell_waiting(&mut self, now: Millis) {
        let mut untold = std::mem::take(&mut self.untold);
        untold.retain(|&node, waiting| {
            while (waiting.len() > WAITING_MAX || self.carrier.has_room(node))
                && let Some(message) = waiting.pop_front()
            {
                self.to_peer(node, &PeerMessage::Interest(message));
            }
            !waiting.is_empty()
        });
        self.room_due = (!untold.is_empty()).then(|| now.plus(ROOM_POLL_MILLIS));
        self.untold = untold;
    }
}
