//! Incremental sending of a filter snapshot to one peer. Pure.
//!
//! Each part is read from the live set, so parts may be mutually inconsistent. All changes since
//! the first part are sent after the last. Each contains a filter's full value, so the peer
//! converges.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use super::message::InterestMessage;
use super::{MESSAGE_BYTES_SOFT_MAX, PARTS_IN_FLIGHT_MAX};
use crate::interest::{InterestChange, SharedMembers};

/// Memory limit for changes buffered during a snapshot. On overflow, the snapshot restarts.
const WAITING_BYTES_MAX: usize = 64 << 20;

type Cursor = Bound<Arc<str>>;

/// The filter set that a snapshot reads, in lexical order.
pub(super) trait Set {
    fn groups_from(&self, from: Cursor) -> impl Iterator<Item = (&Arc<str>, SharedMembers)>;

    /// Also yields each filter's QoS 0-only flag.
    fn filters_from(&self, from: Cursor) -> impl Iterator<Item = (&Arc<str>, bool)>;
}

/// A snapshot transfer in progress.
#[derive(Debug)]
pub(super) struct SnapshotSender {
    epoch: u64,
    /// The set's sequence number at the first part.
    seq: u64,
    /// The cursors for groups and filters; `None` once all are sent.
    groups: Option<Cursor>,
    filters: Option<Cursor>,
    sent: u64,
    acked_parts: u64,
    /// Changes since the first part, with their numbers.
    waiting: VecDeque<(u64, Vec<InterestChange>)>,
    waiting_bytes: usize,
}

impl SnapshotSender {
    pub(super) fn new(epoch: u64, seq: u64) -> Self {
        Self {
            epoch,
            seq,
            groups: Some(Bound::Unbounded),
            filters: Some(Bound::Unbounded),
            sent: 0,
            acked_parts: 0,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
        }
    }

    /// Buffers changes until the last part is sent. Returns false on overflow.
    pub(super) fn buffer_changes(&mut self, seq: u64, changes: Vec<InterestChange>) -> bool {
        self.waiting_bytes += memory_bytes(&changes);
        self.waiting.push_back((seq, changes));
        self.waiting_bytes <= WAITING_BYTES_MAX
    }

    pub(super) fn on_parts_acked(&mut self, parts: u64) {
        self.acked_parts = self.acked_parts.max(parts);
    }

    /// Whether the peer is ready for more.
    pub(super) fn can_send_more(&self) -> bool {
        self.filters.is_none() || self.sent.saturating_sub(self.acked_parts) < PARTS_IN_FLIGHT_MAX
    }

    pub(super) fn is_done(&self) -> bool {
        self.filters.is_none() && self.waiting.is_empty()
    }

    /// Whether the peer forwards everything until it is told that it has caught up.
    pub(super) const fn peer_awaits_end(&self) -> bool {
        self.sent > 1
    }

    /// The next part, or after the last one the next changes: about `slice` filters.
    pub(super) fn next_batch(&mut self, set: &impl Set, slice: usize) -> Vec<InterestMessage> {
        let mut budget = Budget { filters: slice, bytes: MESSAGE_BYTES_SOFT_MAX };
        if self.filters.is_some() {
            return vec![self.next_part(set, &mut budget)];
        }
        let mut messages = Vec::new();
        while !budget.is_spent()
            && let Some((seq, changes)) = self.waiting.pop_front()
        {
            let bytes = memory_bytes(&changes);
            self.waiting_bytes -= bytes;
            budget.spend(changes.len().max(1), bytes);
            messages.push(InterestMessage::Delta { epoch: self.epoch, seq, changes });
        }
        messages
    }

    /// Groups are sent first, because the peer's forward-everything fallback excludes them.
    fn next_part(&mut self, set: &impl Set, budget: &mut Budget) -> InterestMessage {
        let (mut filters, mut filters_qos0, mut groups) = (Vec::new(), Vec::new(), Vec::new());
        if let Some(from) = self.groups.take() {
            self.groups = budget.take(set.groups_from(from), |filter, members| {
                groups.push((filter, members));
            });
        }
        if self.groups.is_none()
            && let Some(from) = self.filters.take()
        {
            self.filters = budget.take(set.filters_from(from), |filter, is_qos0| match is_qos0 {
                true => filters_qos0.push(filter),
                false => filters.push(filter),
            });
        }
        self.sent += 1;
        let (epoch, seq) = (self.epoch, self.seq);
        let (first, last) = (self.sent == 1, self.filters.is_none());
        InterestMessage::Snapshot { epoch, seq, first, last, filters, filters_qos0, groups }
    }
}

/// The remaining budget of one batch.
struct Budget {
    filters: usize,
    bytes: usize,
}

impl Budget {
    const fn is_spent(&self) -> bool {
        self.filters == 0 || self.bytes == 0
    }

    const fn spend(&mut self, filters: usize, bytes: usize) {
        self.filters = self.filters.saturating_sub(filters);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Takes entries until the budget is spent, and returns the next cursor.
    fn take<'a, V>(
        &mut self,
        entries: impl Iterator<Item = (&'a Arc<str>, V)>,
        mut put: impl FnMut(Arc<str>, V),
    ) -> Option<Cursor> {
        for (filter, value) in entries {
            if self.is_spent() {
                return Some(Bound::Included(Arc::clone(filter)));
            }
            self.spend(1, filter.len());
            put(Arc::clone(filter), value);
        }
        None
    }
}

fn memory_bytes(changes: &[InterestChange]) -> usize {
    let texts: usize = changes.iter().map(|change| change.filter().len()).sum();
    size_of::<(u64, Vec<InterestChange>)>() + size_of_val(changes) + texts
}
