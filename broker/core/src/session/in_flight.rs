//! The window of QoS 1 and 2 messages that the client has not completely acknowledged. Pure.
//!
//! Spec: MQTT 5.0 sections 4.3, 4.4, 4.6 and 4.9.

use std::collections::VecDeque;

use super::delivery::Delivery;
use super::lazy_box::Unwritten;
use super::serialised_state::InFlightState;
use super::{ReaderTag, Since, share_tag};
use crate::types::{PacketId, QoS};

/// The acknowledgement expected from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaits {
    PubAck,
    PubRec,
    PubComp,
    /// Complete. The entry remains until all earlier ones are complete.
    Nothing,
}

#[derive(Debug)]
struct Entry {
    packet_id: PacketId,
    awaits: Awaits,
    /// When the message reached the session.
    since: Since,
    /// Kept only where the session can outlive the connection.
    delivery: Option<Delivery>,
}

impl Entry {
    /// Drops the message and returns its size.
    fn drop_message(&mut self) -> usize {
        self.delivery.take().map_or(0, |delivery| delivery.message.bytes())
    }
}

/// An acknowledgement that does not fit the message with its Packet Identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckError {
    /// No in-flight message has this Packet Identifier.
    UnknownPacketId,
    /// The message has a different QoS or is at an earlier stage.
    WrongKind,
}

/// A packet to resend on a new connection.
#[derive(Debug)]
pub(crate) enum Resend<'a> {
    Publish(PacketId, &'a Delivery),
    PubRel(PacketId),
}

/// In-flight messages, in send order.
///
/// Packet Identifiers are sequential, so they determine an entry's position. An out-of-order
/// acknowledgement leaves a gap until the earlier messages complete.
#[derive(Debug)]
pub(crate) struct InFlight {
    entries: VecDeque<Entry>,
    next_packet_id: PacketId,
    /// See [`Self::take_completed`].
    completed: u16,
    /// Sent on this connection and not done: counts against the client's Receive Maximum.
    unacknowledged: usize,
    /// Entries before this index have been sent on this connection.
    sent: usize,
    /// Bytes of the messages that are kept.
    bytes: usize,
}

/// Identifiers that exist: 1 to 65,535.
const PACKET_IDS: usize = 65_535;

impl Default for InFlight {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl Unwritten for InFlight {
    const UNWRITTEN: &'static Self = &Self::EMPTY;
}

impl InFlight {
    const EMPTY: Self = Self {
        entries: VecDeque::new(),
        next_packet_id: PacketId::MIN,
        completed: 0,
        unacknowledged: 0,
        sent: 0,
        bytes: 0,
    };

    pub(crate) fn from_state(state: Vec<InFlightState>, next_packet_id: PacketId) -> Self {
        let mut bytes = 0;
        let entries = state.into_iter().map(|entry| {
            let delivery = entry.delivery.map(Delivery::from_state);
            bytes += delivery.as_ref().map_or(0, |delivery| delivery.message.bytes());
            let awaits =
                delivery.as_ref().map_or(Awaits::PubComp, |delivery| expected_ack(delivery.qos));
            Entry { packet_id: entry.packet_id, awaits, since: Since::UNKNOWN, delivery }
        });
        let entries = entries.collect();
        Self { entries, next_packet_id, bytes, completed: 0, unacknowledged: 0, sent: 0 }
    }

    pub(crate) fn into_state(self) -> (Vec<InFlightState>, PacketId) {
        let entries = self.entries.into_iter().filter_map(|entry| {
            let delivery = entry.delivery.map(Delivery::into_state);
            match entry.awaits {
                Awaits::Nothing => None,
                // Without its message it could not be sent again.
                Awaits::PubAck | Awaits::PubRec if delivery.is_none() => None,
                _ => Some(InFlightState { packet_id: entry.packet_id, delivery }),
            }
        });
        (entries.collect(), self.next_packet_id)
    }

    /// The messages that are kept to be sent again.
    pub(crate) fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.entries.iter().filter_map(|entry| entry.delivery.as_ref())
    }

    pub(super) fn deliveries_mut(&mut self) -> impl Iterator<Item = &mut Delivery> {
        self.entries.iter_mut().filter_map(|entry| entry.delivery.as_mut())
    }

    /// Removes the unacknowledged QoS 1 messages of the selected groups, which may be reassigned to
    /// another client. [MQTT-4.8.2-5]
    pub(crate) fn take_shared(&mut self, is_meant: impl Fn(&str) -> bool) -> Vec<Delivery> {
        let is_meant =
            |tag: &str| !ReaderTag::is_tag(tag) && is_meant(share_tag::group_filter(tag));
        let mut taken = Vec::new();
        for (at, entry) in
            self.entries.iter_mut().enumerate().filter(|it| it.1.awaits == Awaits::PubAck)
        {
            if let Some(delivery) =
                entry.delivery.take_if(|it| it.share.as_deref().is_some_and(is_meant))
            {
                entry.awaits = Awaits::Nothing;
                self.bytes -= delivery.message.bytes();
                self.unacknowledged -= usize::from(at < self.sent);
                taken.push(delivery);
            }
        }
        self.trim();
        taken
    }

    /// Whether one old message is about to stop delivery, by holding the next Packet Identifier.
    #[inline]
    pub(crate) fn has_blocking_message(&self) -> bool {
        self.sent - self.unacknowledged > PACKET_IDS / 2
            && self
                .entries
                .front()
                .is_some_and(|it| distance(self.next_packet_id, it.packet_id) < 64)
    }

    /// Returns and resets the number of completed messages.
    pub(crate) fn take_completed(&mut self) -> u16 {
        std::mem::take(&mut self.completed)
    }

    /// Whether a new message may be sent: all older ones are sent, the window has capacity, and the
    /// next Packet Identifier is free.
    pub(crate) fn can_send(&self, window: u16) -> bool {
        self.unacknowledged < usize::from(window)
            && self.sent == self.entries.len()
            && self.entries.front().is_none_or(|front| front.packet_id != self.next_packet_id)
    }

    /// Messages that were sent and are not acknowledged.
    pub(crate) const fn unacknowledged(&self) -> usize {
        self.unacknowledged
    }

    /// When the oldest of them reached the session.
    pub(crate) fn oldest_since(&self) -> Option<Since> {
        self.entries.front().map(|entry| entry.since)
    }

    /// Bytes of the messages that are kept until they are acknowledged.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether another message of this size fits. The first always fits, so any size can be sent.
    pub(crate) const fn can_store(&self, bytes: usize, bytes_max: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= bytes_max
    }

    /// Adds a message that is being sent. Requires [`Self::can_send`].
    #[inline]
    pub(crate) fn push(&mut self, qos: QoS, delivery: Option<Delivery>, since: Since) -> PacketId {
        let packet_id = self.next_packet_id;
        self.next_packet_id = packet_id.next();
        self.bytes += delivery.as_ref().map_or(0, |delivery| delivery.message.bytes());
        self.entries.push_back(Entry { packet_id, awaits: expected_ack(qos), since, delivery });
        self.sent += 1;
        self.unacknowledged += 1;
        packet_id
    }

    /// Adds a durable session's new or resent message, whose queue position determines its ID.
    #[inline]
    pub(crate) fn push_at(&mut self, packet_id: PacketId, qos: QoS) {
        self.push_entry(packet_id, expected_ack(qos));
    }

    /// Like [`Self::push_at`], for a message whose PUBREL is being sent.
    pub(crate) fn push_received(&mut self, packet_id: PacketId) {
        self.push_entry(packet_id, Awaits::PubComp);
    }

    fn push_entry(&mut self, packet_id: PacketId, awaits: Awaits) {
        self.next_packet_id = packet_id.next();
        self.entries.push_back(Entry { packet_id, awaits, since: Since::UNKNOWN, delivery: None });
        self.sent += 1;
        self.unacknowledged += 1;
    }

    /// The free capacity of the client's window.
    pub(crate) fn free_capacity(&self, window: u16) -> usize {
        usize::from(window).saturating_sub(self.unacknowledged)
    }

    /// Marks all entries for resending on a new connection.
    pub(crate) fn rewind(&mut self) {
        self.unacknowledged = 0;
        self.sent = 0;
        self.trim();
    }

    /// Returns the next packet to resend and marks it sent, if the window has capacity.
    ///
    /// Messages that `is_dead` rejects are dropped. Expired messages are still sent, since their
    /// delivery has started. Nothing is sent while `is_dead` returns `None`.
    pub(crate) fn next_resend(
        &mut self,
        window: u16,
        mut is_dead: impl FnMut(&Delivery) -> Option<bool>,
    ) -> Option<Resend<'_>> {
        let at = loop {
            let entry = self.entries.get_mut(self.sent)?;
            match (entry.awaits, &entry.delivery) {
                (Awaits::Nothing, _) => self.sent += 1,
                (Awaits::PubComp, _) => break self.sent,
                (_, Some(delivery)) if !is_dead(delivery)? => break self.sent,
                _ => {
                    entry.awaits = Awaits::Nothing;
                    self.bytes -= entry.drop_message();
                    self.sent += 1;
                }
            }
        };
        if self.unacknowledged >= usize::from(window) {
            return None;
        }
        self.sent += 1;
        self.unacknowledged += 1;
        let entry = &self.entries[at];
        Some(match &entry.delivery {
            Some(delivery) if entry.awaits != Awaits::PubComp => {
                Resend::Publish(entry.packet_id, delivery)
            }
            _ => Resend::PubRel(entry.packet_id),
        })
    }

    /// Whether everything in the window is sent on this connection.
    pub(crate) fn is_all_sent(&self) -> bool {
        self.sent == self.entries.len()
    }

    /// Removes a message that could not be sent.
    pub(crate) fn remove_unsent(&mut self, packet_id: PacketId) {
        let Some(at) = self.index_of(packet_id) else { return };
        if at < self.sent {
            self.unacknowledged -= 1;
        }
        if at + 1 == self.entries.len() {
            let entry = self.entries.pop_back();
            self.bytes -= entry.map_or(0, |mut entry| entry.drop_message());
            self.sent = self.sent.min(at);
            self.next_packet_id = packet_id;
        } else {
            let entry = &mut self.entries[at];
            entry.awaits = Awaits::Nothing;
            self.bytes -= entry.drop_message();
            self.trim();
        }
    }

    /// Skips the next Packet Identifier.
    pub(crate) fn skip_packet_id(&mut self) {
        // An identifier that is still in flight cannot be skipped.
        if self.entries.front().is_none_or(|front| front.packet_id != self.next_packet_id) {
            self.next_packet_id = self.next_packet_id.next();
        }
    }

    /// Whether a PUBACK or PUBREC is outstanding for this identifier.
    pub(crate) fn awaits_ack(&self, packet_id: PacketId) -> bool {
        let awaits = self.index_of(packet_id).map(|at| self.entries[at].awaits);
        matches!(awaits, Some(Awaits::PubAck | Awaits::PubRec))
    }

    /// PUBACK.
    pub(crate) fn on_puback(&mut self, packet_id: PacketId) -> Result<(), AckError> {
        self.finish(packet_id, Awaits::PubAck)
    }

    /// Handles a successful PUBREC, after which PUBREL must be sent.
    pub(crate) fn on_pubrec(&mut self, packet_id: PacketId) -> Result<(), AckError> {
        let at = self.index_of(packet_id).ok_or(AckError::UnknownPacketId)?;
        let entry = &mut self.entries[at];
        match entry.awaits {
            Awaits::PubRec | Awaits::PubComp => {
                entry.awaits = Awaits::PubComp;
                self.bytes -= entry.drop_message();
                Ok(())
            }
            Awaits::PubAck => Err(AckError::WrongKind),
            Awaits::Nothing => Err(AckError::UnknownPacketId),
        }
    }

    /// Handles a PUBREC with an error code, which completes the message.
    pub(crate) fn on_pubrec_error(&mut self, packet_id: PacketId) -> Result<(), AckError> {
        self.finish(packet_id, Awaits::PubRec)
    }

    /// PUBCOMP.
    pub(crate) fn on_pubcomp(&mut self, packet_id: PacketId) -> Result<(), AckError> {
        self.finish(packet_id, Awaits::PubComp)
    }

    fn finish(&mut self, packet_id: PacketId, expected: Awaits) -> Result<(), AckError> {
        let at = self.index_of(packet_id).ok_or(AckError::UnknownPacketId)?;
        let entry = &mut self.entries[at];
        if entry.awaits != expected {
            let is_done = entry.awaits == Awaits::Nothing;
            return Err(if is_done { AckError::UnknownPacketId } else { AckError::WrongKind });
        }
        entry.awaits = Awaits::Nothing;
        self.bytes -= entry.drop_message();
        if at < self.sent {
            self.unacknowledged -= 1;
        }
        self.completed = self.completed.saturating_add(1);
        self.trim();
        Ok(())
    }

    #[inline]
    fn trim(&mut self) {
        while self.entries.front().is_some_and(|entry| entry.awaits == Awaits::Nothing) {
            self.entries.pop_front();
            self.sent = self.sent.saturating_sub(1);
        }
        if self.entries.is_empty() && self.entries.capacity() > IDLE_CAPACITY_MAX {
            self.entries = VecDeque::new();
        }
    }

    /// Where the entry with this identifier is.
    #[inline]
    fn index_of(&self, packet_id: PacketId) -> Option<usize> {
        let first = self.entries.front()?.packet_id;
        let has_it = |at: usize| self.entries.get(at).is_some_and(|e| e.packet_id == packet_id);
        let guess = distance(first, packet_id);
        if has_it(guess) {
            return Some(guess);
        }
        let last = self.entries.back()?.packet_id;
        if distance(first, last) + 1 == self.entries.len() {
            return None;
        }
        // A handover removes gaps, so fall back to a linear search.
        self.entries.iter().position(|entry| entry.packet_id == packet_id)
    }
}

/// A window above this capacity frees its memory when empty.
const IDLE_CAPACITY_MAX: usize = 32;

/// Steps from one identifier to another.
fn distance(from: PacketId, to: PacketId) -> usize {
    (usize::from(to.get()) + PACKET_IDS - usize::from(from.get())) % PACKET_IDS
}

const fn expected_ack(qos: QoS) -> Awaits {
    match qos {
        QoS::ExactlyOnce => Awaits::PubRec,
        _ => Awaits::PubAck,
    }
}
