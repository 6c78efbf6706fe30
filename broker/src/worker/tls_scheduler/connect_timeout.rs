//! A client's connect timeout, which is paused while its handshake is queued.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

/// Minimum interval between checks of a paused timeout.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// The elapsed part of a client's connect timeout.
#[derive(Debug)]
pub(in crate::worker) struct ConnectTimer {
    accepted: Instant,
    /// Time spent queued, excluding the current wait.
    waited: Cell<Duration>,
    waits_since: Cell<Option<Instant>>,
}

impl ConnectTimer {
    pub(in crate::worker) fn new(accepted: std::time::Instant) -> Self {
        Self { accepted: accepted.into(), waited: Cell::default(), waits_since: Cell::default() }
    }

    /// Total time spent queued.
    pub(in crate::worker) fn time_queued(&self) -> Duration {
        self.waited.get()
    }

    pub(super) fn pause(&self) {
        self.waits_since.set(Some(Instant::now()));
    }

    pub(super) fn resume(&self) {
        if let Some(since) = self.waits_since.take() {
            self.waited.set(self.waited.get() + since.elapsed());
        }
    }

    fn time_used(&self) -> Duration {
        let until = self.waits_since.get().unwrap_or_else(Instant::now);
        until.saturating_duration_since(self.accepted).saturating_sub(self.waited.get())
    }

    /// Runs `work`; `None` if the client exceeds `limit` first.
    pub(in crate::worker) async fn with_timeout<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let least = self.waits_since.get().map_or(Duration::ZERO, |_| LOOK_PAUSE);
            let left = limit.saturating_sub(self.time_used()).max(least);
            match tokio::time::timeout(left, work.as_mut()).await {
                Ok(done) => return Some(done),
                Err(_) if self.time_used() >= limit => return None,
                Err(_) => {}
            }
        }
    }
}
