//! Refresh and retry intervals for CRLs and OCSP responses. Pure.

use std::time::Duration;

/// Minimum refresh interval while the cached data is current, in seconds.
const WAIT_MIN: u32 = 10;
/// Refresh interval while the server returns only expired data.
const WAIT_STALE: u32 = 60;
const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Seconds until the next fetch: half the time until `end`, and at most `refresh`.
pub(crate) fn delay_after_success(end: Option<i64>, refresh: u32, now: i64) -> u32 {
    let wait = match end.map(|end| end.saturating_sub(now)) {
        None => refresh,
        Some(..0) => WAIT_STALE,
        Some(left) => u32::try_from(left / 2).unwrap_or(u32::MAX).max(WAIT_MIN),
    };
    wait.min(refresh)
}

/// Backoff in seconds after consecutive failures: 1, 2, 4 and so on.
pub(crate) fn delay_after_failure(failures: u32) -> u32 {
    let earlier = failures.saturating_sub(1);
    broker_backoff::delay(Duration::from_secs(1), BACKOFF_MAX, earlier).as_secs() as u32
}
