//! Seven-day metrics history for the console's charts.
//!
//! A task samples the existing metrics counters, so there is no per-message cost. Samples are
//! stored in a file, not in memory.

mod file;
mod ring_buffers;
mod routes;
mod sample;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_process::blocking::spawn_blocking;
use broker_process::poison_free_lock::lock;

use crate::broker_handles::AdminParts;
use file::HistoryFile;
use ring_buffers::SAMPLE_SECONDS;

pub(crate) use ring_buffers::{RANGE_SECONDS, Window};
pub(crate) use routes::{query_handlers, routes};
pub(crate) use sample::Row;

/// Waking slightly late keeps a sample out of the previous interval.
const WAKE_MARGIN: Duration = Duration::from_millis(20);
/// How long message loss is reported as a problem.
const LOSS_MEMORY: Duration = Duration::from_secs(60);

/// The samples of one broker.
pub(crate) struct History {
    parts: AdminParts,
    /// `None` before the first use. Only threads that may block take this lock.
    file: Mutex<Option<HistoryFile>>,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    sample: Option<Row>,
    lost_at: Option<Instant>,
}

impl History {
    pub(crate) fn new(parts: AdminParts) -> Self {
        Self { parts, file: Mutex::default(), latest: Mutex::default() }
    }

    /// A stand-alone broker without a console writes nothing, which spares an SD card.
    pub(crate) fn is_enabled(&self) -> bool {
        let config = &self.parts.config;
        config.cluster.is_some() || config.console.listen.is_some()
    }

    /// Current gauges with the latest rates, and whether rates are available yet.
    pub(crate) fn current_sample(&self) -> (Row, bool) {
        let sample = lock(&self.latest).sample.clone();
        (Row::read(&self.parts).with_rates_of(sample.as_ref()), sample.is_some())
    }

    /// Whether a capacity limit caused message loss in the last minute.
    pub(crate) fn has_recent_loss(&self) -> bool {
        lock(&self.latest).lost_at.is_some_and(|at| at.elapsed() < LOSS_MEMORY)
    }

    /// A row for each point of the window. It reads the disk.
    pub(crate) fn read(&self, window: Window) -> Vec<Option<Row>> {
        self.with_file(|file| window.read(file)).unwrap_or_default()
    }

    fn with_file<T>(&self, act: impl FnOnce(&mut HistoryFile) -> T) -> Option<T> {
        let open = || HistoryFile::open(&self.parts.config.data_dir, ring_buffers::BYTES);
        self.is_enabled().then(|| act(lock(&self.file).get_or_insert_with(open)))
    }

    /// Samples until dropped. Timestamps use the wall clock, so they align across brokers. Rates
    /// use the monotonic clock, so clock jumps do not distort them.
    pub(crate) async fn run(self: Arc<Self>) {
        let step = Duration::from_secs(SAMPLE_SECONDS.into());
        let (mut before, mut read_at, mut last) = (Row::read(&self.parts), Instant::now(), 0);
        loop {
            let into_step = unix_time().as_millis() % step.as_millis();
            let rest = step.saturating_sub(Duration::from_millis(into_step as u64));
            tokio::time::sleep(rest + WAKE_MARGIN).await;
            let tick = ring_buffers::tick_at(unix_time());
            // A rate over a very short interval would be a spike.
            if tick == last || read_at.elapsed() < step / 5 {
                continue;
            }
            let (counters, now) = (Row::read(&self.parts), Instant::now());
            let sample = counters.sample_since(&before, now - read_at);
            (before, read_at, last) = (counters, now, tick);
            {
                let mut latest = lock(&self.latest);
                latest.lost_at = sample.has_losses().then_some(now).or(latest.lost_at);
                latest.sample = Some(sample.clone());
            }
            let this = Arc::clone(&self);
            let store =
                move || this.with_file(|file| ring_buffers::add_sample(file, tick, &sample));
            // A sample that is not stored is a gap.
            let _ = spawn_blocking(store).await;
        }
    }
}

/// The wall clock.
pub(crate) fn unix_time() -> Duration {
    broker_process::wall_clock::now()
}

#[cfg(test)]
mod tests;
