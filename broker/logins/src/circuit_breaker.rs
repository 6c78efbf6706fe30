//! Circuit breaker: a failing identity provider receives one probe at a time, with backoff.

/// Consecutive failures that open the breaker.
pub(crate) const FAILURES_MAX: u32 = 5;

/// The pause between a failure and the next probe.
pub(crate) const PAUSE_MILLIS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Breaker {
    failures: u32,
    probe_at: u64,
}

impl Breaker {
    pub(crate) const fn is_open(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    pub(crate) const fn allows_request(&self, now: u64) -> bool {
        !self.is_open() || now >= self.probe_at
    }

    /// Records a sent request. A probe blocks further requests until it completes.
    pub(crate) const fn record_request(&mut self) {
        self.probe_at = u64::MAX;
    }

    pub(crate) const fn record_response(&mut self, now: u64, has_failed: bool) {
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        self.probe_at = now + PAUSE_MILLIS;
    }
}
