//! The connect timeout of one client. It stands still while the client waits for its turn.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

/// Shortest time between two looks at a clock that stands still.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// How much of its time a client has used.
#[derive(Debug)]
pub(in crate::worker) struct ClientTime {
    accepted: Instant,
    /// For its turns, but for a wait that goes on.
    waited: Cell<Duration>,
    waits_since: Cell<Option<Instant>>,
}

impl ClientTime {
    pub(in crate::worker) fn new(accepted: std::time::Instant) -> Self {
        Self { accepted: accepted.into(), waited: Cell::default(), waits_since: Cell::default() }
    }

    /// How long it has waited for its turns.
    pub(in crate::worker) fn waited(&self) -> Duration {
        self.waited.get()
    }

    pub(super) fn stop(&self) {
        self.waits_since.set(Some(Instant::now()));
    }

    pub(super) fn go_on(&self) {
        if let Some(since) = self.waits_since.take() {
            self.waited.set(self.waited.get() + since.elapsed());
        }
    }

    fn used(&self) -> Duration {
        let until = self.waits_since.get().unwrap_or_else(Instant::now);
        until.saturating_duration_since(self.accepted).saturating_sub(self.waited.get())
    }

    /// Runs `work`; `None`: the client has used `limit` before it was done.
    pub(in crate::worker) async fn within<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let least = self.waits_since.get().map_or(Duration::ZERO, |_| LOOK_PAUSE);
            let left = limit.saturating_sub(self.used()).max(least);
            match tokio::time::timeout(left, work.as_mut()).await {
                Ok(done) => return Some(done),
                Err(_) if self.used() >= limit => return None,
                Err(_) => {}
            }
        }
    }
}
