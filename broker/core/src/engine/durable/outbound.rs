//! Sends the messages of durable sessions under flow control, and proposes acknowledgements.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::super::Engine;
use super::super::close::WillAction;
use super::super::outgoing::Sent;
use super::super::output_buffers::AckPacket;
use super::outcomes::ProposalResult;
use super::retry::needs_retry;
use super::{CommitLevel, Completion};
use crate::budget::Load;
use crate::codec::ReasonCode;
use crate::connection::{ConnectionSlot, WINDOW_MIN};
use crate::engine::durable::RaftAccess;
use crate::engine::losses::Lost;
use crate::engine::split_borrows::{Deliveries, Proposals};
use crate::loss_reason::LossReason;
use crate::message_store::Health;
use crate::retained::RetainedMessage;
use crate::router::Message;
use crate::session::{Delivery, LastValue, ReaderTag, RetainedCursor, SessionSlot, Sessions};
use crate::state::streams::ReaderProperties;
use crate::state::{
    LeaseEnd, LiveMessage, MessageForm, Operation, Outbound, ReassignmentId, SessionRef,
    needs_release, packet_id_of, seq_of,
};
use crate::types::{ConnectionId, Millis, PacketId, QoS};

/// Messages read from the state at a time.
const READ_MAX: usize = 32;

/// Maximum uncommitted retained deliveries per session.
const DELIVERING_MAX: usize = 64;

/// Sending stops at a message until it is repaired or reassigned, or the identity provider responds.
struct Stop;

/// A message stays in the replicated queue and window until its acknowledgement is committed, which
/// matters only once either of them fills. The state may know only a group member's first window.
fn acknowledgement_level(
    usage: Option<(Load, u16)>,
    limits: &broker_config::Sessions,
) -> CommitLevel {
    let has_space = usage.is_some_and(|(queued, window)| {
        queued.count
            <= u64::from(window.min(WINDOW_MIN) / 2).min(u64::from(limits.queued_messages_max / 8))
            && queued.bytes <= limits.queued_bytes_max / 8
    });
    if has_space { CommitLevel::Eventually } else { CommitLevel::Later }
}

impl Engine {
    /// Sends the session's messages from the replicated state.
    pub(in crate::engine) fn send_durable_pending(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
    ) {
        while self.sessions.has_durable_pending(slot) && self.outputs().has_output_space(connection)
        {
            let Some(window) = self.connections.at(connection).map(|state| state.send_window)
            else {
                return;
            };
            let (Some(durable), Some(session)) =
                (self.durable.get_mut(), self.sessions.get_mut(slot))
            else {
                return;
            };
            let ahead =
                session.durable_ahead().map_or(READ_MAX, |it| it.min(READ_MAX as u64) as usize);
            let free_slots = session.in_flight.free_capacity(window).min(ahead);
            let Some(view) = session.durable.as_mut().filter(|_| free_slots > 0) else { return };
            let mut buffer = std::mem::take(&mut durable.buffer);
            let (from, id) = (view.next_seq, session.client_id.as_str());
            let next =
                durable.store.sessions().read(id, view.attachment, from, free_slots, &mut buffer);
            let Some(next) = next else {
                durable.buffer = buffer;
                let held = durable.store.sessions().attachment_of(id);
                return match held.is_some_and(|(_, attachment)| attachment == view.attachment) {
                    // A forced recovery has renumbered the queue.
                    true => self.close_with(now, connection, ReasonCode::ServerShuttingDown),
                    false => self.close_with(now, connection, ReasonCode::SessionTakenOver),
                };
            };
            view.next_seq = next.max(from);
            view.has_more = buffer.len() == free_slots;
            let mut outbound = buffer.drain(..);
            let stop =
                outbound.find_map(|one| self.proposals().send_outbound(now, slot, connection, one));
            drop(outbound);
            if let Some(durable) = self.durable.get_mut() {
                durable.buffer = buffer;
            }
            if stop.is_some() {
                return;
            }
        }
    }

    pub(super) fn close_with(
        &mut self,
        now: Millis,
        connection: ConnectionSlot,
        reason_code: ReasonCode,
    ) {
        if let Some(id) = self.connections.at(connection).map(|state| state.id) {
            self.close(now, id, Some(reason_code.into()), WillAction::Published);
        }
    }

    /// Handles the outcome of a retained delivery, and retries it on failure.
    pub(super) fn on_retained_delivery(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        serial: u32,
        cursor: RetainedCursor,
        result: ProposalResult,
    ) {
        let Some(session) = self.sessions.get_mut(slot).filter(|s| s.serial == serial) else {
            return;
        };
        if let Some(view) = &mut session.durable {
            view.delivering = view.delivering.saturating_sub(1);
            match needs_retry(result) {
                true => self.proposals().retry_retained(now, slot, cursor),
                false => self.send_pending(now, slot),
            }
        }
    }
}

impl Proposals<'_> {
    fn send_outbound(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
        outbound: Outbound,
    ) -> Option<Stop> {
        let Outbound { seq, message, qos, retain, subscription_ids, share } = outbound;
        let packet_id = packet_id_of(seq);
        let session = self.sessions.get_mut(slot)?;
        let Some(message) = message else {
            session.in_flight.push_received(packet_id);
            self.outputs().send_ack(connection, AckPacket::Rel, packet_id, ReasonCode::Success);
            return None;
        };
        if share.is_some() && session.durable.as_ref().is_some_and(|view| view.leaving > 0) {
            return self.resume_from(slot, seq);
        }
        let dup = session.durable.as_ref().is_some_and(|view| seq <= view.sent_to);
        if message.expires_at() <= now && !dup {
            let lost = Lost::Stored(&message);
            self.deliveries().record_loss(now, slot, LossReason::Expired, lost, "");
            self.complete_seq(slot, seq);
            return None;
        }
        let message = match message.load() {
            Ok(message) => message,
            Err(_) if message.health() == Health::Lost => {
                return self.skip_destroyed(slot, seq, share);
            }
            Err(_) => return self.resume_from(slot, seq),
        };
        let may_take = match share.as_deref().and_then(ReaderTag::split) {
            Some((_, text)) => {
                self.should_send_for_reader(now, (slot, text), &message, packet_id, dup)
            }
            None => {
                let is_current = dup
                    || !message.retain()
                    || share.is_some()
                    || !session.is_copy_superseded(seq, &message, retain);
                is_current.then(|| session.may_deliver_queued(message.topic(), qos))
            }
        };

        let response = match may_take {
            Some(true) => self.deliveries().provider_allows(now, connection, message.topic()),
            _ => Some(false),
        };
        let Some(is_allowed) = response else { return self.resume_from(slot, seq) };
        if !is_allowed {
            if may_take.is_some() {
                let lost = Lost::Queued(&message);
                self.deliveries().record_loss(now, slot, LossReason::ReceiveDenied, lost, "");
                let tag = share.as_ref().filter(|_| !dup || qos != QoS::ExactlyOnce);
                self.connections.decline(now, tag, || Some(message));
            }
            self.complete_seq(slot, seq);
            return None;
        }
        self.sessions.get_mut(slot)?.in_flight.push_at(packet_id, qos);
        if qos == QoS::ExactlyOnce && needs_release(seq) {
            self.outputs().send_ack(connection, AckPacket::Rel, packet_id, ReasonCode::Success);
        }
        self.order.conflicts.record_queued(now, (self.sessions, slot), &message);
        let message = self.with_missed_count(slot, share.as_ref(), &message).unwrap_or(message);
        let delivery = Delivery { subscription_ids, share, ..Delivery::new(message, qos, retain) };
        let sent =
            self.deliveries().send_delivery(now, connection, &delivery, Some(packet_id), dup);
        if sent == Sent::TooLarge {
            self.sessions.get_mut(slot)?.in_flight.remove_unsent(packet_id);
            self.complete_seq(slot, seq);
        }
        None
    }

    /// Completes a message that disk damage has destroyed. Its stream reader will report the gap.
    fn skip_destroyed(
        &mut self,
        slot: SessionSlot,
        seq: u64,
        tag: Option<Arc<str>>,
    ) -> Option<Stop> {
        if let Some(tag) = tag.filter(|tag| ReaderTag::is_tag(tag)) {
            self.readers.record_destroyed(&self.sessions.get(slot)?.client_id, tag);
        }
        self.complete_seq(slot, seq);
        None
    }

    /// The message with the number of its reader's destroyed messages, if it follows any.
    fn with_missed_count(
        &mut self,
        slot: SessionSlot,
        tag: Option<&Arc<str>>,
        message: &Message,
    ) -> Option<Arc<Message>> {
        let (tag, session) = (tag?, self.sessions.get(slot)?);
        ReaderProperties::add_missed(message, self.readers.take_destroyed(&session.client_id, tag)?)
            .map(Arc::new)
    }

    /// Makes the next attempt start with this message.
    fn resume_from(&mut self, slot: SessionSlot, seq: u64) -> Option<Stop> {
        let view = self.sessions.get_mut(slot)?.durable.as_mut()?;
        (view.next_seq, view.has_more) = (seq, true);
        Some(Stop)
    }

    /// Records the client's final acknowledgement of a message.
    pub(in crate::engine) fn record_acknowledged(
        &mut self,
        slot: SessionSlot,
        packet_id: PacketId,
    ) {
        if let Some(seq) = self.sessions.seq_of(slot, packet_id) {
            self.complete_seq(slot, seq);
        }
    }

    /// Records a PUBREC; PUBREL follows the commit. Returns false for an in-memory session.
    pub(in crate::engine) fn record_pubrec(
        &mut self,
        slot: SessionSlot,
        packet_id: PacketId,
    ) -> bool {
        let Some(seq) = self.sessions.seq_of(slot, packet_id) else { return false };
        if let Some(view) = self.sessions.get_mut(slot).and_then(|s| s.durable.as_mut()) {
            view.received.push(seq);
            self.durable.backlog.pubrec_bytes += size_of_val(&seq) as u64;
            self.mark_for_flush(slot);
        }
        true
    }

    /// Makes a closing connection's `unsent` messages count as such. If the `movable` ones are all at
    /// the end of the window, they keep their places. Otherwise they are requeued.
    pub(in crate::engine) fn requeue_unsent(
        &mut self,
        slot: SessionSlot,
        unsent: &[PacketId],
        movable: &[PacketId],
    ) {
        let seq_of = |id: &PacketId| self.sessions.seq_of(slot, *id);
        let unsent = BTreeSet::from_iter(unsent.iter().filter_map(seq_of));
        let seqs = Vec::from_iter(movable.iter().filter_map(seq_of));
        let view = self.sessions.get_mut(slot).and_then(|it| it.durable.as_mut());
        let Some(view) = view.filter(|_| !seqs.is_empty()) else { return };
        let tail = (0..view.next_seq).rev().take_while(|seq| unsent.contains(seq));
        if let Some(first) = tail.last().filter(|first| seqs.iter().all(|seq| seq >= first)) {
            view.next_seq = first;
        } else if let Some((client_id, attachment)) = self.sessions.durable_key(slot) {
            let session = SessionRef { client_id: &client_id, attachment };
            let operation = Operation::Requeue { session, seqs };
            self.durable.push_operation(&operation, Completion::Nothing, CommitLevel::Committed);
        }
    }

    fn complete_seq(&mut self, slot: SessionSlot, seq: u64) {
        // An acknowledgement has ended a group's lease already. Otherwise the message was not sent.
        self.readers.complete_delivery(slot, packet_id_of(seq), LeaseEnd::Passed);
        if let Some(view) = self.sessions.get_mut(slot).and_then(|s| s.durable.as_mut()) {
            view.acknowledged.push(seq);
            self.mark_for_flush(slot);
        }
    }

    pub(super) fn mark_for_flush(&mut self, slot: SessionSlot) {
        let (Some(durable), Some(session)) = (self.durable.get_mut(), self.sessions.get_mut(slot))
        else {
            return;
        };
        let serial = session.serial;
        if let Some(view) = &mut session.durable
            && !std::mem::replace(&mut view.is_dirty, true)
        {
            durable.sessions_to_flush.push((slot, serial));
        }
    }

    /// Proposes the acknowledgements received in this iteration.
    pub(super) fn flush_marked_sessions(&mut self) {
        let Some(durable) = self.durable.get_mut() else { return };
        let mut marked = std::mem::take(&mut durable.sessions_to_flush);
        for (slot, serial) in marked.drain(..) {
            if self.sessions.get(slot).is_some_and(|session| session.serial == serial) {
                self.flush_session(slot);
            }
        }
        if let Some(durable) = self.durable.get_mut() {
            durable.sessions_to_flush = marked;
        }
    }

    pub(in crate::engine) fn flush_session(&mut self, slot: SessionSlot) {
        let connection = self.sessions.get(slot).and_then(|session| session.connection);
        let connection = connection.and_then(|at| self.connections.at(at));
        let (connection, window) = connection.map(|state| (state.id, state.send_window)).unzip();
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let Some(view) = &mut session.durable else { return };
        view.is_dirty = false;
        let client_id = session.client_id.clone();
        let attachment = view.attachment;
        let acknowledged = std::mem::take(&mut view.acknowledged);
        let received = std::mem::take(&mut view.received);
        let packet_ids = std::mem::take(&mut view.releases);
        let session = SessionRef { client_id: client_id.as_str(), attachment };
        if !acknowledged.is_empty() {
            let seqs = acknowledged.clone();
            let wait =
                connection.map_or(Completion::Nothing, |id| Completion::Acknowledge(id, seqs));
            // Near a shared limit, publishers wait for acknowledgements.
            let store = self.durable.store().filter(|it| !it.is_crowded());
            let queued = store.and_then(|it| it.sessions().queued(session.client_id));
            let level = acknowledgement_level(queued.zip(window), &self.config.sessions);
            let operation = Operation::Acknowledge { session, seqs: acknowledged };
            self.durable.push_operation(&operation, wait, level);
        }
        if !received.is_empty() {
            let ids = received.iter().map(|seq| packet_id_of(*seq)).collect();
            let wait = connection.map_or(Completion::Nothing, |id| Completion::Receive(id, ids));
            let operation = Operation::Receive { session, seqs: received };
            self.durable.push_operation(&operation, wait, CommitLevel::Committed);
        }
        if !packet_ids.is_empty() {
            let ids = packet_ids.clone();
            let wait = connection.map_or(Completion::Nothing, |id| Completion::Release(id, ids));
            let operation = Operation::Release { session, packet_ids };
            self.durable.push_operation(&operation, wait, CommitLevel::Committed);
        }
    }

    /// Proposes a retained message for the session's queue. False if too many are pending.
    pub(in crate::engine) fn propose_retained_delivery(
        &mut self,
        slot: SessionSlot,
        message: &RetainedMessage,
        qos: QoS,
        cursor: &RetainedCursor,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let serial = session.serial;
        let view = session.durable.as_mut().filter(|view| view.delivering < DELIVERING_MAX);
        let Some(view) = view else { return false };
        view.delivering += 1;
        if let Some(new) = &mut session.new_subscriptions {
            new.record(message.topic(), LastValue::Missing);
        }
        let topic = Some(message.topic().into());
        let filter = Arc::clone(&cursor.filter);
        let again = RetainedCursor { filter, after: None, topic, ..*cursor };
        let wait = Completion::Deliver(slot, serial, Box::new(again));
        self.queue_retained(slot, message, qos, cursor, wait);
        true
    }

    /// Proposes a retained message for the session's queue.
    pub(in crate::engine) fn queue_retained(
        &mut self,
        slot: SessionSlot,
        message: &RetainedMessage,
        qos: QoS,
        cursor: &RetainedCursor,
        wait: Completion,
    ) {
        let Some((client_id, attachment)) = self.sessions.durable_key(slot) else { return };
        let operation = Operation::Deliver {
            session: SessionRef { client_id: &client_id, attachment },
            qos,
            retain: true,
            subscription_id: cursor.id,
            message: MessageForm::of(message),
        };
        self.durable.push_operation(&operation, wait, CommitLevel::AppliedHere);
    }
}

impl Deliveries<'_> {
    /// Retries lost acknowledgements with the next one, or on disconnect.
    pub(super) fn retry_acks(&mut self, id: ConnectionId, seqs: Vec<u64>) {
        let session = self.connections.get(id).and_then(|connection| connection.session);
        let session = session.and_then(|slot| self.sessions.get_mut(slot));
        if let Some(view) = session.and_then(|session| session.durable.as_mut()) {
            view.acknowledged.extend(seqs);
        }
    }
}

impl RaftAccess {
    /// Postpones the delivery of an unreadable message that has left its queue.
    pub(in crate::engine) fn deliver_after_repair(&self, id: ReassignmentId, live: &LiveMessage) {
        if let Some(durable) = self.get() {
            durable.store.deliver_after_repair(id, live);
        }
    }
}

impl Sessions {
    /// Whether a durable session may have something to send.
    pub(in crate::engine) fn has_durable_pending(&self, slot: SessionSlot) -> bool {
        let view = self.get(slot).and_then(|session| session.durable.as_ref());
        view.is_some_and(|view| view.has_more)
    }

    /// Whether a PUBREL may have preceded the PUBLISH with this Packet Identifier.
    pub(in crate::engine) fn may_have_sent_pubrel(
        &self,
        slot: SessionSlot,
        packet_id: PacketId,
    ) -> bool {
        self.seq_of(slot, packet_id).is_some_and(needs_release)
    }

    fn seq_of(&self, slot: SessionSlot, packet_id: PacketId) -> Option<u64> {
        let view = self.get(slot)?.durable.as_ref()?;
        seq_of(packet_id, view.next_seq.saturating_sub(1))
    }
}
