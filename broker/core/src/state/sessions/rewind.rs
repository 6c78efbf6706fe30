//! Keeps QoS 2 deduplication from discarding new messages after the state has lost history. Pure.
//!
//! A client may still await the PUBREL for a delivery that a restore, a forced recovery or a log
//! repair has undone. It would take the next message with that Packet Identifier for a duplicate.
//! The first reuse of each identifier is therefore preceded by a PUBREL. So is its retransmission,
//! at the risk of a duplicate, because the first attempt may never have been sent.
//!
//! Sequence numbers record which messages need one, so sessions need no additional field: a rewind
//! renumbers the queue so that those messages start at a multiple of [`STRIDE`].

use super::record::{SPAN_MAX, SessionRecord};
use crate::types::QoS;

const PACKET_IDS: u64 = SPAN_MAX as u64;

/// Advances the Packet Identifier by exactly one.
const STRIDE: u64 = 1 << 32;

/// Sequence numbers reach this value only by a rewind.
const FIRST_REWOUND: u64 = 1 << 48;

/// Whether the client may associate this message's Packet Identifier with an earlier message.
pub(crate) const fn needs_release(seq: u64) -> bool {
    seq >= FIRST_REWOUND && seq % STRIDE < PACKET_IDS
}

impl SessionRecord {
    /// Marks the messages at `from` and later as unsent, and in need of a release.
    pub(in crate::state) fn rewind(&mut self, from: u64) {
        // Queued messages may still await the releases of an earlier rewind.
        let pending = self.first_seq.max(from - from % STRIDE);
        let from = if needs_release(pending) { pending } else { from };
        let lowest = from.max(FIRST_REWOUND) / STRIDE + 2;
        let strides = lowest + (from + PACKET_IDS - lowest % PACKET_IDS) % PACKET_IDS;
        let Some(start) = strides.checked_mul(STRIDE).filter(|it| *it < u64::MAX / 2) else {
            return;
        };
        self.sent_to = self.sent_to.min(from.saturating_sub(1));
        self.renumber(start - from);
        if self.holder.is_some() {
            self.sent_to = 0;
        }
    }

    /// If the connection predates a rewind, the last message that it may have received.
    pub(super) fn sent_before_rewind(&self) -> Option<u64> {
        let next = self.next_seq();
        (self.sent_to == 0 && next >= FIRST_REWOUND).then(|| next - next % STRIDE - 1)
    }

    /// Stops the releases if a connection has ended during one. Some clients, such as rumqttc,
    /// disconnect on every PUBREL with an unknown Packet Identifier.
    pub(super) fn end_rejected_releases(&mut self, sent_to: u64) {
        if needs_release(sent_to)
            && self
                .entries_from(sent_to - sent_to % STRIDE)
                .take_while(|(seq, _)| *seq <= sent_to)
                .any(|(_, entry)| entry.qos() == QoS::ExactlyOnce && entry.stored().is_some())
        {
            // Older messages, which precede the range, must end up beyond it too.
            self.renumber(2 * PACKET_IDS);
        }
    }

    const fn renumber(&mut self, by: u64) {
        self.first_seq += by;
        self.sent_to += by;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::packet_id_of;
    use crate::state::sessions::queue_entry::{Entry, Progress};
    use crate::types::ClientId;

    #[test]
    fn a_second_rewind_keeps_pending_releases() {
        let mut record = SessionRecord::new(ClientId::new("a"));
        record.rewind(record.next_seq());
        record.push(Entry::restored(None, Progress::Received, QoS::ExactlyOnce, false));
        record.rewind(record.next_seq());
        assert!(needs_release(record.first_seq));
    }

    #[test]
    fn every_rewind_keeps_packet_identifiers_and_releases_each_once() {
        for first_seq in [1, 2, PACKET_IDS, PACKET_IDS + 1, STRIDE, STRIDE + 7] {
            let mut record = SessionRecord { first_seq, ..SessionRecord::new(ClientId::new("a")) };
            assert!(!needs_release(first_seq));
            for _ in 0..3 {
                record.rewind(record.next_seq());
                let start = record.next_seq();
                assert_eq!(packet_id_of(start), packet_id_of(first_seq));
                let edges = [start - 1, start, start + PACKET_IDS - 1, start + PACKET_IDS];
                assert_eq!(edges.map(needs_release), [false, true, true, false]);
            }
        }
    }
}
