//! Cluster time, on which all deadlines are measured, and its relation to dates. Pure. See ADR 27.
//!
//! Cluster time advances with the brokers' monotonic clocks, so setting a system clock moves no
//! deadline. The *date* is cluster time plus a replicated offset, which follows the majority of the
//! system clocks. The two are equal until that majority jumps.

mod agreement;
#[cfg(test)]
mod agreement_test;
mod downtime;
mod replicated_offsets;

use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use broker_config::stream_address::{AddressError, Start};

pub use agreement::{Adjustment, Interval, Reading, Round, TIME_SYNC_MILLIS};
pub use replicated_offsets::{Calendar, TimeMark, Uptime};

use crate::state::feeds::NUMBERS_PER_MILLI;
use crate::types::Millis;

/// One broker's view of cluster time. The cluster thread writes it, and any thread may read it.
#[derive(Debug, Default)]
pub struct ClusterTime {
    /// Cluster time minus this process's monotonic clock.
    correction: AtomicI64,
    /// Cluster time pauses at this value after a small negative correction.
    floor: AtomicU64,
    calendar: RwLock<Calendar>,
    /// False while dates and message IDs equal cluster time, so that readers need no lock.
    has_offsets: AtomicBool,
    /// Copies of the calendar's most used values.
    offset: AtomicI64,
    latest: AtomicU64,
}

impl ClusterTime {
    /// The cluster time at a reading of the process's monotonic clock.
    #[inline]
    #[must_use]
    pub fn at(&self, monotonic: Millis) -> Millis {
        shifted(monotonic, self.correction.load(Acquire)).max(Millis(self.floor.load(Acquire)))
    }

    /// The inverse of [`Self::at`].
    #[must_use]
    pub fn monotonic_at(&self, time: Millis) -> Millis {
        shifted(time, self.correction.load(Acquire).saturating_neg())
    }

    /// Applies a decision that was made at this reading of the monotonic clock.
    pub fn adjust(&self, monotonic: Millis, adjustment: &Adjustment) {
        self.floor.store(if adjustment.is_step { 0 } else { self.at(monotonic).0 }, Release);
        self.correction.store(difference(adjustment.time, monotonic), Release);
    }

    /// The date of the current or a future time.
    #[inline]
    #[must_use]
    pub fn date(&self, now: Millis) -> Millis {
        shifted(now, self.offset.load(Acquire))
    }

    /// The date of any time.
    #[must_use]
    pub fn date_of(&self, time: Millis) -> Millis {
        self.offsets().map_or(time, |calendar| calendar.dates.apply(time))
    }

    /// The inverse of [`Self::date_of`].
    #[must_use]
    pub fn time_of(&self, date: Millis) -> Millis {
        self.offsets().map_or(date, |calendar| calendar.dates.invert(date))
    }

    /// The millisecond part of message IDs at `time`: the date, except that it never jumps back.
    #[must_use]
    pub fn id_millis(&self, time: Millis) -> Millis {
        self.offsets().map_or(time, |calendar| calendar.ids.apply(time))
    }

    /// The lowest ID of a message that arrives at or after `time`.
    #[must_use]
    pub fn first_id(&self, time: Millis) -> u64 {
        self.id_millis(time).0.saturating_mul(NUMBERS_PER_MILLI)
    }

    /// When the message with this ID arrived.
    #[must_use]
    pub fn time_of_id(&self, id: u64) -> Millis {
        let millis = Millis(id / NUMBERS_PER_MILLI);
        self.offsets().map_or(millis, |calendar| calendar.ids.invert(millis))
    }

    /// The date on which the message with this ID arrived.
    #[must_use]
    pub fn date_of_id(&self, id: u64) -> Millis {
        self.date_of(self.time_of_id(id))
    }

    /// The lowest ID of a message that is younger than the retention period `age`, in milliseconds.
    pub(crate) fn first_id_within(&self, age: u64, now: Millis) -> u64 {
        let time = self.read().downtimes.retention.before(now.plus(1), age);
        self.first_id(time)
    }

    /// When the message with this ID reaches the retention period `age`, in milliseconds.
    pub(crate) fn retention_end(&self, id: u64, age: u64) -> Millis {
        let arrival = self.time_of_id(id);
        let retention = &self.read().downtimes.retention;
        retention.invert(retention.apply(arrival).plus(age))
    }

    /// Whether the date has been steady for long enough to delete data that expires on a date.
    #[must_use]
    pub fn is_date_confirmed(&self, now: Millis) -> bool {
        self.read().downtimes.is_date_confirmed(now)
    }

    /// The lowest message ID for a reader that starts at `now`; `None` for [`Start::New`].
    #[must_use]
    pub fn start_id(&self, start: Start, now: Millis) -> Option<u64> {
        match start {
            Start::Ago(millis) => {
                // A reader deletes nothing, so unconfirmed downtime counts too.
                let mut downtimes = self.read().downtimes.clone();
                downtimes.confirm(Millis::NEVER);
                Some(self.first_id(downtimes.retention.before(now, millis)))
            }
            Start::At(micros) => {
                let time = self.time_of(Millis(micros / NUMBERS_PER_MILLI));
                Some(self.first_id(time).saturating_add(micros % NUMBERS_PER_MILLI))
            }
            Start::First | Start::New | Start::From(_) => start.min_id(now.0),
        }
    }

    /// Validates a start position against `now`.
    ///
    /// # Errors
    /// As [`Start::validate_at`].
    pub fn check_start(&self, start: Start, now: Millis) -> Result<Start, AddressError> {
        let now = if matches!(start, Start::At(_)) { self.date(now) } else { self.id_millis(now) };
        start.validate_at(now.0)
    }

    /// The calendar as of the last applied entry.
    #[must_use]
    pub fn calendar(&self) -> Calendar {
        let mut calendar = self.read().clone();
        calendar.latest = Millis(self.latest.load(Acquire));
        calendar
    }

    /// Replaces the calendar, as when installing a snapshot.
    pub(crate) fn install(&self, calendar: Calendar) {
        let mut current = self.calendar.write().unwrap_or_else(PoisonError::into_inner);
        self.has_offsets.store(calendar.has_offsets(), Release);
        self.offset.store(calendar.offset(), Release);
        self.record_applied(calendar.latest);
        *current = calendar;
    }

    /// Applies a mark from the Raft log.
    pub(crate) fn apply_mark(&self, mark: TimeMark) {
        let mut calendar = self.calendar();
        calendar.apply(mark);
        self.install(calendar);
    }

    /// Records the time of an applied log entry.
    pub(crate) fn record_applied(&self, time: Millis) {
        self.latest.store(time.0, Release);
    }

    fn offsets(&self) -> Option<RwLockReadGuard<'_, Calendar>> {
        self.has_offsets.load(Acquire).then(|| self.read())
    }

    fn read(&self) -> RwLockReadGuard<'_, Calendar> {
        self.calendar.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `time` minus `other`, in milliseconds.
#[must_use]
pub const fn difference(time: Millis, other: Millis) -> i64 {
    time.0.wrapping_sub(other.0).cast_signed()
}

#[inline]
pub(crate) fn shifted(time: Millis, millis: i64) -> Millis {
    if time == Millis::NEVER { time } else { Millis(time.0.saturating_add_signed(millis)) }
}
