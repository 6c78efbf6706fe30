//! Prometheus-style latency histograms. Pure.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Bucket upper bounds, in microseconds.
pub const BOUNDS_MICROS: [u64; 14] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000,
];

/// A thread-safe histogram of durations since startup.
#[derive(Debug, Default)]
pub struct Latency {
    /// Non-cumulative bucket counts. The last is the overflow bucket.
    counts: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

/// A histogram snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LatencyCounts {
    /// Cumulative count per bucket.
    pub cumulative: [u64; BOUNDS_MICROS.len()],
    /// The total number of samples.
    pub count: u64,
    /// Their sum, in microseconds.
    pub sum_micros: u64,
}

impl Latency {
    /// Records one sample.
    pub fn record(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let at = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        if let Some(count) = self.counts.get(at) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns a snapshot.
    #[must_use]
    pub fn snapshot(&self) -> LatencyCounts {
        let mut read = LatencyCounts {
            sum_micros: self.sum_micros.load(Ordering::Relaxed),
            ..LatencyCounts::default()
        };
        let mut places = read.cumulative.iter_mut();
        for count in &self.counts {
            read.count += count.load(Ordering::Relaxed);
            if let Some(place) = places.next() {
                *place = read.count;
            }
        }
        read
    }
}

/// The durations of a thread's event-loop iterations.
#[derive(Debug, Default)]
pub struct LoopLatency {
    /// Wall-clock time.
    pub wall: Latency,
    /// Thread CPU time, which excludes scheduling and disk waits.
    pub cpu: Latency,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_buckets_are_cumulative_and_an_overflow_appears_only_in_the_total_count() {
        let latency = Latency::default();
        for micros in [0, 250, 251, 5_000_000, 5_000_001, 60_000_000] {
            latency.record(Duration::from_micros(micros));
        }
        let read = latency.snapshot();
        assert_eq!(read.cumulative[..3], [2, 3, 3]);
        assert_eq!(read.cumulative.last(), Some(&4));
        assert_eq!((read.count, read.sum_micros), (6, 70_000_502));
    }
}
