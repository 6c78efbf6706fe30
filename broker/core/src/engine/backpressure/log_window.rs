//! Adapts an engine's limit of uncommitted bytes to the latency of the Raft log. Pure.
//!
//! With a slow `fsync` or network, more bytes per commit raise the throughput and hardly the
//! latency. The limit grows only while that holds, as in delay-based congestion control.

use crate::types::Millis;

/// The largest limit, as a multiple of the smallest.
const GROWTH_MAX: u64 = 8;
/// A faster log is limited by the CPU, so a larger window would only lengthen the queue.
const LATENCY_MILLIS_MIN: u64 = 10;
const LATENCY_MILLIS_MAX: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct LogWindow {
    bytes_min: u64,
    bytes: u64,
    /// The latest latency with the smallest limit.
    base_millis: u64,
    /// The position whose commit is being timed, and since when.
    probe: Option<(u64, Millis)>,
    /// Whether the limit was reached since then.
    was_reached: bool,
}

impl LogWindow {
    pub(super) fn new(bytes_min: u64) -> Self {
        Self { bytes_min, bytes: bytes_min, ..Self::default() }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Times the commit of `position`, unless an earlier one is being timed.
    pub(super) fn start_latency_probe(&mut self, now: Millis, position: u64) {
        self.probe.get_or_insert((position, now));
    }

    /// Notes a commit, and whether the limit was reached before it.
    pub(super) fn record_commit(&mut self, now: Millis, position: u64, is_reached: bool) {
        self.was_reached |= is_reached;
        let Some((_, since)) = self.probe.take_if(|(probed, _)| *probed <= position) else {
            return;
        };
        let millis = now.since(since);
        if self.bytes == self.bytes_min {
            self.base_millis = millis;
        }
        let may_grow = std::mem::take(&mut self.was_reached)
            && self.base_millis >= LATENCY_MILLIS_MIN
            && millis <= LATENCY_MILLIS_MAX.min(self.base_millis * 2);
        self.bytes = match may_grow {
            true => self.bytes.saturating_add(self.bytes / 2),
            false => self.bytes - self.bytes / 4,
        };
        self.bytes = self.bytes.clamp(self.bytes_min, self.bytes_min.saturating_mul(GROWTH_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit after 30 commits, each of which takes `latency(limit)` milliseconds.
    fn settle(window: &mut LogWindow, is_reached: bool, latency: impl Fn(u64) -> u64) -> u64 {
        for _ in 0..30 {
            window.start_latency_probe(Millis(0), 1);
            window.record_commit(Millis(latency(window.bytes())), 1, is_reached);
        }
        window.bytes()
    }

    #[test]
    fn the_limit_grows_only_while_latency_is_moderate_and_independent_of_it() {
        let settled = |latency: fn(u64) -> u64| settle(&mut LogWindow::new(1_000), true, latency);
        assert_eq!(settled(|_| 40), 8_000);
        assert_eq!([settled(|_| 3), settled(|_| 200)], [1_000; 2]);
        assert!(settled(|bytes| bytes / 50) <= 3_100, "limited by bandwidth");
    }

    #[test]
    fn the_limit_falls_when_the_log_slows_down_or_the_load_ends() {
        for (is_reached, millis) in [(true, 500), (false, 40)] {
            let mut window = LogWindow::new(1_000);
            settle(&mut window, true, |_| 40);
            assert_eq!(settle(&mut window, is_reached, |_| millis), 1_000);
        }
    }
}
