//! The replicated part of cluster time: its offsets from dates and message IDs. Deterministic.

use serde::{Deserialize, Serialize};

use super::downtime::Downtimes;
use super::{difference, shifted};
use crate::types::Millis;

/// Maximum changes of an offset that are stored. The oldest is dropped, which may misdate older
/// messages and extend their retention.
const CHANGES_MAX: usize = 1_024;

/// Message IDs do not follow a date beyond this one, in 2191, so that they stay below 2^53.
const ID_DATE_MAX: Millis = Millis(7_000_000_000_000);

/// A machine's monotonic clock, which continues across process restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uptime {
    /// Identifies the machine and its current boot.
    pub boot: u64,
    /// Milliseconds since that boot.
    pub millis: u64,
}

/// The leader's record of the time, in the Raft log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeMark {
    /// The cluster time.
    pub at: Millis,
    /// The date minus the cluster time, in milliseconds.
    pub offset: i64,
    /// Whether the mark follows a downtime that no monotonic clock measured.
    pub follows_gap: bool,
    /// Whether only one system clock measured that downtime.
    pub is_unconfirmed: bool,
    /// The leader's uptime, if its system reports one.
    pub uptime: Option<Uptime>,
}

/// Maps cluster time to dates and message IDs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calendar {
    /// The time of the last applied entry; 0 before the first.
    pub(super) latest: Millis,
    pub(super) mark: Option<TimeMark>,
    /// The end of the last gap. Cluster time has measured true durations since then, so a new
    /// offset also corrects the dates back to that point.
    continuous_since: Millis,
    pub(super) dates: Offsets,
    /// These offsets only increase, and never change the past.
    pub(super) ids: Offsets,
    pub(super) downtimes: Downtimes,
}

impl Calendar {
    /// The current date minus the cluster time, in milliseconds.
    #[must_use]
    pub fn offset(&self) -> i64 {
        self.dates.last()
    }

    /// Makes the next start count the whole downtime, however long it is.
    pub(crate) const fn clear_mark(&mut self) {
        self.mark = None;
    }

    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    pub(super) const fn has_offsets(&self) -> bool {
        !self.dates.0.is_empty() || !self.ids.0.is_empty()
    }

    pub(super) fn apply(&mut self, mark: TimeMark) {
        let jump = mark.offset.saturating_sub(self.offset());
        self.downtimes.apply(mark, self.latest, jump);
        if mark.follows_gap {
            self.continuous_since = mark.at;
        }
        self.dates.set(self.continuous_since, mark.offset);
        if mark.offset > self.ids.last() && mark.offset < difference(ID_DATE_MAX, mark.at) {
            self.ids.set(mark.at, mark.offset);
        }
        (self.latest, self.mark) = (mark.at, Some(mark));
    }
}

/// Offsets in milliseconds, sorted by the time from which each applies. Before the first it is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offsets(Vec<(Millis, i64)>);

impl Offsets {
    fn last(&self) -> i64 {
        self.0.last().map_or(0, |(_, offset)| *offset)
    }

    fn set(&mut self, from: Millis, offset: i64) {
        self.0.retain(|(start, _)| *start < from);
        if offset != self.last() {
            self.0.push((from, offset));
        }
        self.0.drain(..self.0.len().saturating_sub(CHANGES_MAX));
    }

    /// Adds `millis` to all offsets from a time on.
    pub(super) fn shift(&mut self, from: Millis, millis: i64) {
        let at = self.0.partition_point(|(start, _)| *start < from);
        if self.0.get(at).is_none_or(|(start, _)| *start != from) {
            self.0.insert(at, (from, difference(self.apply(from), from)));
        }
        self.0[at..].iter_mut().for_each(|(_, offset)| *offset = offset.saturating_add(millis));
        self.0.dedup_by_key(|(_, offset)| *offset);
        if self.0.len() > CHANGES_MAX {
            self.0.remove(0);
            self.0[0].0 = Millis(0);
        }
    }

    /// The time whose value is `millis` before that of `now`.
    pub(super) fn before(&self, now: Millis, millis: u64) -> Millis {
        self.invert(Millis(self.apply(now).0.saturating_sub(millis)))
    }

    pub(super) fn apply(&self, time: Millis) -> Millis {
        let change = self.0.iter().rfind(|(start, _)| *start <= time);
        change.map_or(time, |(_, offset)| shifted(time, *offset))
    }

    /// A skipped value maps to the time of the jump, and a repeated one to its last occurrence.
    pub(super) fn invert(&self, value: Millis) -> Millis {
        let mut end = Millis::NEVER;
        for &(start, offset) in self.0.iter().rev() {
            if shifted(start, offset) <= value {
                return shifted(value, offset.saturating_neg()).min(end);
            }
            end = start;
        }
        value.min(end)
    }
}
