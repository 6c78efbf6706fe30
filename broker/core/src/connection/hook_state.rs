//! Per-connection state of packets and deliveries that await extension hooks. Pure.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use super::{ConnectionSlot, Connections};
use crate::codec::{PublishHeader, ReasonCode};
use crate::hook_retry::{Attempt, Retry};
use crate::hooks::{EnabledHooks, HookResult};
use crate::router::Message;
use crate::types::{ConnectionId, Millis, PacketId, SubscriptionId};
use crate::validation::Decision;

/// Maximum Reason Strings per connection for unsent responses. The oldest is evicted.
const REMARKS_MAX: usize = 16;
/// Bounds the copies of a large message with many receivers. Further receivers wait.
const SHOWN_BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
pub(crate) struct HookState {
    pub(crate) interest: EnabledHooks,
    pub(crate) clients: HashMap<ConnectionSlot, ClientHooks>,
    /// Connections with held messages that await neither a hook nor a retry, without duplicates.
    pub(crate) ready: VecDeque<ConnectionId>,
    /// Connections whose held messages all await a retry, by its time.
    pub(crate) retries: BTreeSet<(Millis, ConnectionId)>,
    /// The held messages of all connections.
    pub(crate) held: usize,
    /// Bytes of held messages that were copied for pending hook calls.
    pub(crate) copied_bytes: usize,
    /// When the latest held message arrived.
    pub(crate) now: Millis,
    /// Work spent on held messages since the last scheduling round.
    pub(crate) steps: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ClientHooks {
    /// Hook results for the blocked packet so far: one per message or filter.
    pub(crate) hook_results: Vec<HookResult>,
    /// The schema validation result of the blocked packet.
    pub(crate) decision: Option<Box<Decision>>,
    /// Outgoing messages, in order. They already occupy the client's in-flight window.
    pub(crate) held: VecDeque<HeldDelivery>,
    /// The current or next hook call for a held message.
    pub(crate) attempt: Attempt,
    /// Its share of [`HookState::copied_bytes`].
    pub(crate) copied_bytes: usize,
    /// Reason Strings for responses, by Packet Identifier (`None` for CONNACK and DISCONNECT).
    reason_strings: VecDeque<(Option<PacketId>, String)>,
}

/// An outgoing message that is held for a hook.
#[derive(Debug)]
pub(crate) struct HeldDelivery {
    pub(crate) message: Arc<Message>,
    pub(crate) header: PublishHeader,
    pub(crate) ids: Box<[SubscriptionId]>,
    pub(crate) share: Option<Arc<str>>,
    /// Whether a hook applies. Otherwise the message is held only to preserve order.
    pub(crate) is_hooked: bool,
    pub(crate) retry: Retry,
}

impl HookState {
    /// Whether a held message can be passed to the hooks now.
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty() && self.copied_bytes < SHOWN_BYTES_MAX
    }

    /// Records the size of the hooks' copy of a connection's held message.
    pub(crate) fn set_copied_bytes(&mut self, slot: ConnectionSlot, bytes: usize) {
        if let Some(client) = self.clients.get_mut(&slot) {
            self.copied_bytes += bytes;
            self.copied_bytes -= std::mem::replace(&mut client.copied_bytes, bytes);
        }
    }
}

impl HeldDelivery {
    /// The bytes charged to the connection's output.
    pub(crate) fn bytes(&self) -> u32 {
        (self.message.bytes() + size_of::<Self>()) as u32
    }
}

impl Connections {
    pub(crate) fn client_hooks(&mut self, slot: ConnectionSlot) -> &mut ClientHooks {
        self.hook_state.get_or_insert_default().clients.entry(slot).or_default()
    }

    /// As [`Self::client_hooks`], if it has an entry.
    #[inline]
    pub(crate) fn hooks_mut(&mut self, slot: ConnectionSlot) -> Option<&mut ClientHooks> {
        self.hook_state.as_mut()?.clients.get_mut(&slot)
    }

    #[inline]
    pub(crate) fn is_hook_enabled(&self, hook: fn(&EnabledHooks) -> bool) -> bool {
        self.hook_state.as_ref().is_some_and(|hooked| hook(&hooked.interest))
    }

    /// Records the reason code of a refused PUBLISH, so that its retry is not taken for a repeat.
    pub(crate) fn record_refusal(&mut self, slot: ConnectionSlot, code: ReasonCode) {
        if matches!(code, ReasonCode::QuotaExceeded | ReasonCode::ImplementationSpecificError)
            && let Some(flow) = self.at(slot).map(|it| it.id).and_then(|id| self.flow(id))
        {
            flow.expects_retry = true;
        }
    }

    /// Sets the Reason String of the response with this Packet Identifier.
    pub(crate) fn set_reason_string(
        &mut self,
        slot: ConnectionSlot,
        answer: Option<PacketId>,
        text: &str,
    ) {
        let remarks = &mut self.client_hooks(slot).reason_strings;
        remarks.truncate(REMARKS_MAX - 1);
        remarks.push_front((answer, text.to_owned()));
    }

    pub(crate) fn take_reason_string(
        &mut self,
        slot: ConnectionSlot,
        of: Option<PacketId>,
    ) -> Option<String> {
        let remarks = &mut self.hooks_mut(slot)?.reason_strings;
        let at = remarks.iter().position(|(answer, _)| *answer == of)?;
        remarks.remove(at).map(|(_, text)| text)
    }
}
