//! A no-op replacement for the crate that openraft uses for batch size and latency histograms.
//!
//! Dunlin does not read them, and they can't be disabled. The original allocates 26 MB of tables on
//! first use, which would be 90 % of an idle broker's memory, and adds work for each log entry.
//! This crate implements the API that openraft uses and records nothing. To read openraft's
//! `runtime_stats`, remove the patch from the workspace's Cargo.toml.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that keeps nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// An empty one, which it stays.
    #[must_use]
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Forgets a value.
    #[inline]
    pub const fn record(&mut self, _value: u64) {}

    /// Forgets a value that came several times.
    #[inline]
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Zeros.
    #[must_use]
    pub const fn percentile_stats(&self) -> PercentileStats {
        let (p0_1, p1, p5, p10, p50, p90, p99, p99_9) = (0, 0, 0, 0, 0, 0, 0, 0);
        PercentileStats { samples: 0, p0_1, p1, p5, p10, p50, p90, p99, p99_9 }
    }
}

/// What a histogram would say of its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// How many there are.
    pub samples: u64,
    /// One of a thousand is no greater.
    pub p0_1: u64,
    /// One of a hundred is no greater.
    pub p1: u64,
    /// Five of a hundred are no greater.
    pub p5: u64,
    /// A tenth is no greater.
    pub p10: u64,
    /// The median.
    pub p50: u64,
    /// Nine tenths are no greater.
    pub p90: u64,
    /// 99 of a hundred are no greater.
    pub p99: u64,
    /// 999 of a thousand are no greater.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[not recorded]")
    }
}

/// A chart of nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty one.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// Leaves a histogram out.
    #[must_use]
    pub fn add(self, _name: impl ToString, _histogram: Histogram) -> Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[not recorded]")
    }
}
