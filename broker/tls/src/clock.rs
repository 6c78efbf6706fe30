//! The injectable clock for certificates, tickets, revocation checks and enrolment.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

/// Wall-clock time, also used by rustls, and monotonic time for delays and limits.
pub trait TlsClock: TimeProvider {
    /// Monotonic time since an arbitrary origin.
    fn steady(&self) -> Duration;

    /// Completes when [`Self::steady`] reaches `moment`.
    fn until(&self, moment: Duration) -> BoxFuture<'_, ()>;

    /// Completes `wait` after this call, in monotonic time.
    fn after(&self, wait: Duration) -> BoxFuture<'_, ()> {
        self.until(self.steady() + wait)
    }

    /// The date in Unix seconds.
    fn unix(&self) -> i64 {
        self.current_time().map_or(0, broker_certificates::unix_seconds)
    }
}

/// The process's date and monotonic clock.
#[derive(Debug)]
pub(super) struct SystemClock {
    started: Instant,
}

impl SystemClock {
    pub(super) fn start() -> Self {
        Self { started: Instant::now() }
    }
}

impl TimeProvider for SystemClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(broker_process::wall_clock::now()))
    }
}

impl TlsClock for SystemClock {
    fn steady(&self) -> Duration {
        self.started.elapsed()
    }

    fn until(&self, moment: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep_until((self.started + moment).into()))
    }
}
