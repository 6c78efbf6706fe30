//! The simulated replacements for Tokio, TLS links and the system clock.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use broker_cluster::{Environment, WallClock};
use broker_core::types::Millis;
use openraft::{AsyncRuntime, Instant};

use crate::network::SimLinks;
use crate::random::Random;
use crate::runtime::{SimInstant, SimRuntime};

/// Unix milliseconds at which every simulation begins.
const EPOCH_MILLIS: u64 = 1_800_000_000_000;

/// The duration of blocking work, such as encoding, writing or reading a snapshot.
const WORK: Duration = Duration::from_millis(7);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Simulated;

impl Environment for Simulated {
    type Runtime = SimRuntime;
    type Links = SimLinks;
    type Clock = SimClock;

    /// Derives the bytes from virtual time: they must be reproducible, not unpredictable.
    fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
        let mut random = Random::new(elapsed().as_nanos() as u64, "environment");
        bytes.fill_with(|| random.number() as u8);
        Ok(())
    }

    async fn blocking<T: Send + 'static>(
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        sleep(WORK).await;
        work()
    }
}

/// A host's system clock, and the monotonic clock that its process has derived from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimClock {
    /// Ordinary skew: milliseconds ahead of the slowest possible right clock.
    pub(crate) ahead: u64,
    /// How wrong the system clock is, in milliseconds. Leaked, because a clock must be `Copy`.
    error: &'static AtomicI64,
    error_at_start: i64,
}

impl SimClock {
    pub(crate) fn new(ahead: u64) -> Self {
        Self { ahead, error: Box::leak(Box::default()), error_at_start: 0 }
    }

    /// Makes the system clock jump, and returns its previous error.
    pub(crate) fn set_error(&self, millis: i64) -> i64 {
        self.error.swap(millis, Ordering::Relaxed)
    }

    /// The clock of a process that starts now.
    pub(crate) fn restarted(self) -> Self {
        Self { error_at_start: self.error.load(Ordering::Relaxed), ..self }
    }
}

impl WallClock for SimClock {
    fn now(&self) -> Millis {
        let right = EPOCH_MILLIS + self.ahead + elapsed().as_millis() as u64;
        Millis(right.saturating_add_signed(self.error_at_start))
    }

    fn system(&self) -> Millis {
        self.restarted().now()
    }
}

/// The true date after this much virtual time, in RFC 3339 format. It starts at [`EPOCH_MILLIS`].
pub(crate) fn date_at(elapsed: Duration) -> String {
    let seconds = elapsed.as_secs();
    format!("2027-01-15T{:02}:{:02}:{:02}Z", 8 + seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// Virtual time since the simulation began.
pub(crate) fn elapsed() -> Duration {
    SimInstant::try_now().map_or(Duration::ZERO, SimInstant::elapsed_since_start)
}

pub(crate) fn now() -> SimInstant {
    SimInstant::now()
}

pub(crate) async fn sleep(duration: Duration) {
    SimRuntime::sleep(duration).await;
}

/// Spawns a detached task.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    drop(SimRuntime::spawn(task));
}

pub(crate) async fn sleep_until(at: SimInstant) {
    SimRuntime::sleep_until(at).await;
}
