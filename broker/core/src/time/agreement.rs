//! Decides a broker's cluster time and the date from the clocks of all brokers. Pure.
//!
//! A value changes only if a majority contradicts it, and only as far as that majority demands.

use super::downtime::PLAUSIBLE_GAP_MILLIS_MAX;
use super::{Calendar, TimeMark, Uptime, difference, shifted};
use crate::types::Millis;

/// Smaller differences are drift, which is corrected gradually. Larger ones are jumps.
pub(super) const DRIFT_MILLIS_MAX: u64 = 1_000;

/// How far a working system clock may be behind the fastest one, which cluster time can follow.
const LAG_MILLIS_MAX: u64 = 15_000;

/// The largest gradual correction per round. It must stay well within the margin of a read lease.
const SLEW_MILLIS_MAX: i64 = 20;

/// The uptime by which a machine should have synchronised its clock. It must stay below systemd's
/// default start timeout of 90 seconds.
pub const TIME_SYNC_MILLIS: u64 = 60_000;

/// The downtime for which a single system clock is always trusted.
pub(super) const UNCONFIRMED_GAP_MILLIS_MAX: u64 = 15 * 60_000;

/// Intervals between marks, which bound the time from below after a restart. A single broker writes
/// fewer, to spare flash storage.
const MARK_MILLIS: u64 = 60_000;
const MARK_MILLIS_ALONE: u64 = 10 * 60_000;

/// Bounds on the current value of a clock. Subtracting an offset may make them negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interval {
    low: i64,
    high: i64,
}

impl Interval {
    /// Bounds, at `now`, a clock that showed `value` between `sent` and `answered`. These three
    /// are readings of the local monotonic clock.
    #[must_use]
    pub fn measured(value: Millis, sent: Millis, answered: Millis, now: Millis) -> Self {
        // All readings are rounded down to milliseconds.
        Self {
            low: signed(value.plus(now.since(answered))) - 2,
            high: signed(value.plus(now.since(sent) + 2)),
        }
    }

    /// The values that no `quorum` of the clocks contradicts; `None` if there are too few clocks.
    fn agreed(clocks: &[Self], quorum: usize) -> Option<Self> {
        let (mut lows, mut highs): (Vec<_>, Vec<_>) =
            clocks.iter().map(|clock| (clock.low, clock.high)).unzip();
        lows.sort_unstable_by(|a, b| b.cmp(a));
        highs.sort_unstable();
        Some(Self { low: *lows.get(quorum - 1)?, high: *highs.get(quorum - 1)? })
    }

    /// The signed distance from a time to the interval.
    fn distance(self, from: Millis) -> i64 {
        signed(from).max(self.low).min(self.high).saturating_sub(signed(from))
    }

    fn nearest(self, to: Millis) -> Millis {
        shifted(to, self.distance(to))
    }
}

/// A peer's clocks.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    /// Its system clock.
    pub system: Interval,
    /// Its cluster time, if it is a member and knows the time.
    pub time: Option<Interval>,
}

/// The inputs of one decision.
#[derive(Debug, Clone, Copy)]
pub struct Round<'a> {
    /// This broker's cluster time, which is only a guess unless `is_known`.
    pub now: Millis,
    /// Whether an earlier round of this process has set the time.
    pub is_known: bool,
    /// This broker's system clock.
    pub system: Interval,
    /// This machine's uptime.
    pub uptime: Option<Uptime>,
    /// The peers that responded.
    pub peers: &'a [Reading],
    /// The number of voters that did not respond.
    pub unresponsive: usize,
    /// Whether this broker is the leader.
    pub is_leader: bool,
    /// Whether any stored data may expire. Only read while the time is unknown.
    pub has_deadlines: bool,
    /// The replicated time marks.
    pub calendar: &'a Calendar,
}

/// The result of one decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Adjustment {
    /// The corrected value of [`Round::now`].
    pub time: Millis,
    /// Whether the time jumps: at startup, or if the monotonic clock was paused.
    pub is_step: bool,
    /// A mark to commit.
    pub mark: Option<TimeMark>,
}

impl Round<'_> {
    /// Returns `None` if the time cannot be determined yet.
    #[must_use]
    pub fn decide(&self) -> Option<Adjustment> {
        let systems = self.peers.iter().map(|peer| peer.system).chain([self.system]);
        let systems: Vec<_> = systems.map(|system| self.as_time(system)).collect();
        let system = Interval::agreed(&systems, self.quorum());
        let times: Vec<_> = self.peers.iter().filter_map(|peer| peer.time).collect();
        if self.is_known {
            return Some(self.adjust_known_time(system, times));
        }
        let own = self.as_time(self.system).nearest(self.now);
        let guess = system.map_or(own, |system| system.nearest(own));
        let step = |time, mark| Some(Adjustment { time, is_step: true, mark });
        let calendar = self.calendar;
        if let Some(running) = Interval::agreed(&times, times.len() / 2 + 1) {
            return step(running.nearest(guess), None);
        }
        let system = system.filter(|_| self.is_leader && !self.awaits_time_sync())?;
        let measured = self.time_from_uptime(calendar);
        let time = measured.unwrap_or_else(|| self.time_after_gap(calendar, system));
        let is_unconfirmed = self.has_unconfirmed_gap(calendar);
        // The last entry must precede the end of the downtime, or its messages would not age.
        let earliest = calendar.latest.plus(is_unconfirmed.into());
        let time = if is_near(time, guess) { guess } else { time }.max(earliest);
        let follows_gap = measured.is_none();
        step(time, Some(TimeMark { follows_gap, is_unconfirmed, ..self.new_mark(time, system) }))
    }

    /// Whether a starting broker must let NTP correct its clock first. If it served, it would have
    /// to either deliver or discard the messages that appear to have expired.
    #[must_use]
    pub fn awaits_time_sync(&self) -> bool {
        let time = unsigned(self.as_time(self.system).low);
        !self.is_known
            && self.has_deadlines
            && self.uptime.is_some_and(|uptime| uptime.millis < TIME_SYNC_MILLIS)
            && self.has_unconfirmed_gap(self.calendar)
            && time.since(self.calendar.latest) > UNCONFIRMED_GAP_MILLIS_MAX
    }

    /// New and restored states have no mark, and may be of any age.
    fn has_unconfirmed_gap(&self, calendar: &Calendar) -> bool {
        self.is_single_broker()
            && calendar.mark.is_some()
            && self.time_from_uptime(calendar).is_none()
    }

    /// Keeps a known time in agreement with the peers and, apart from jumps, the system clocks.
    fn adjust_known_time(&self, system: Option<Interval>, mut times: Vec<Interval>) -> Adjustment {
        let now = self.now;
        // Brokers converge on the fastest, even if their system clocks have no majority.
        let near = times.iter().map(|time| time.nearest(now)).filter(|time| is_near(*time, now));
        let fastest = near.fold(now, Millis::max);
        let wanted = system.map_or(fastest, |system| system.nearest(fastest));
        times.push(Interval { low: signed(now), high: signed(now) });
        let agreed = Interval::agreed(&times, self.quorum());
        // The width of an interval is measurement error, and no reason for a step.
        let has_far_peer = times.iter().any(|time| !is_near(time.nearest(now), now));
        let required = agreed.map_or(now, |agreed| agreed.nearest(wanted));
        if has_far_peer && !is_near(required, now) {
            return Adjustment { time: required, is_step: true, mark: None };
        }
        let drift = difference(if is_near(wanted, now) { wanted } else { fastest }, now);
        let time = shifted(now, drift.clamp(-SLEW_MILLIS_MAX, SLEW_MILLIS_MAX));
        let system = system.filter(|_| self.is_leader && agreed.is_some());
        let mark =
            system.map(|system| self.new_mark(time, system)).filter(|mark| self.is_mark_due(mark));
        Adjustment { time, is_step: false, mark }
    }

    /// The time of a single broker whose machine has not rebooted since the last mark.
    fn time_from_uptime(&self, calendar: &Calendar) -> Option<Millis> {
        let mark = calendar.mark.filter(|_| self.is_single_broker())?;
        let (then, now) = (mark.uptime?, self.uptime?);
        let elapsed = now.millis.checked_sub(then.millis).filter(|_| now.boot == then.boot)?;
        Some(mark.at.plus(elapsed))
    }

    /// The earliest plausible time after all brokers were down: no deadline may pass early.
    fn time_after_gap(&self, calendar: &Calendar, system: Interval) -> Millis {
        let latest = calendar.latest;
        // A clock that is far behind the Raft log is certainly wrong.
        let is_behind = latest.since(unsigned(system.low)) > LAG_MILLIS_MAX;
        let time = unsigned(if is_behind { system.high } else { system.low });
        match self.has_unconfirmed_gap(calendar) && time.since(latest) > PLAUSIBLE_GAP_MILLIS_MAX {
            true => latest.plus(UNCONFIRMED_GAP_MILLIS_MAX),
            false => time,
        }
    }

    /// A mark whose offset absorbs any jump of the system clocks.
    fn new_mark(&self, at: Millis, system: Interval) -> TimeMark {
        let distance = system.distance(at);
        let jump = if distance.unsigned_abs() > DRIFT_MILLIS_MAX { distance } else { 0 };
        let offset = self.offset().saturating_add(jump);
        TimeMark { at, offset, uptime: self.uptime, ..TimeMark::default() }
    }

    fn is_mark_due(&self, mark: &TimeMark) -> bool {
        let every = if self.is_single_broker() { MARK_MILLIS_ALONE } else { MARK_MILLIS };
        let is_stale =
            |last: TimeMark| last.offset != mark.offset || mark.at.since(last.at) >= every;
        self.calendar.mark.is_none_or(is_stale)
    }

    /// The cluster time that a system clock implies.
    fn as_time(&self, system: Interval) -> Interval {
        let [low, high] = [system.low, system.high].map(|it| it.saturating_sub(self.offset()));
        Interval { low, high }
    }

    fn offset(&self) -> i64 {
        self.calendar.offset()
    }

    const fn quorum(&self) -> usize {
        let brokers = 1 + self.peers.len() + self.unresponsive;
        brokers / 2 + 1
    }

    const fn is_single_broker(&self) -> bool {
        self.quorum() == 1
    }
}

fn signed(time: Millis) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}

fn unsigned(millis: i64) -> Millis {
    Millis(u64::try_from(millis).unwrap_or(0))
}

const fn is_near(one: Millis, other: Millis) -> bool {
    one.0.abs_diff(other.0) <= DRIFT_MILLIS_MAX
}
