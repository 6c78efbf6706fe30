//! A monotonic process clock in Unix milliseconds.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use broker_core::time::Uptime;
use broker_core::types::Millis;
use rustix::time::{ClockId, clock_gettime};

/// Half of the random UUID that Linux generates at each boot.
static BOOT: LazyLock<Option<u64>> = LazyLock::new(|| {
    let uuid = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.replace('-', "");
    u64::from_str_radix(uuid.get(..16)?, 16).ok()
});

/// Unix time at startup plus monotonic time, so that system clock steps do not affect timers.
/// Its values are local to the process.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    started: Instant,
    started_unix: u64,
}

impl Clock {
    /// Reads the system's clock once.
    #[must_use]
    pub fn start() -> Self {
        let since_epoch = broker_process::wall_clock::system_time();
        Self {
            started: Instant::now(),
            started_unix: u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// The time now.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.at(Instant::now())
    }

    /// The time now, and the nanoseconds within its millisecond.
    #[must_use]
    pub fn precise_now(&self) -> (Millis, u64) {
        let now = Instant::now();
        (self.at(now), u64::from((now - self.started).subsec_nanos() % 1_000_000))
    }

    /// The value of [`Clock::now`] at `instant`, clamped to the start time.
    #[must_use]
    pub fn at(&self, instant: Instant) -> Millis {
        let elapsed = instant.saturating_duration_since(self.started).as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        Millis(self.started_unix.saturating_add(elapsed))
    }

    /// The monotonic instant at which [`Clock::now`] reaches `at`; now when it has passed.
    #[must_use]
    pub fn instant_of(&self, at: Millis) -> Instant {
        let from_start = at.0.saturating_sub(self.started_unix);
        // A year is as good as never, and cannot overflow an `Instant`.
        let bounded = from_start.min(self.elapsed_millis() + 365 * 24 * 3_600_000);
        self.started + Duration::from_millis(bounded)
    }

    pub(crate) fn machine_uptime() -> Option<Uptime> {
        let uptime = Duration::try_from(clock_gettime(ClockId::Monotonic)).ok()?;
        Some(Uptime { boot: (*BOOT)?, millis: uptime.as_millis() as u64 })
    }

    fn elapsed_millis(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}
