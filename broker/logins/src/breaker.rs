//! The circuit breaker: a source that keeps failing gets one question at a time, with pauses.

/// Failures in a row that open the breaker.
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

    pub(crate) const fn allows(&self, now: u64) -> bool {
        !self.is_open() || now >= self.probe_at
    }

    /// A question has left. If it is a probe, no other follows before its answer.
    pub(crate) const fn asked(&mut self) {
        self.probe_at = u64::MAX;
    }

    pub(crate) const fn answered(&mut self, now: u64, has_failed: bool) {
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        self.probe_at = now + PAUSE_MILLIS;
    }
}
