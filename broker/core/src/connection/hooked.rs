//! What waits for the hooks of extensions, connection by connection. Pure.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use super::{ConnectionSlot, Connections};
use crate::codec::PublishHeader;
use crate::gate::Decision;
use crate::hooks::{Interest, Ruling};
use crate::router::Message;
use crate::types::{ConnectionId, Millis, PacketId, SubscriptionId};

/// The reasons that one connection keeps for answers that are still to be sent. The oldest goes.
const REMARKS_MAX: usize = 16;
/// Bounds the copies of a large message with many receivers. Further receivers wait.
const SHOWN_BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
pub(crate) struct Hooked {
    pub(crate) interest: Interest,
    pub(crate) clients: HashMap<ConnectionSlot, HookedClient>,
    /// The connections whose first held message has not been shown to the hooks yet, each once.
    pub(crate) ready: VecDeque<ConnectionId>,
    /// The held messages of all connections.
    pub(crate) held: usize,
    /// The bytes of those that the hooks have a copy of, until they rule.
    pub(crate) shown_bytes: usize,
    /// When the last of them came.
    pub(crate) now: Millis,
    /// The work for held messages since the last round of turns.
    pub(crate) steps: u64,
}

#[derive(Debug, Default)]
pub(crate) struct HookedClient {
    /// The rulings on the blocked packet so far: one for a message, and one for each filter.
    pub(crate) rulings: Vec<Ruling>,
    /// What the schemas have made of it.
    pub(crate) decision: Option<Box<Decision>>,
    /// Messages for the client, in order. They have their place in its window already.
    pub(crate) held: VecDeque<Held>,
    /// Its share of [`Hooked::shown_bytes`].
    pub(crate) shown_bytes: usize,
    /// The Reason Strings of answers, by Packet Identifier. CONNACK and DISCONNECT have none.
    remarks: VecDeque<(Option<PacketId>, String)>,
}

/// A message on its way to one client.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) message: Arc<Message>,
    pub(crate) header: PublishHeader,
    pub(crate) ids: Box<[SubscriptionId]>,
    pub(crate) share: Option<Arc<str>>,
    /// Whether a hook wants it. Otherwise it only keeps its place.
    pub(crate) is_hooked: bool,
}

impl Hooked {
    /// Whether a held message can be shown to the hooks now.
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty() && self.shown_bytes < SHOWN_BYTES_MAX
    }

    /// Notes the bytes that the hooks have of a connection's first message.
    pub(crate) fn set_shown(&mut self, slot: ConnectionSlot, bytes: usize) {
        if let Some(client) = self.clients.get_mut(&slot) {
            self.shown_bytes += bytes;
            self.shown_bytes -= std::mem::replace(&mut client.shown_bytes, bytes);
        }
    }
}

impl Held {
    /// What it counts for in its connection's output.
    pub(crate) fn bytes(&self) -> u32 {
        (self.message.bytes() + size_of::<Self>()) as u32
    }
}

impl Connections {
    pub(crate) fn hooked_client(&mut self, slot: ConnectionSlot) -> &mut HookedClient {
        self.hooked.get_or_insert_default().clients.entry(slot).or_default()
    }

    /// As [`Self::hooked_client`], if it has an entry.
    #[inline]
    pub(crate) fn hooked_mut(&mut self, slot: ConnectionSlot) -> Option<&mut HookedClient> {
        self.hooked.as_mut()?.clients.get_mut(&slot)
    }

    #[inline]
    pub(crate) fn wants(&self, hook: fn(&Interest) -> bool) -> bool {
        self.hooked.as_ref().is_some_and(|hooked| hook(&hooked.interest))
    }

    /// Has the answer with this Packet Identifier give this reason.
    pub(crate) fn remark(&mut self, slot: ConnectionSlot, answer: Option<PacketId>, text: &str) {
        let remarks = &mut self.hooked_client(slot).remarks;
        remarks.truncate(REMARKS_MAX - 1);
        remarks.push_front((answer, text.to_owned()));
    }

    pub(crate) fn take_remark(
        &mut self,
        slot: ConnectionSlot,
        of: Option<PacketId>,
    ) -> Option<String> {
        let remarks = &mut self.hooked_mut(slot)?.remarks;
        let at = remarks.iter().position(|(answer, _)| *answer == of)?;
        remarks.remove(at).map(|(_, text)| text)
    }
}
