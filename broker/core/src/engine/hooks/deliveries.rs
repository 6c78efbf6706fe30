//! Runs extension hooks on outbound messages.
//!
//! A held message counts as sent: it has a packet ID and is in flight as usual. It waits ahead of
//! the output buffer and counts towards that buffer's limit. A message that a hook withholds is
//! completed as if the client had acknowledged it. If a hook fails, a QoS 1 or 2 message stays
//! for a [retry](crate::hook_retry).

use broker_policy::Action;

use crate::codec::packet::{Publish, PublishAck};
use crate::codec::{PublishHeader, ReasonCode};
use crate::connection::{ConnectionSlot, Connections, HeldDelivery, slot_of};
use crate::engine::Engine;
use crate::engine::losses::Lost;
use crate::engine::outgoing::{HookStage, Outgoing, Sent};
use crate::engine::split_borrows::{Outputs, Proposals, Validation};
use crate::engine::validation::PASS_STEPS_MAX;
use crate::hook_retry::{Attempt, Retry, next_attempt};
use crate::hooks::{HookEvent, HookResult, Ticket};
use crate::loss_reason::LossReason;
use crate::session::{Delivery, InFlight, ReaderTag, SessionSlot};
use crate::state::LeaseEnd;
use crate::topic::matches;
use crate::types::{ConnectionId, Millis, PacketId, QoS, SubscriptionId};

/// The cost of releasing a held message, in steps, excluding its hooks.
const RELEASE_STEPS: u64 = 1_000;

impl Outputs<'_> {
    /// Whether the message has to be held, for its own hook or behind another message.
    #[inline(always)]
    pub(in crate::engine) fn may_need_hold(&self, outgoing: &Outgoing<'_>) -> bool {
        self.connections.hook_state.as_ref().is_some_and(|hooked| match outgoing.hook_stage {
            HookStage::Plain => hooked.held > 0,
            HookStage::Unknown => hooked.held > 0 || !hooked.interest.deliver.is_empty(),
            HookStage::Released => false,
        })
    }

    /// Holds the message if it has to wait.
    #[cold]
    #[inline(never)]
    pub(in crate::engine) fn hold_for_hook(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &mut Outgoing<'_>,
        header: PublishHeader,
        ids: &[SubscriptionId],
    ) -> Option<Sent> {
        let (filters, topic) =
            (&self.connections.hook_state.as_ref()?.interest.deliver, outgoing.publish.topic);
        let is_hooked =
            outgoing.hook_stage != HookStage::Plain && filters.iter().any(|it| matches(it, topic));
        let connection =
            self.connections.at_mut(slot).filter(|it| is_hooked || it.held_bytes > 0)?;
        let Some(message) = outgoing.stored_message() else { return Some(Sent::TooLarge) };
        let held = HeldDelivery {
            message,
            header,
            ids: ids.into(),
            share: outgoing.share.clone(),
            is_hooked,
            retry: Retry::default(),
        };
        let (id, is_first) = (connection.id, connection.held_bytes == 0);
        connection.held_bytes = connection.held_bytes.saturating_add(held.bytes());
        let client = self.connections.client_hooks(slot);
        client.held.push_back(held);
        let timer = (client.attempt.due, id);
        let hooked = self.connections.hook_state.as_mut()?;
        (hooked.held, hooked.now) = (hooked.held + 1, now);
        hooked.ready.extend((is_first || hooked.retries.remove(&timer)).then_some(id));
        Some(Sent::Yes)
    }
}

impl Engine {
    /// Runs hooks on held messages, round-robin across connections, within one work budget.
    #[inline]
    pub(in crate::engine) fn process_held_deliveries(&mut self) {
        while let Some(hooked) = &mut self.connections.hook_state
            && hooked.steps < PASS_STEPS_MAX
            && hooked.has_ready()
            && let Some(id) = hooked.ready.pop_front()
        {
            hooked.steps += RELEASE_STEPS;
            let now = hooked.now;
            if self.connections.get(id).is_some_and(|connection| connection.is_open())
                && let Some(hook_result) =
                    self.validation().call_next_delivery_hook(now, slot_of(id))
            {
                self.apply_hook_result(now, slot_of(id), hook_result);
            }
        }
    }

    /// Sends, withholds or reschedules the message of the connection's current attempt.
    pub(super) fn apply_hook_result(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        hook_result: HookResult,
    ) {
        let Some(held) = self.connections.take_attempted(now, slot, &hook_result) else { return };
        // An HTTP read must not report that there is no message.
        if let HookResult::Failed(reason) = &hook_result
            && self.outputs().is_http_caller(slot)
            && let Some(id) = self.connections.at(slot).map(|it| it.id)
        {
            return self.fail(now, id, reason.code);
        }
        let Some(session) = self.connections.at(slot).and_then(|it| it.session) else { return };
        let Some(client) = self.sessions.get(session) else { return };
        let header = held.header;
        // The client may have acknowledged a copy from its previous connection.
        if header.packet_id.is_some_and(|id| header.dup && !client.in_flight.awaits_ack(id)) {
            return self.send_pending(now, session);
        }
        let loss = match hook_result.refusal() {
            Some((code, why)) if code.is_error() => {
                Some((LossReason::ExtensionWithheld, why.redacted()))
            }
            Some((_, why)) => Some((LossReason::DeliveryDiscarded, why.redacted())),
            None if !client.authorizer.allows(Action::Receive, held.message.topic()) => {
                Some((LossReason::ReceiveDenied, ""))
            }
            None if held.message.expires_at() <= now && !header.dup => {
                Some((LossReason::Expired, ""))
            }
            None => None,
        };
        let message = match &hook_result {
            HookResult::Message(made) => &made.0,
            _ => &*held.message,
        };
        let Some(publish) = message.as_publish() else { return };
        let mut outgoing = Outgoing::new(&publish, message.expires_at());
        outgoing.set_author(held.message.author());
        (outgoing.share, outgoing.hook_stage) =
            (held.share.clone().filter(|it| ReaderTag::is_tag(it)), HookStage::Released);
        if let Some((reason, why)) = loss {
            let lost = Lost::Outbound(&publish, held.message.author());
            self.deliveries().record_loss(now, session, reason, lost, why);
        }
        let is_sent = loss.is_none()
            && self.deliveries().send_publish(now, slot, &mut outgoing, header, &held.ids)
                == Sent::Yes;
        let is_dead_letter = matches!(&hook_result, HookResult::Refused(it) if it.is_dead_letter);
        // Another member gets the original, not what a hook made of it for this one.
        if !is_sent
            && !is_dead_letter
            && let Some(original) =
                held.message.as_publish().filter(|_| held.message.expires_at() > now)
        {
            let mut original = Outgoing::from_stored(&original, &held.message);
            original.share = held.share;
            self.deliveries().decline(now, &original, header);
        }
        if let Some(packet_id) = header.packet_id.filter(|_| !is_sent) {
            let end = if is_dead_letter { LeaseEnd::Done } else { LeaseEnd::Passed };
            self.readers.complete_delivery(session, packet_id, end);
            self.complete_unsent(now, slot, header, packet_id);
        }
        self.send_pending(now, session);
    }

    /// Ends the exchange of a withheld message.
    fn complete_unsent(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        header: PublishHeader,
        packet_id: PacketId,
    ) {
        // An error means that the client acknowledged a message that it never received.
        let _ = match header.qos {
            // The client may have it from its last connection, and then waits for PUBREL.
            QoS::ExactlyOnce if header.dup => {
                self.handle_pubrec(now, slot, &PublishAck::new(packet_id, ReasonCode::Success))
            }
            QoS::ExactlyOnce => {
                self.complete_delivery(now, slot, packet_id, InFlight::on_pubrec_error)
            }
            _ => self.complete_delivery(now, slot, packet_id, InFlight::on_puback),
        };
    }
}

impl Connections {
    /// Whether the message of the connection's current attempt is for a group.
    pub(super) fn is_attempt_shared(&self, slot: ConnectionSlot) -> bool {
        let client = self.hook_state.as_ref().and_then(|it| it.clients.get(&slot));
        client.and_then(|it| it.held.get(it.attempt.index)).is_some_and(|it| it.share.is_some())
    }

    /// Whether a stream's message for this connection awaits a hook.
    pub(in crate::engine) fn holds_stream_message(&mut self, slot: ConnectionSlot) -> bool {
        self.hooks_mut(slot).is_some_and(|it| it.held.iter().any(is_stream_delivery))
    }

    /// Removes the attempted message unless it must stay, and requeues the connection.
    fn take_attempted(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        hook_result: &HookResult,
    ) -> Option<HeldDelivery> {
        let client = self.hooks_mut(slot)?;
        let (held, attempt) = (&mut client.held, client.attempt);
        let (stays, has_passed) = match hook_result {
            HookResult::Pass | HookResult::Message(_) | HookResult::Filter(..) => {
                (attempt.is_probe, true)
            }
            HookResult::Refused(_) => (false, false),
            HookResult::Failed(_) => {
                (held.get(attempt.index)?.header.qos != QoS::AtMostOnce, false)
            }
        };
        if stays {
            attempt.record(now, has_passed, held.iter_mut().map(|it| &mut it.retry));
        }
        let taken = if stays { None } else { held.remove(attempt.index) };
        let has_more = !held.is_empty();
        let connection = self.at_mut(slot)?;
        let left =
            connection.held_bytes.saturating_sub(taken.as_ref().map_or(0, HeldDelivery::bytes));
        connection.held_bytes = if has_more { left.max(1) } else { 0 };
        let id = connection.id;
        let hooked = self.hook_state.as_mut()?;
        (hooked.held, hooked.now) = (hooked.held - usize::from(taken.is_some()), now);
        hooked.ready.extend(has_more.then_some(id));
        taken
    }
}

impl Proposals<'_> {
    /// Returns a closing connection's unsent messages to their consumer groups, without using an attempt.
    pub(in crate::engine) fn return_held_leases(&mut self, id: ConnectionId, session: SessionSlot) {
        let held = self.connections.hooks_mut(slot_of(id)).into_iter().flat_map(|it| &it.held);
        for packet_id in
            held.filter(|it| is_stream_delivery(it)).filter_map(|it| it.header.packet_id)
        {
            self.readers.complete_delivery(session, packet_id, LeaseEnd::Passed);
        }
    }

    /// Takes the QoS 2 messages of shared subscriptions that a closing connection was never sent.
    /// They count as in flight, which would tie them to this member. [MQTT-4.8.2-5]
    /// A durable session's are requeued instead.
    pub(in crate::engine) fn take_held_shared(
        &mut self,
        id: ConnectionId,
        session: SessionSlot,
    ) -> Vec<Delivery> {
        let held = self.connections.hooks_mut(slot_of(id)).map(|it| &it.held);
        let held =
            held.into_iter().flatten().filter(|it| !it.header.dup && !is_stream_delivery(it));
        let all_ids = Vec::from_iter(held.clone().filter_map(|it| it.header.packet_id));
        let unsent = held.filter(|it| it.share.is_some() && it.header.qos == QoS::ExactlyOnce);
        let mut unsent = Vec::from_iter(unsent.filter_map(|it| {
            let delivery = Delivery {
                share: it.share.clone(),
                ..Delivery::new(it.message.clone(), it.header.qos, it.header.retain)
            };
            Some((it.header.packet_id?, delivery))
        }));
        unsent.retain(|(packet_id, _)| {
            self.sessions
                .get_mut(session)
                .is_some_and(|it| it.in_flight.on_pubrec_error(*packet_id).is_ok())
        });
        self.deliveries().count_in_flight(session);
        let (packet_ids, deliveries): (Vec<_>, Vec<_>) = unsent.into_iter().unzip();
        if self.sessions.get(session).is_some_and(|it| it.durable.is_some()) {
            self.requeue_unsent(session, &all_ids, &packet_ids);
            return Vec::new();
        }
        deliveries
    }
}

impl Validation<'_> {
    /// Calls the hooks for the connection's next held message, or sets its retry timer.
    fn call_next_delivery_hook(&mut self, now: Millis, slot: ConnectionSlot) -> Option<HookResult> {
        let id = self.connections.at(slot)?.id;
        let client = self.connections.hooks_mut(slot)?;
        client.attempt = next_attempt(client.held.iter().map(|it| (order_key(it), it.retry)))?;
        let Attempt { index, due, .. } = client.attempt;
        if due > now {
            self.connections.hook_state.as_mut()?.retries.insert((due, id));
            return None;
        }
        let held = client.held.get(index)?;
        let is_expired = held.message.expires_at() <= now && !held.header.dup;
        let (message, PublishHeader { qos, retain, .. }) = (held.message.clone(), held.header);
        let bytes = held.bytes() as usize;
        let Some(publish) = message.to_publish_at(now).filter(|_| held.is_hooked && !is_expired)
        else {
            return Some(HookResult::Pass);
        };
        let subject = HookEvent::Deliver(&Publish { qos, retain, ..publish });
        let hook_result = self.call_hooks(now, slot, Ticket::Delivery, subject);
        if hook_result.is_none() {
            self.connections.hook_state.as_mut()?.set_copied_bytes(slot, bytes);
        }
        hook_result
    }
}

/// A stream reader's messages stay in order across topics.
fn order_key(held: &HeldDelivery) -> &str {
    if is_stream_delivery(held) { "" } else { held.message.topic() }
}

fn is_stream_delivery(held: &HeldDelivery) -> bool {
    held.share.as_ref().is_some_and(|tag| ReaderTag::is_tag(tag))
}
