//! Client-side session state, which outlives a connection. Spec: MQTT 5.0 section 4.1.

use std::collections::{BTreeSet, VecDeque};

use mqtt_protocol::types::{PacketId, QoS};

use crate::{Ack, AckKind, Error};

/// A published message that is not fully acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight<M> {
    /// The caller's record of the message.
    pub message: M,
    /// Its Packet Identifier.
    pub packet_id: PacketId,
    awaits: AckKind,
}

impl<M> InFlight<M> {
    /// The message's PUBREL, after PUBREC. On reconnect it is resent instead of PUBLISH.
    #[must_use]
    pub fn release(&self) -> Option<Ack> {
        (self.awaits == AckKind::PubComp).then_some(Ack::new(AckKind::PubRel, self.packet_id))
    }
}

/// The meaning of an acknowledgement for a publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<M> {
    /// PUBACK or the first PUBREC: the broker accepted the message.
    Accepted(M),
    /// PUBACK or PUBREC with an error. The message is no longer in flight.
    Refused(M),
    /// PUBCOMP, with any Reason Code: the broker may not know a repeated PUBREL's identifier.
    Completed(M),
    /// The acknowledgement is a duplicate, or its identifier is unknown.
    Stale,
    /// The message waits for another kind of acknowledgement.
    Mismatched,
}

/// A publisher's messages of QoS 1 and 2 in flight. It assigns their Packet Identifiers.
///
/// Look-ups are linear, which suits a window of some dozen messages.
#[derive(Debug)]
pub struct InFlightMessages<M> {
    in_flight: VecDeque<InFlight<M>>,
    next_id: PacketId,
    ids: u16,
}

impl<M> Default for InFlightMessages<M> {
    fn default() -> Self {
        Self::with_packet_ids(u16::MAX)
    }
}

impl<M> InFlightMessages<M> {
    /// Cycles through the identifiers 1 to `ids`, allowing at most `ids` messages in flight.
    #[must_use]
    pub const fn with_packet_ids(ids: u16) -> Self {
        Self { in_flight: VecDeque::new(), next_id: PacketId::MIN, ids }
    }

    /// The number of messages in flight.
    #[must_use]
    pub fn len(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether no message is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// The messages, oldest first. On reconnect they are resent in this order [MQTT-4.6.0-1].
    pub fn iter(&self) -> impl Iterator<Item = &InFlight<M>> {
        self.in_flight.iter()
    }

    /// Records a message, and returns the identifier for its PUBLISH. QoS 0 is not recorded.
    ///
    /// # Errors
    /// [`Error::OutboxFull`].
    pub fn push(&mut self, qos: QoS, message: M) -> Result<PacketId, Error> {
        if self.len() >= usize::from(self.ids) {
            return Err(Error::OutboxFull);
        }
        let packet_id = loop {
            let id = self.next_id;
            self.next_id = if id.get() < self.ids { id.next() } else { PacketId::MIN };
            if self.position(id).is_none() {
                break id;
            }
        };
        if let Some(ack) = Ack::for_publish(qos, Some(packet_id)) {
            self.in_flight.push_back(InFlight { message, packet_id, awaits: ack.kind });
        }
        Ok(packet_id)
    }

    /// Applies the broker's acknowledgement. The caller then sends [`Ack::reply`].
    pub fn acknowledge(&mut self, ack: Ack) -> Outcome<M>
    where
        M: Clone,
    {
        let Some(at) = self.position(ack.packet_id) else { return Outcome::Stale };
        let entry = &mut self.in_flight[at];
        let outcome = match (entry.awaits, ack.kind) {
            (AckKind::PubComp, AckKind::PubRec) => return Outcome::Stale,
            (awaited, kind) if awaited != kind => return Outcome::Mismatched,
            (_, AckKind::PubComp) => Outcome::Completed,
            _ if ack.reason.is_error() => Outcome::Refused,
            (_, AckKind::PubRec) => {
                entry.awaits = AckKind::PubComp;
                return Outcome::Accepted(entry.message.clone());
            }
            _ => Outcome::Accepted,
        };
        self.in_flight.remove(at).map_or(Outcome::Stale, |entry| outcome(entry.message))
    }

    fn position(&self, packet_id: PacketId) -> Option<usize> {
        self.iter().position(|entry| entry.packet_id == packet_id)
    }
}

/// Received QoS 2 messages that await PUBREL.
#[derive(Debug, Default)]
pub struct Inbox {
    unreleased: BTreeSet<PacketId>,
}

impl Inbox {
    /// Records a PUBLISH. Returns false for a QoS 2 duplicate, which must not be processed again.
    /// The caller sends [`Ack::for_publish`] in both cases.
    pub fn receive(&mut self, qos: QoS, packet_id: Option<PacketId>) -> bool {
        qos != QoS::ExactlyOnce || packet_id.is_none_or(|id| self.unreleased.insert(id))
    }

    /// Applies a PUBREL, and returns the PUBCOMP to send.
    #[must_use]
    pub fn release(&mut self, packet_id: PacketId) -> Ack {
        self.unreleased.remove(&packet_id);
        Ack::new(AckKind::PubComp, packet_id)
    }

    /// Clears the session state. Call it when CONNACK reports no session.
    pub fn clear(&mut self) {
        self.unreleased.clear();
    }
}
