//! A session's queue of messages that await a connection or in-flight capacity. Pure.

use std::collections::{HashSet, VecDeque};

use super::delivery::Delivery;
use super::lazy_box::Unwritten;
use super::serialised_state::DeliveryState;
use crate::types::Millis;

/// A session's waiting messages, oldest first. Overflow: the newest is refused.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    deliveries: VecDeque<Delivery>,
    bytes: usize,
    /// Whether messages were dropped since the queue was last empty.
    is_dropping: bool,
    pub(crate) will: Option<WillOrder>,
}

/// Why QoS 0 messages must not overtake a session's waiting ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WillOrder {
    /// A will was published at this time, and may be in the durable queue.
    Expected(Millis),
    /// The session has just resumed, and its durable queue may have a will.
    InBacklog,
    /// The queue has a will, or messages that follow one. This ends when it is empty.
    Queued,
}

impl Unwritten for Queue {
    const UNWRITTEN: &'static Self =
        &Self { deliveries: VecDeque::new(), bytes: 0, is_dropping: false, will: None };
}

/// A queue above this capacity frees its memory when empty.
const IDLE_CAPACITY_MAX: usize = 32;

/// A queue's capacity limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueLimits {
    pub(crate) messages_max: usize,
    pub(crate) bytes_max: usize,
}

impl Queue {
    /// Restores a moved session's queue. Limits apply only to later messages.
    pub(crate) fn from_state(state: Vec<DeliveryState>) -> Self {
        let deliveries: VecDeque<_> = state.into_iter().map(Delivery::from_state).collect();
        let bytes = deliveries.iter().map(|delivery| delivery.message.bytes()).sum();
        Self { deliveries, bytes, is_dropping: false, will: None }
    }

    pub(crate) fn into_deliveries(self) -> impl Iterator<Item = Delivery> {
        self.deliveries.into_iter()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Delivery> {
        self.deliveries.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Delivery> {
        self.deliveries.iter_mut()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.deliveries.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.deliveries.len()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a message of this size fits. An empty queue accepts any size.
    pub(crate) fn can_accept(&self, bytes: usize, limits: QueueLimits) -> bool {
        let is_too_much = self.bytes + bytes > limits.bytes_max && !self.deliveries.is_empty();
        self.deliveries.len() < limits.messages_max && !is_too_much
    }

    /// Appends a message. Returns `false` if the queue is full.
    #[must_use]
    pub(crate) fn push(&mut self, delivery: Delivery, limits: QueueLimits) -> bool {
        if !self.can_accept(delivery.message.bytes(), limits) {
            return false;
        }
        self.bytes += delivery.message.bytes();
        self.deliveries.push_back(delivery);
        true
    }

    /// Removes and returns the first `count` messages.
    pub(crate) fn take_first(&mut self, count: usize) -> Vec<Delivery> {
        let left = self.deliveries.split_off(count.min(self.deliveries.len()));
        let taken = std::mem::replace(&mut self.deliveries, left);
        self.bytes -= taken.iter().map(|delivery| delivery.message.bytes()).sum::<usize>();
        taken.into()
    }

    /// Inserts messages at `at`, ignoring limits, and removes their later copies and the messages
    /// whose numbers are in `seen`.
    pub(crate) fn add_unique(&mut self, at: usize, messages: Vec<Delivery>, seen: Vec<u64>) {
        let behind = self.deliveries.split_off(at.min(self.deliveries.len()));
        let known: HashSet<u64> =
            messages.iter().filter_map(Delivery::copy_number).chain(seen).collect();
        self.deliveries.extend(messages);
        let is_new =
            |delivery: &Delivery| delivery.copy_number().is_none_or(|it| !known.contains(&it));
        self.deliveries.extend(behind.into_iter().filter(is_new));
        self.bytes = self.deliveries.iter().map(|delivery| delivery.message.bytes()).sum();
    }

    /// Records a drop. Returns whether it is the first since the queue was last empty.
    pub(crate) const fn record_drop(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dropping, true)
    }

    /// Whether even a small message would be rejected.
    pub(crate) fn is_full(&self, limits: QueueLimits) -> bool {
        self.deliveries.len() >= limits.messages_max || self.bytes >= limits.bytes_max
    }

    /// Removes and returns the matching messages, in order.
    pub(crate) fn take_matching(
        &mut self,
        is_match: impl FnMut(&Delivery) -> bool,
    ) -> Vec<Delivery> {
        let all = std::mem::take(&mut self.deliveries).into_iter();
        let (taken, left): (VecDeque<_>, VecDeque<_>) = all.partition(is_match);
        self.deliveries = left;
        self.bytes -= taken.iter().map(|delivery| delivery.message.bytes()).sum::<usize>();
        taken.into()
    }

    /// The oldest message.
    pub(crate) fn front(&self) -> Option<&Delivery> {
        self.deliveries.front()
    }

    /// Removes the oldest message.
    pub(crate) fn pop(&mut self) -> Option<Delivery> {
        let delivery = self.deliveries.pop_front()?;
        self.bytes -= delivery.message.bytes();
        self.is_dropping &= !self.deliveries.is_empty();
        self.will.take_if(|it| *it == WillOrder::Queued && self.deliveries.is_empty());
        if self.deliveries.is_empty() && self.deliveries.capacity() > IDLE_CAPACITY_MAX {
            self.deliveries = VecDeque::new();
        }
        Some(delivery)
    }
}
