//! A block's slot table, with eight bytes of metadata per message. Pure.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::message_format::{MESSAGE_HEADER_BYTES, MessageHead};
use crate::types::{Millis, QoS};

const NUMBER_BITS: u32 = 10;
/// The number, the QoS and RETAIN.
const LABEL_BITS: u32 = NUMBER_BITS + 3;
const ONE_HOLDER: u32 = 1 << LABEL_BITS;

/// Maximum slots per block.
const SLOTS_MAX: usize = 1 << NUMBER_BITS;

/// The size at which a block stops accepting messages.
pub(super) const BLOCK_BYTES: u32 = 1 << 20;

/// The reference count saturates here. Such a message is freed only with its block.
pub(super) const HOLDERS_MAX: u32 = u32::MAX >> LABEL_BITS;

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// Where its record ends. The next one begins there.
    end: u32,
    /// The label in the low bits, and the reference count in the high bits.
    word: u32,
}

impl Slot {
    const fn number(self) -> u16 {
        (self.word % SLOTS_MAX as u32) as u16
    }
}

/// The slots of a block. A slot keeps its *number*; its *position* falls when others are removed.
#[derive(Debug, Clone, Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    /// By position, up to the last message that expires.
    expiries: Vec<Millis>,
}

/// The file format of the slots: each record's label and size, and the expiry times.
#[derive(Serialize, Deserialize)]
pub(super) struct SlotsForm(Vec<(u16, u32)>, Vec<Millis>);

impl Slots {
    /// A table in which every number is an unreferenced, empty message.
    pub(super) fn unknown() -> Self {
        let records = (0..SLOTS_MAX as u16).map(|number| (number, MESSAGE_HEADER_BYTES as u32));
        Self::from_form(SlotsForm(records.collect(), Vec::new()))
    }

    pub(super) const fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn number(&self, position: usize) -> u16 {
        self.slots[position].number()
    }

    /// Whether a gap and a message may follow.
    pub(super) fn has_capacity(&self) -> bool {
        self.slots.len() + 2 <= SLOTS_MAX && self.end() < BLOCK_BYTES
    }

    /// The bytes of all records.
    pub(super) fn end(&self) -> u32 {
        self.slots.last().map_or(0, |slot| slot.end)
    }

    /// Adds a message with one reference, and returns its number.
    pub(super) fn push(&mut self, head: MessageHead) -> u16 {
        let number = self.slots.len() as u32;
        let flags = u32::from(head.qos.as_u8()) << 1 | u32::from(head.retain);
        let bytes = head.bytes + MESSAGE_HEADER_BYTES as u32;
        self.add(ONE_HOLDER | flags << NUMBER_BITS | number, bytes, head.expires_at);
        number as u16
    }

    /// Skips non-message bytes.
    pub(super) fn skip_to(&mut self, offset: u32) {
        if offset > self.end() {
            self.add(self.slots.len() as u32, offset - self.end(), Millis::NEVER);
        }
    }

    fn add(&mut self, word: u32, bytes: u32, expires_at: Millis) {
        if expires_at != Millis::NEVER {
            self.expiries.resize(self.slots.len(), Millis::NEVER);
            self.expiries.push(expires_at);
        }
        self.slots.push(Slot { end: self.end().saturating_add(bytes), word });
    }

    /// The position of an existing slot. Referenced slots always exist.
    #[inline]
    pub(super) fn position(&self, number: u16) -> usize {
        match self.slots.get(usize::from(number)) {
            Some(slot) if slot.number() == number => number.into(),
            _ => self.slots.partition_point(|slot| slot.number() < number),
        }
    }

    pub(super) fn contains(&self, number: u16) -> bool {
        self.slots.get(self.position(number)).is_some_and(|slot| slot.number() == number)
    }

    /// A record's byte range, relative to the first record.
    #[inline]
    pub(super) fn span(&self, position: usize) -> Range<usize> {
        let start = position.checked_sub(1).map_or(0, |before| self.slots[before].end);
        start as usize..self.slots[position].end as usize
    }

    #[inline]
    pub(super) fn head(&self, position: usize) -> MessageHead {
        let flags = (self.slots[position].word % ONE_HOLDER) >> NUMBER_BITS;
        MessageHead {
            expires_at: self.expiries.get(position).copied().unwrap_or(Millis::NEVER),
            bytes: self.span(position).len().saturating_sub(MESSAGE_HEADER_BYTES) as u32,
            qos: QoS::from_u8(flags as u8 >> 1).unwrap_or(QoS::ExactlyOnce),
            retain: flags & 1 != 0,
        }
    }

    pub(super) fn ref_count(&self, position: usize) -> u32 {
        self.slots[position].word >> LABEL_BITS
    }

    pub(super) fn add_ref(&mut self, position: usize) {
        if self.ref_count(position) < HOLDERS_MAX {
            self.slots[position].word += ONE_HOLDER;
        }
    }

    /// Drops a reference, and returns whether it was the last.
    pub(super) fn release(&mut self, position: usize) -> bool {
        if self.ref_count(position) < HOLDERS_MAX {
            self.slots[position].word -= ONE_HOLDER;
        }
        self.ref_count(position) == 0
    }

    /// The positions of referenced slots.
    pub(super) fn referenced(&self) -> impl Iterator<Item = usize> {
        (0..self.slots.len()).filter(|position| self.ref_count(*position) > 0)
    }

    /// A compacted table of only these positions.
    pub(super) fn compacted(&self, positions: &[usize]) -> Self {
        let mut only = Self { slots: Vec::with_capacity(positions.len()), expiries: Vec::new() };
        for &at in positions {
            only.add(self.slots[at].word, self.span(at).len() as u32, self.head(at).expires_at);
        }
        only.expiries.shrink_to_fit();
        only
    }

    pub(super) fn to_form(&self) -> SlotsForm {
        let one =
            |at: usize| ((self.slots[at].word % ONE_HOLDER) as u16, self.span(at).len() as u32);
        SlotsForm((0..self.slots.len()).map(one).collect(), self.expiries.clone())
    }

    /// Restores the slots, with zero reference counts.
    pub(super) fn from_form(SlotsForm(records, expiries): SlotsForm) -> Self {
        let mut all = Self { slots: Vec::with_capacity(records.len()), expiries };
        for (label, bytes) in records {
            all.add(u32::from(label) % ONE_HOLDER, bytes, Millis::NEVER);
        }
        all
    }
}
