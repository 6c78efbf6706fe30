//! The timer heap for connections and sessions. Pure.
//!
//! Timers are coarse and lazy: each owner stores the time of its one valid entry, and a postponed
//! deadline is detected when that entry fires. Messages never touch the heap.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};

/// The owner of a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TimerKey {
    /// Connect timeout or Keep Alive.
    Connection(ConnectionId),
    /// Will delay or session expiry. The serial number detects slot reuse.
    Session(SessionSlot, u32),
}

/// Timer entries ordered by deadline, including stale ones.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// The end of the pause between timer batches, during which sockets are serviced.
    pub(super) paused_until: Millis,
    heap: BinaryHeap<Reverse<(Millis, TimerKey)>>,
    compact_at: usize,
}

/// A heap smaller than this is not searched for outdated entries.
const COMPACT_MIN: usize = 4096;

impl Timers {
    /// Adds an entry unless the owner's current one, whose time is in `armed`, fires no later.
    pub(super) fn arm(&mut self, key: TimerKey, at: Millis, armed: &mut Millis) {
        if at < *armed {
            *armed = at;
            self.heap.push(Reverse((at, key)));
        }
    }

    /// The time of the earliest entry.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.heap.peek().map(|Reverse((at, _))| *at)
    }

    /// Takes the earliest entry that is due.
    pub(super) fn pop_due(&mut self, now: Millis) -> Option<(Millis, TimerKey)> {
        let Reverse((at, _)) = self.heap.peek()?;
        if *at > now {
            return None;
        }
        self.heap.pop().map(|Reverse(entry)| entry)
    }

    /// Whether outdated entries may be most of the heap.
    pub(super) fn wants_compaction(&self) -> bool {
        self.heap.len() > self.compact_at.max(COMPACT_MIN)
    }

    /// Drops entries that `is_valid` denies.
    pub(super) fn compact(&mut self, mut is_valid: impl FnMut(Millis, TimerKey) -> bool) {
        self.heap.retain(|Reverse((at, key))| is_valid(*at, *key));
        self.compact_at = self.heap.len() * 2;
    }
}
