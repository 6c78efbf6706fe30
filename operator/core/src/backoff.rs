//! The delay after failures in a row. Pure.

use std::time::Duration;

/// `first`, doubled for each of the `earlier` failures, and at most `longest`.
#[must_use]
pub fn delay(first: Duration, longest: Duration, earlier: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(earlier)).min(longest)
}

/// Varies a delay by up to `share` in each direction. Both `share` and `random` are from 0 to 1.
#[must_use]
pub fn jittered(delay: Duration, share: f64, random: f64) -> Duration {
    delay.mul_f64(1.0 + share * (2.0 * random - 1.0))
}
