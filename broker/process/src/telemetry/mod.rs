//! Where the log goes, and in which shape: one line an event, written by a thread of its own.
//!
//! Who logs puts a line into a bounded queue and goes on, whoever reads the log and however slowly.

mod filter;
mod limit;
mod place;
mod queue;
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

pub use limit::LineLimit;
use place::Places;
use queue::{Entrance, Queue};
use time::Clock;

/// At the end of the process: how long nobody may read the log before what is left of it is given up.
const PATIENCE: Duration = Duration::from_secs(1);

/// Stack of the thread that writes, in bytes: it formats one line of its own.
const STACK_BYTES: usize = 256 << 10;

/// The lines of this process.
static QUEUE: Queue = Queue::new();

/// The target of audit lines. A JSON log has them at every level, and they have room of their own.
pub const AUDIT_TARGET: &str = "broker::audit";

/// The start of this process's log, by both clocks.
static STARTED: OnceLock<(SystemTime, Instant)> = OnceLock::new();

/// Whether this time, in Unix milliseconds, is before the start of the log.
pub fn is_before_start(millis: u64) -> bool {
    let since_epoch = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default();
    STARTED.get().is_some_and(|(time, instant)| {
        // The clock may have been set back since.
        let by_clock_now = since_epoch(SystemTime::now()).saturating_sub(instant.elapsed());
        u128::from(millis) < since_epoch(*time).min(by_clock_now).as_millis()
    })
}

/// Starts logging. `RUST_LOG` wins over the level of the configuration. A second call in one
/// process changes nothing.
pub fn start(log: &Log) {
    STARTED.get_or_init(|| (SystemTime::now(), Instant::now()));
    let (places, failed) = Places::open(log);
    if places.is_empty() {
        return;
    }
    let (filter, misspelt) = filter::of(log.level, std::env::var("RUST_LOG").ok().as_deref());
    let filter = if log.format == LogFormat::Json { filter::with_audit(filter) } else { filter };
    let lines = lines(log, &places);
    if tracing_subscriber::registry().with(filter).with(lines).try_init().is_err() {
        return tracing::debug!("logging has been started before");
    }
    let thread = std::thread::Builder::new().name("logging".to_owned()).stack_size(STACK_BYTES);
    if let Err(error) = thread.spawn(move || place::write(&QUEUE, places)) {
        let _ =
            writeln!(std::io::stderr(), "nothing is logged: there is no thread for it: {error}");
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

/// Makes lines of events.
fn lines(log: &Log, places: &Places) -> Box<dyn Layer<Filtered> + Send + Sync> {
    // A terminal takes colours, a file that is written beside it does not.
    let is_terminal = places.are_only_stderr() && std::io::stderr().is_terminal();
    let is_timed = log.time_format.as_deref() != Some("") && !places.are_only_syslog();
    let plain = layer::<Filtered>().with_ansi(is_terminal).with_writer(Entrance(&QUEUE));
    match (log.format, is_timed) {
        (LogFormat::Json, true) => {
            plain.json().flatten_event(true).with_timer(Clock::new(log)).boxed()
        }
        (LogFormat::Json, false) => plain.json().flatten_event(true).without_time().boxed(),
        (LogFormat::Text, true) => plain.with_timer(Clock::new(log)).boxed(),
        (LogFormat::Text, false) => plain.without_time().boxed(),
    }
}

/// Opens the log file anew, for who has moved it away, once what came before is written.
pub fn reopen() {
    QUEUE.reopen();
}

/// Waits until the log is written, as long as somebody reads it.
pub fn finish() {
    QUEUE.finish(PATIENCE);
}

/// Says on standard error why the process ends, after all that was logged; whatever is logged, and
/// where to.
pub fn last_words(words: String) {
    finish();
    let (said, wait) = sync_channel(1);
    let say = move || {
        let _ = writeln!(std::io::stderr(), "{words}");
        let _ = said.send(());
    };
    // Who does not read does not keep the process from ending either.
    if std::thread::Builder::new().spawn(say).is_ok() {
        let _ = wait.recv_timeout(PATIENCE);
    }
}

/// Has panics be log lines: what is printed otherwise waits for whoever reads it.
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
        tracing::error!(backtrace, "thread {thread:?} has {panic}");
    }));
}

/// Shows an error with its causes in one line: each level tells its own part only.
#[derive(Debug)]
pub struct Chain<'a>(pub &'a dyn Error);

impl fmt::Display for Chain<'_> {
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
