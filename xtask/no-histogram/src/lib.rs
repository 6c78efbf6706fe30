//! A no-op replacement for the crate that openraft uses for batch size and latency histograms.
//!
//! Dunlin does not read them, and they can't be disabled. The original allocates 26 MB of tables on
//! first use, which would be 90 % of an idle broker's memory, and adds work for each log entry.
//! This crate implements the API that openraft uses and records nothing. To read openraft's
//! `runtime_stats`, remove the patch from the workspace's Cargo.toml.

use std::fmt;
use std::marker::PhantomData;

/// A no-op histogram.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram, which always stays empty.
    #[must_use]
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a value.
    #[inline]
    pub const fn record(&mut self, _value: u64) {}

    /// Discards a repeated value.
    #[inline]
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns zeros.
    #[must_use]
    pub const fn percentile_stats(&self) -> PercentileStats {
        let (p0_1, p1, p5, p10, p50, p90, p99, p99_9) = (0, 0, 0, 0, 0, 0, 0, 0);
        PercentileStats { samples: 0, p0_1, p1, p5, p10, p50, p90, p99, p99_9 }
    }
}

/// A histogram's percentiles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of samples.
    pub samples: u64,
    /// The 0.1th percentile.
    pub p0_1: u64,
    /// The 1st percentile.
    pub p1: u64,
    /// The 5th percentile.
    pub p5: u64,
    /// The 10th percentile.
    pub p10: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[not recorded]")
    }
}

/// A no-op chart.
#[derive(Debug, Clone, Copy, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates an empty chart.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// Discards a histogram.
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
