//! Sends this node's filters to a peer as the link has room. All at once, a large set would overfill the
//! link, and each new link would start with the same set.

use std::collections::VecDeque;

use broker_core::interest::InterestMessage;
use broker_core::types::{Millis, NodeId};

use super::Core;
use crate::Environment;
use crate::hub::wire::PeerMessage;

/// Between two looks at a link that had no room.
const ROOM_POLL_MILLIS: u64 = 5;

/// The bytes of changes that wait for one peer. Beyond that all is sent whatever the room, and a peer that
/// can't follow loses its link.
const CHANGE_BYTES_MAX: usize = 64 << 20;

/// What waits for one peer.
pub(super) struct Untold {
    messages: VecDeque<InterestMessage>,
    change_bytes: usize,
}

/// The memory of a message's changes. The parts of a set share their filters with the set itself.
fn change_bytes(message: &InterestMessage) -> usize {
    let InterestMessage::Delta { changes, .. } = message else { return 0 };
    let bytes = changes.iter().map(|change| size_of_val(change) + change.filter().len());
    size_of_val(message) + bytes.sum::<usize>()
}

impl<E: Environment> Core<E> {
    /// Changes of the set wait behind its parts. Answers about the peer's set don't.
    pub(super) fn tell_interest(&mut self, now: Millis, node: NodeId, message: InterestMessage) {
        match (&message, self.untold.get_mut(&node)) {
            (InterestMessage::Snapshot { first: true, .. }, _)
            | (InterestMessage::Snapshot { .. }, None) => {
                self.untold.insert(node, Untold { messages: [message].into(), change_bytes: 0 });
            }
            (InterestMessage::Snapshot { .. } | InterestMessage::Delta { .. }, Some(waiting)) => {
                waiting.change_bytes += change_bytes(&message);
                waiting.messages.push_back(message);
            }
            _ => return self.to_peer(node, &PeerMessage::Interest(message)),
        }
        self.tell_waiting(now);
    }

    /// Sends what has room now.
    pub(super) fn tell_waiting(&mut self, now: Millis) {
        let mut untold = std::mem::take(&mut self.untold);
        untold.retain(|&node, waiting| {
            while (waiting.change_bytes > CHANGE_BYTES_MAX || self.carrier.has_room(node))
                && let Some(message) = waiting.messages.pop_front()
            {
                waiting.change_bytes -= change_bytes(&message);
                self.to_peer(node, &PeerMessage::Interest(message));
            }
            !waiting.messages.is_empty()
        });
        self.room_due = (!untold.is_empty()).then(|| now.plus(ROOM_POLL_MILLIS));
        self.untold = untold;
    }
}
