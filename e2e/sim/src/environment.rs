//! The simulated replacements for Tokio, TLS links, files and the system clock.

use std::io;
use std::time::Duration;

use broker_cluster::{Environment, WallClock};
use broker_core::types::Millis;
use openraft::{AsyncRuntime, Instant};
use openraft_rt_sim::{SimInstant, SimRuntime};

use crate::disk::{SimLog, SimSnapshots};
use crate::network::SimLinks;
use crate::random::Random;

/// Unix milliseconds at which every simulation begins.
const EPOCH_MILLIS: u64 = 1_800_000_000_000;

/// The duration of blocking work, such as encoding, writing or reading a snapshot.
const WORK: Duration = Duration::from_millis(7);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Simulated;

impl Environment for Simulated {
    type Runtime = SimRuntime;
    type Links = SimLinks;
    type Log = SimLog;
    type Snapshots = SimSnapshots;
    type Messages = crate::segments::SimMessages;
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

/// A node's clock, with a fixed offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimClock {
    /// Milliseconds ahead of the slowest possible clock.
    pub(crate) ahead: u64,
}

impl WallClock for SimClock {
    fn now(&self) -> Millis {
        Millis(EPOCH_MILLIS + self.ahead + elapsed().as_millis() as u64)
    }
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
