//! `mqtt-bench queued`: the memory and disk usage of messages queued for offline sessions, and the
//! recovery time after the broker is killed.

pub(crate) mod broker;
pub(crate) mod client;

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::Serialize;
use test_kit::Launcher;

use crate::output::OutputArgs;
use crate::process::usage;
use broker::Broker;
use client::Client;

/// Sessions created concurrently.
const CONNECTING: usize = 32;

/// How long the broker's files may take to become steady.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

/// Starts a broker, queues messages for offline sessions, kills and restarts the broker, and
/// fetches some of the messages.
///
/// Each session has its own distinct QoS 1 messages. Fetched queues are checked for loss,
/// duplicates and order.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench queued --sessions 10000 --messages 1000000 --size 512
  mqtt-bench queued --sessions 100 --messages 10000 --drain 100 --output json")]
pub struct QueuedArgs {
    /// Number of offline sessions.
    #[arg(long, default_value_t = 10_000)]
    sessions: usize,
    /// Total number of messages.
    #[arg(long, short = 'n', default_value_t = 1_000_000)]
    messages: usize,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 512)]
    size: usize,
    /// Sessions that fetch their messages after the restart.
    #[arg(long, default_value_t = 200)]
    drain: usize,
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long)]
    binaries: Option<PathBuf>,
    /// Directory for the broker's data during the run; default: the temporary directory.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Lines to prepend to the broker's configuration.
    #[arg(long, default_value = "")]
    configuration: String,
    /// Fail if the broker's resident memory exceeds this many bytes.
    #[arg(long, value_name = "BYTES")]
    resident_max: Option<u64>,
    /// Fail if the restart takes more than this many seconds.
    #[arg(long, value_name = "SECONDS")]
    restart_max: Option<f64>,
    #[command(flatten)]
    output: OutputArgs,
}

/// The benchmark's results.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Sessions.
    pub sessions: usize,
    /// Messages that were acknowledged.
    pub messages: usize,
    /// Payload size in bytes.
    pub size: usize,
    /// Messages queued per second.
    pub queued_per_second: f64,
    /// The broker's memory without sessions.
    pub resident_bytes_started: u64,
    /// The broker's memory with the sessions and without messages.
    pub resident_bytes_empty: u64,
    /// The broker's memory with all messages queued.
    pub resident_bytes: u64,
    /// The broker's peak memory.
    pub resident_bytes_peak: u64,
    /// Bytes in its data directory.
    pub disk_bytes: u64,
    /// Bytes of queued messages in segment files.
    pub spilled_bytes: u64,
    /// Seconds from the start after a kill to the first CONNACK.
    pub restart_seconds: f64,
    /// The broker's memory after the restart.
    pub resident_bytes_restarted: u64,
    /// Messages fetched.
    pub drained: usize,
    /// Messages fetched per second.
    pub drained_per_second: f64,
}

/// `mqtt-bench queued`.
///
/// # Errors
/// The benchmark cannot run, or a message is lost, duplicated or reordered.
pub fn main(args: &QueuedArgs) -> Result<()> {
    let report = run(args)?;
    args.output.print(&report)?;
    let (resident, seconds) = (report.resident_bytes, report.restart_seconds);
    let most = args.resident_max.unwrap_or(u64::MAX);
    ensure!(resident <= most, "{resident} bytes resident, more than {most}");
    let most = args.restart_max.unwrap_or(f64::INFINITY);
    ensure!(seconds <= most, "the restart took {seconds:.2} s; the limit is {most}");
    Ok(())
}

/// Runs the measurement to its end.
pub(crate) fn run(args: &QueuedArgs) -> Result<Report> {
    ensure!(
        args.sessions > 0 && args.messages >= args.sessions,
        "--sessions must be between 1 and --messages"
    );
    let per_session = args.messages / args.sessions;
    let binaries = crate::process::binaries(args.binaries.as_deref())?;
    let folder = match &args.folder {
        Some(folder) => tempfile::tempdir_in(folder),
        None => tempfile::tempdir(),
    };
    let folder = folder.context("cannot create the broker's directory")?;
    let launcher = Launcher::in_directory(binaries.join("mqtt-broker"), folder);
    let mut broker = Broker::new(launcher, &args.configuration, per_session);
    broker.start()?;
    let started = usage(broker.id())?.resident_bytes;
    let empty = make_sessions(&broker, args.sessions)?;
    let (seconds, peak) = fill(&broker, args, per_session)?;
    let messages = per_session * args.sessions;
    broker.settle(SETTLES_WITHIN)?;
    let resident = usage(broker.id())?.resident_bytes;
    let (disk_bytes, spilled_bytes) = (broker.disk_bytes(""), broker.disk_bytes("segments"));
    broker.kill();
    let began = Instant::now();
    broker.start()?;
    let restart_seconds = began.elapsed().as_secs_f64();
    let resident_restarted = usage(broker.id())?.resident_bytes;
    let began = Instant::now();
    let drained = drain(&broker, args, per_session)?;
    Ok(Report {
        sessions: args.sessions,
        messages,
        size: args.size,
        queued_per_second: messages as f64 / seconds,
        resident_bytes_started: started,
        resident_bytes_empty: empty,
        resident_bytes: resident,
        resident_bytes_peak: peak.max(resident),
        disk_bytes,
        spilled_bytes,
        restart_seconds,
        resident_bytes_restarted: resident_restarted,
        drained,
        drained_per_second: drained as f64 / began.elapsed().as_secs_f64(),
    })
}

fn session(number: usize) -> String {
    format!("queued-{number}")
}

fn topic(number: usize) -> String {
    format!("queued/{number}")
}

/// Creates offline sessions, and returns the broker's memory usage.
fn make_sessions(broker: &Broker, sessions: usize) -> Result<u64> {
    let address = broker.address;
    let make = |first: usize| {
        for number in (first..sessions).step_by(CONNECTING) {
            let mut client = Client::connect(address, &session(number), true)?;
            client.subscribe(&topic(number)).with_context(|| session(number))?;
            client.disconnect()?;
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..CONNECTING).map(|first| scope.spawn(move || make(first))).collect();
        let mut ended = threads.into_iter().map(|thread| thread.join());
        ended.try_for_each(|made| made.unwrap_or_else(|_| bail!("a thread panicked")))
    })?;
    Ok(usage(broker.id())?.resident_bytes)
}

/// Publishes all messages. Returns the elapsed seconds and the broker's peak memory.
fn fill(broker: &Broker, args: &QueuedArgs, per_session: usize) -> Result<(f64, u64)> {
    let began = Instant::now();
    let mut publisher = Client::connect(broker.address, "queued-publisher", false)?;
    let mut peak = 0;
    for number in 0..per_session {
        for session in 0..args.sessions {
            publisher.publish(&topic(session), args.size, number as u64)?;
        }
        peak = peak.max(usage(broker.id())?.resident_bytes);
    }
    publisher.wait_for_acknowledgements()?;
    let seconds = began.elapsed().as_secs_f64();
    publisher.disconnect()?;
    Ok((seconds, peak))
}

/// Drains a sample of the sessions, and returns the number of messages.
fn drain(broker: &Broker, args: &QueuedArgs, per_session: usize) -> Result<usize> {
    let sessions = args.drain.min(args.sessions);
    for place in 0..sessions {
        let number = place * args.sessions / sessions;
        let mut client = Client::connect(broker.address, &session(number), true)?;
        client.fetch(per_session, args.size).with_context(|| session(number))?;
        client.disconnect()?;
    }
    Ok(sessions * per_session)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let Self { sessions, messages, size, .. } = self;
        writeln!(f, "{messages} messages of {size} bytes for {sessions} offline sessions")?;
        writeln!(f, "queued              {:>10.0} /s", self.queued_per_second)?;
        writeln!(f, "memory, no messages {:>10.1} MiB", mebibytes(self.resident_bytes_empty))?;
        writeln!(f, "memory, all queued  {:>10.1} MiB", mebibytes(self.resident_bytes))?;
        writeln!(f, "memory, peak        {:>10.1} MiB", mebibytes(self.resident_bytes_peak))?;
        writeln!(f, "disk                {:>10.1} MiB", mebibytes(self.disk_bytes))?;
        writeln!(f, "disk, segment files {:>10.1} MiB", mebibytes(self.spilled_bytes))?;
        writeln!(f, "restart after kill  {:>10.2} s", self.restart_seconds)?;
        writeln!(f, "memory after restart{:>10.1} MiB", mebibytes(self.resident_bytes_restarted))?;
        write!(f, "fetched {} in order {:>10.0} /s", self.drained, self.drained_per_second)
    }
}
