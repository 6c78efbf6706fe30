//! Logging setup: one line per event, written by a dedicated thread.
//!
//! Callers append to a bounded queue, so a slow log consumer never blocks them.

mod filter;
mod output;
mod queue;
mod rate_limit;
mod time;

use std::error::Error;
use std::fmt;
use std::io::{IsTerminal as _, Write as _};
use std::sync::OnceLock;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use broker_config::{Log, LogFormat};
use tracing_subscriber::fmt::layer;
use tracing_subscriber::layer::{Layered, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use output::Outputs;
use queue::{Queue, QueueWriter};
pub use rate_limit::LogRateLimit;
use time::Clock;

/// At exit, how long the log output may stall before the remaining lines are discarded.
const PATIENCE: Duration = Duration::from_secs(1);

/// Stack size of the writer thread, which formats only its own error lines.
const STACK_BYTES: usize = 256 << 10;

/// The process-wide log queue.
static QUEUE: Queue = Queue::new();

/// The audit log target. JSON logs include it at every level, with reserved queue capacity.
pub const AUDIT_TARGET: &str = "broker::audit";

/// When logging started, in wall-clock and monotonic time.
static STARTED: OnceLock<(SystemTime, Instant)> = OnceLock::new();

/// Whether this time, in Unix milliseconds, is before logging started.
pub fn is_before_start(millis: u64) -> bool {
    let since_epoch = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default();
    STARTED.get().is_some_and(|(time, instant)| {
        // The clock may have been set back since.
        let by_clock_now = crate::wall_clock::now().saturating_sub(instant.elapsed());
        // If the clock is behind, old entries appear to be in the future.
        let is_future =
            crate::wall_clock::is_provisional() && millis > crate::wall_clock::millis() + 1_000;
        is_future || u128::from(millis) < since_epoch(*time).min(by_clock_now).as_millis()
    })
}

/// Starts logging. `RUST_LOG` overrides the configured level. Later calls have no effect.
pub fn start(log: &Log) {
    STARTED.get_or_init(|| (SystemTime::now(), Instant::now()));
    let (places, failed) = Outputs::open(log);
    if places.is_empty() {
        return;
    }
    let (filter, misspelt) = filter::build(log.level, std::env::var("RUST_LOG").ok().as_deref());
    let filter = if log.format == LogFormat::Json { filter::with_audit(filter) } else { filter };
    let lines = format_layer(log, &places);
    if tracing_subscriber::registry().with(filter).with(lines).try_init().is_err() {
        return tracing::debug!("logging is already initialised");
    }
    let thread = std::thread::Builder::new().name("logging".to_owned()).stack_size(STACK_BYTES);
    if let Err(error) = thread.spawn(move || output::run_writer(&QUEUE, places)) {
        let _ = writeln!(std::io::stderr(), "cannot start the logging thread: {error}");
        return;
    }
    report_panics();
    for error in failed {
        tracing::error!("{error}");
    }
    if let Some(reason) = misspelt {
        tracing::warn!(reason, "RUST_LOG is ignored");
    }
}

type Filtered = Layered<EnvFilter, Registry>;

/// Builds the layer that formats events.
fn format_layer(log: &Log, places: &Outputs) -> Box<dyn Layer<Filtered> + Send + Sync> {
    // Use colours only if a terminal is the sole destination.
    let is_terminal = places.are_only_stderr() && std::io::stderr().is_terminal();
    let is_timed = log.time_format.as_deref() != Some("") && !places.are_only_syslog();
    let plain = layer::<Filtered>().with_ansi(is_terminal).with_writer(QueueWriter(&QUEUE));
    match (log.format, is_timed) {
        (LogFormat::Json, true) => {
            plain.json().flatten_event(true).with_timer(Clock::new(log)).boxed()
        }
        (LogFormat::Json, false) => plain.json().flatten_event(true).without_time().boxed(),
        (LogFormat::Text, true) => plain.with_timer(Clock::new(log)).boxed(),
        (LogFormat::Text, false) => plain.without_time().boxed(),
    }
}

/// Reopens the log file for log rotation, after flushing the queued lines.
pub fn reopen() {
    QUEUE.request_reopen();
}

/// Flushes the log, unless the output stalls.
pub fn flush() {
    QUEUE.wait_until_flushed(PATIENCE);
}

/// Flushes the log, then prints the exit reason to standard error regardless of the log settings.
pub fn print_exit_reason(words: String) {
    flush();
    let (said, wait) = sync_channel(1);
    let say = move || {
        let _ = writeln!(std::io::stderr(), "{words}");
        let _ = said.send(());
    };
    // A blocked standard error must not prevent the process from exiting.
    if std::thread::Builder::new().spawn(say).is_ok() {
        let _ = wait.recv_timeout(PATIENCE);
    }
}

/// Routes panics to the log, because the default hook can block on standard error.
fn report_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !tracing::enabled!(tracing::Level::ERROR) {
            return print(panic);
        }
        let backtrace = std::backtrace::Backtrace::capture();
        let backtrace = (backtrace.status() == std::backtrace::BacktraceStatus::Captured)
            .then(|| tracing::field::display(backtrace));
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or("?");
        tracing::error!(backtrace, "thread {thread:?} {panic}");
    }));
}

/// Displays an error and its source chain on one line.
#[derive(Debug)]
pub struct ErrorChain<'a>(pub &'a dyn Error);

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        let mut cause = self.0.source();
        while let Some(error) = cause {
            write!(f, ": {error}")?;
            cause = error.source();
        }
        Ok(())
    }
}
