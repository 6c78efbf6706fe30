//! Sizes a shared subscription member's in-flight window by its throughput. Pure.
//!
//! A sent message cannot move to another member. So a member gets about a second of work, and the
//! rest of a backlog waits for whoever is free first.

use crate::types::Millis;

/// The smallest window, which is also Mosquitto's default.
pub(crate) const WINDOW_MIN: u16 = 20;
/// The period in which acknowledgements are counted.
const PERIOD_MILLIS: u64 = 500;
/// How often the window of a silent member grows, because it may acknowledge in batches.
const SILENCE_MILLIS: u64 = 10_000;
/// How often it doubles instead, while no other member is free.
const BATCH_MILLIS: u64 = 3_000;

/// A member's recent acknowledgements.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemberWindow {
    /// The window that the client and the configuration allow.
    pub(crate) max: u16,
    /// The counts of the latest two periods that had any, the newest first.
    acknowledged: [u16; 2],
    period_end: Millis,
    /// Since when its window has been full without an acknowledgement.
    silent_since: Millis,
}

impl MemberWindow {
    /// A new member's state and first window.
    pub(crate) fn new(max: u16) -> (Self, u16) {
        let (period_end, silent_since) = (Millis(0), Millis::NEVER);
        (Self { max, acknowledged: [0; 2], period_end, silent_since }, max.min(WINDOW_MIN))
    }

    /// Adds the acknowledgements since the previous call, and returns the next window.
    pub(crate) fn resize(&mut self, now: Millis, window: u16, acks: u16, is_full: bool) -> u16 {
        if acks == 0 {
            self.silent_since = if is_full { self.silent_since.min(now) } else { Millis::NEVER };
            let is_overdue = now.since(self.silent_since) >= SILENCE_MILLIS;
            if is_overdue {
                self.silent_since = now;
            }
            return window.saturating_add(WINDOW_MIN * u16::from(is_overdue)).min(self.max);
        }
        self.silent_since = Millis::NEVER;
        if now >= self.period_end {
            (self.acknowledged, self.period_end) =
                ([0, self.acknowledged[0]], now.plus(PERIOD_MILLIS));
        }
        self.acknowledged[0] = self.acknowledged[0].saturating_add(acks);
        self.busiest().saturating_mul(2).max(WINDOW_MIN).min(self.max)
    }

    /// Whether the member may be waiting for a batch that is larger than its window. One that
    /// acknowledges a few messages at a time is only slow.
    pub(crate) fn may_await_batch(&self, now: Millis, window: u16) -> bool {
        now.since(self.silent_since) >= BATCH_MILLIS
            && window < self.max
            && !(1..WINDOW_MIN).contains(&self.busiest())
    }

    /// Returns twice the window, and gives the member time to use it.
    pub(crate) fn double(&mut self, now: Millis, window: u16) -> u16 {
        self.silent_since = now;
        window.saturating_mul(2).min(self.max)
    }

    fn busiest(&self) -> u16 {
        self.acknowledged[0].max(self.acknowledged[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after each check, 50 ms apart, given the acknowledgements for a time and window.
    fn windows(checks: u64, acks: impl Fn(u64, u16) -> u16) -> Vec<u16> {
        let (mut member, mut window) = MemberWindow::new(1_024);
        let check = |number| {
            window = member.resize(Millis(number * 50), window, acks(number * 50, window), true);
            window
        };
        (1..=checks).map(check).collect()
    }

    #[test]
    fn a_slow_member_keeps_the_smallest_window() {
        assert_eq!(windows(100, |_, _| 1), [20; 100]);
    }

    #[test]
    fn a_fast_high_latency_member_reaches_the_full_window_in_four_round_trips() {
        assert_eq!(windows(100, |_, window| window)[3..], [1_024; 97]);
    }

    #[test]
    fn a_member_that_slows_down_loses_its_large_window_within_a_second() {
        let all = windows(40, |millis, window| if millis < 1_000 { window } else { 1 });
        assert_eq!((all[19], all[39]), (1_024, 20));
    }

    #[test]
    fn a_member_that_acknowledges_only_whole_batches_gets_them() {
        let all = windows(1_000, |_, window| if window >= 100 { 100 } else { 0 });
        assert!(all[900..].iter().all(|window| *window >= 100), "{all:?}");
    }
}
