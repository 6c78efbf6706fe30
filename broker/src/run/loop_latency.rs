//! Measures the `cluster` thread's event-loop latency: how long it runs without handling a timer or
//! packet.
//!
//! An iteration ends when the thread parks or a probe task runs. On a busy thread the probe waits
//! for a timer, like a heartbeat. On an idle thread it only runs a few times after each wake-up,
//! so it never wakes the thread, and polls for I/O only once.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::{Duration, Instant};

use broker_process::latency::LoopLatency;
use broker_process::poison_free_lock::lock;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

/// The probe's timer, and thus the resolution on a busy thread.
const TICK: Duration = Duration::from_millis(4);
/// How often the probe runs after an idle thread wakes, to detect the start of long work.
const PASSES: usize = 4;
/// An iteration of this length may be a slice of long work, so the probe waits for the next one.
const SLICE_MIN: Duration = Duration::from_micros(400);
/// Work adds to the load; idle time, divided by this, is subtracted.
const PAUSE_DIVISOR: u32 = 10;
/// The load at which the thread counts as busy. Load is capped at twice this.
const LOAD_BUSY: Duration = Duration::from_millis(2);
/// Reading the CPU clock is a system call, so it happens at most once in this time.
const CPU_READ_INTERVAL: Duration = Duration::from_millis(1);

/// Builds a runtime for the calling thread that records iteration times in `turns`.
pub(super) fn measured_runtime(turns: Arc<LoopLatency>) -> std::io::Result<Runtime> {
    let meter = Arc::new(Mutex::new(Meter::new(turns, Instant::now(), thread_cpu())));
    let woken = Arc::new(Notify::new());
    let (parking, waking, probe) = (Arc::clone(&meter), Arc::clone(&meter), Arc::clone(&woken));
    let runtime = Builder::new_current_thread()
        .enable_all()
        .on_thread_park(move || _ = lock(&parking).end_iteration(Instant::now(), thread_cpu))
        .on_thread_unpark(move || {
            lock(&waking).end_idle_period(Instant::now());
            probe.notify_one();
        })
        .build()?;
    runtime.spawn(async move {
        let (mut passes, mut last) = (0, Duration::ZERO);
        loop {
            if lock(&meter).is_busy() {
                tokio::time::sleep(TICK).await;
            } else if last >= SLICE_MIN || passes == PASSES {
                tokio::task::yield_now().await;
                passes = PASSES + 1;
            } else if passes < PASSES {
                requeue().await;
                passes += 1;
            } else {
                woken.notified().await;
                passes = 0;
            }
            last = lock(&meter).end_iteration(Instant::now(), thread_cpu);
        }
    });
    Ok(runtime)
}

/// Lets the runnable tasks go first. Unlike `yield_now`, it does not make the runtime poll for I/O.
async fn requeue() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Splits the thread's time into iterations and idle periods. Pure.
struct Meter {
    latency: Arc<LoopLatency>,
    /// The start of the current iteration or idle period.
    since: Instant,
    /// The time and value of the last CPU clock reading.
    cpu_read: (Instant, Duration),
    load: Duration,
}

impl Meter {
    const fn new(latency: Arc<LoopLatency>, now: Instant, cpu: Duration) -> Self {
        Self { latency, since: now, cpu_read: (now, cpu), load: Duration::ZERO }
    }

    /// Returns the iteration's length.
    fn end_iteration(&mut self, now: Instant, read_cpu: impl FnOnce() -> Duration) -> Duration {
        let wall = now - std::mem::replace(&mut self.since, now);
        let mut cpu = wall;
        if now - self.cpu_read.0 >= CPU_READ_INTERVAL {
            let (_, before) = std::mem::replace(&mut self.cpu_read, (now, read_cpu()));
            cpu = wall.min(self.cpu_read.1.saturating_sub(before));
        }
        self.load = (self.load + wall).min(2 * LOAD_BUSY);
        self.latency.wall.record(wall);
        self.latency.cpu.record(cpu);
        wall
    }

    fn end_idle_period(&mut self, now: Instant) {
        let pause = now - std::mem::replace(&mut self.since, now);
        self.load = self.load.saturating_sub(pause / PAUSE_DIVISOR);
    }

    fn is_busy(&self) -> bool {
        self.load >= LOAD_BUSY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loop_latency_excludes_pauses_and_its_cpu_time_excludes_waits() {
        let (turns, start, millis) =
            (Arc::<LoopLatency>::default(), Instant::now(), Duration::from_millis);
        let mut meter = Meter::new(Arc::clone(&turns), start, millis(7));
        meter.end_idle_period(start + millis(1_000));
        meter.end_iteration(start + millis(1_300), || millis(27));
        assert_eq!(
            (turns.wall.snapshot().sum_micros, turns.cpu.snapshot().sum_micros),
            (300_000, 20_000)
        );
        assert!(meter.is_busy());
        meter.end_idle_period(start + millis(1_400));
        meter.end_iteration(start + millis(1_401), || millis(28));
        assert!(!meter.is_busy(), "a heartbeat now and then needs no timer");
    }

    #[test]
    fn sliced_work_counts_as_many_loop_iterations_although_the_thread_never_parks() {
        let turns = Arc::<LoopLatency>::default();
        measured_runtime(Arc::clone(&turns)).unwrap().block_on(async {
            let deadline = Instant::now() + test_kit::DEADLINE;
            while turns.wall.snapshot().count < 3 * PASSES as u64 {
                assert!(Instant::now() < deadline, "the probe has stopped");
                let slice = Instant::now();
                while slice.elapsed() < LOAD_BUSY {}
                tokio::task::yield_now().await;
            }
        });
    }
}
