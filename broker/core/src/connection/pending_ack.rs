//! A queue that sends acknowledgements in PUBLISH order. Pure.
//!
//! Spec: MQTT 5.0 section 4.6 [MQTT-4.6.0-2], [MQTT-4.6.0-3].

use std::collections::VecDeque;

use crate::codec::ReasonCode;
use crate::types::{PacketId, ProposalId};

/// PUBACK or PUBREC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckKind {
    PubAck,
    PubRec,
}

/// An acknowledgement that is due, or will be when its proposal is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PendingAck {
    pub(crate) kind: AckKind,
    pub(crate) packet_id: PacketId,
    pub(crate) reason_code: ReasonCode,
    /// The Raft proposal that it awaits.
    pub(crate) proposal: Option<ProposalId>,
    /// Whether it also awaits a barrier that follows the message's delivery.
    pub(crate) awaits_barrier: bool,
}

impl PendingAck {
    /// An acknowledgement that awaits nothing.
    pub(crate) const fn new(kind: AckKind, packet_id: PacketId, reason_code: ReasonCode) -> Self {
        Self { kind, packet_id, reason_code, proposal: None, awaits_barrier: false }
    }

    pub(crate) const fn is_ready(&self) -> bool {
        self.proposal.is_none() && !self.awaits_barrier
    }
}

/// Acknowledgements queued behind an uncommitted one. Bounded by the server's Receive Maximum or,
/// in MQTT 3.1.1, by pausing input.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    queue: VecDeque<PendingAck>,
    /// The Reason Strings of rejected messages.
    reasons: VecDeque<(PacketId, String)>,
}

impl PendingAcks {
    pub(crate) fn push(&mut self, ack: PendingAck) {
        self.queue.push_back(ack);
    }

    /// Queues an acknowledgement with code 0x99 and a Reason String.
    pub(crate) fn push_with_reason(&mut self, ack: PendingAck, reason: String) {
        self.push(ack);
        self.reasons.push_back((ack.packet_id, reason));
    }

    /// Sets the Reason String of the acknowledgement that awaits `proposal`, before it is rejected.
    pub(crate) fn set_reason(&mut self, proposal: ProposalId, reason: &str) {
        let ack = self.queue.iter().find(|ack| ack.proposal == Some(proposal));
        self.reasons.extend(ack.map(|ack| (ack.packet_id, reason.to_owned())));
    }

    /// The custom Reason String of the rejection just dequeued, if any.
    pub(crate) fn pop_reason(&mut self, packet_id: PacketId) -> Option<String> {
        let at = self.reasons.iter().position(|(id, _)| *id == packet_id)?;
        self.reasons.remove(at).map(|(_, reason)| reason)
    }

    /// Whether nothing is left to send.
    pub(crate) fn is_done(&self) -> bool {
        self.queue.is_empty() && self.reasons.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Marks the acknowledgement that awaits `proposal` as ready, with this reason code.
    pub(crate) fn mark_ready(&mut self, proposal: ProposalId, reason_code: Option<ReasonCode>) {
        // Each packet has one proposal. Outcomes arrive in order, so the first usually matches.
        if let Some(ack) = self.queue.iter_mut().find(|ack| ack.proposal == Some(proposal)) {
            ack.proposal = None;
            ack.reason_code = reason_code.unwrap_or(ack.reason_code);
        }
    }

    /// Records that the first barrier that an acknowledgement awaits has passed.
    pub(crate) fn pass_barrier(&mut self) {
        if let Some(ack) = self.queue.iter_mut().find(|ack| ack.awaits_barrier) {
            ack.awaits_barrier = false;
        }
    }

    /// The kind of acknowledgement that awaits `proposal`.
    pub(crate) fn kind_of(&self, proposal: ProposalId) -> Option<AckKind> {
        self.queue.iter().find(|ack| ack.proposal == Some(proposal)).map(|ack| ack.kind)
    }

    /// Pops the first acknowledgement if it is ready.
    pub(crate) fn pop_ready(&mut self) -> Option<PendingAck> {
        self.queue.pop_front_if(|ack| ack.is_ready())
    }

    /// The PUBRECs of messages that are refused, or wait for their commit.
    pub(crate) fn unstored_qos2(&self) -> impl Iterator<Item = &PendingAck> {
        let pubrecs = self.queue.iter().filter(|ack| ack.kind == AckKind::PubRec);
        pubrecs.filter(|ack| ack.proposal.is_some() || ack.reason_code.is_error())
    }

    /// Whether the PUBREC for this identifier is still to be sent.
    pub(crate) fn has_pending_pubrec(&self, packet_id: PacketId) -> bool {
        let is_it = |ack: &PendingAck| ack.kind == AckKind::PubRec && ack.packet_id == packet_id;
        self.queue.iter().any(is_it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ack_waits_for_earlier_acks() {
        let id = |value| PacketId::new(value).unwrap();
        let ack = |value, proposal| PendingAck {
            proposal,
            ..PendingAck::new(AckKind::PubAck, id(value), ReasonCode::Success)
        };
        let mut acks = PendingAcks::default();
        acks.push(ack(1, Some(ProposalId(1))));
        acks.push(ack(2, Some(ProposalId(2))));
        acks.push(ack(3, None));
        acks.mark_ready(ProposalId(2), Some(ReasonCode::ImplementationSpecificError));
        assert_eq!(acks.pop_ready(), None);
        acks.mark_ready(ProposalId(1), None);
        let mut due =
            std::iter::from_fn(|| acks.pop_ready().map(|ack| (ack.packet_id, ack.reason_code)));
        assert_eq!(due.next(), Some((id(1), ReasonCode::Success)));
        assert_eq!(due.next(), Some((id(2), ReasonCode::ImplementationSpecificError)));
        assert_eq!(due.next(), Some((id(3), ReasonCode::Success)));
        assert_eq!(due.next(), None);
    }
}
