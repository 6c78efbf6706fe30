//! The controllers' injectable wall clock. IO.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use http::HeaderMap;
use http::header::DATE;
use jiff::{SignedDuration, Timestamp};

/// A smaller difference to the API server's clock may be the latency of a response.
const SKEW_SECONDS_MAX: i64 = 60;

/// The wall clock of all controllers, which tests can advance by years. Delays and timeouts use the
/// runtime's timer instead.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> Timestamp + Send + Sync>);

impl Clock {
    /// The system clock.
    #[must_use]
    pub fn system() -> Self {
        Self::new(Timestamp::now)
    }

    /// A clock backed by `now`.
    #[must_use]
    pub fn new(now: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Self(Arc::new(now))
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        (self.0)()
    }
}

/// How far the API server's clock is ahead of this node's, in seconds.
///
/// The operator follows the API server. With its node's wrong clock, it would replace good
/// certificates with ones that every broker and client rejects.
#[derive(Clone, Debug, Default)]
pub(super) struct ClockSkew(Arc<AtomicI64>);

impl ClockSkew {
    /// Reads the `Date` of a response that has arrived at `now`.
    pub(super) fn observe(&self, headers: &HeaderMap, now: Timestamp) {
        let date = headers.get(DATE).and_then(|it| it.to_str().ok());
        let Some(date) = date.and_then(|it| jiff::fmt::rfc2822::parse(it).ok()) else { return };
        let seconds = date.timestamp().duration_since(now).as_secs();
        let seconds = if seconds.abs() > SKEW_SECONDS_MAX { seconds } else { 0 };
        if (self.0.swap(seconds, Ordering::Relaxed) - seconds).abs() > SKEW_SECONDS_MAX
            && seconds != 0
        {
            tracing::warn!(seconds, "using the API server's clock, which differs from this node's");
        }
    }

    /// The system clock, corrected by the skew.
    pub(super) fn clock(self) -> Clock {
        Clock::new(move || {
            let (now, seconds) = (Timestamp::now(), self.0.load(Ordering::Relaxed));
            now.checked_add(SignedDuration::from_secs(seconds)).unwrap_or(now)
        })
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Clock").field(&self.now()).finish()
    }
}
