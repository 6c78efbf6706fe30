//! `mqtt-bench load`: generates traffic at full speed or a fixed rate, and measures its cost.

mod connect;
mod pace;
mod receiver;
mod report;
mod sender;
mod shared;
mod thread;
mod topology;

#[cfg(test)]
mod exchange_test;

use std::cell::RefCell;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};

pub use receiver::{Receiver, Windows};
pub(crate) use report::NothingDelivered;
pub use report::{BrokerCost, Report};
pub use sender::Sender;
pub(crate) use sender::{Refused, check_puback};
pub use topology::{Plan, Topology};

use crate::output::OutputArgs;
use crate::process::{allow_connections, usage};
use crate::tally::Tally;
use crate::target::{Connection, Target, TargetArgs};
use crate::template::{PublishTemplate, qos_of};
use crate::window::Window;
use shared::{Phase, Shared};

/// Brokers accept at least 1,024 in-flight messages unless they advertise a lower limit.
const WINDOW_MAX: i64 = 1000;
/// The default number of pairs.
pub(crate) const PAIRS: usize = 10;

/// Generates traffic, and reports throughput, latency and, with --pid, the broker's resource usage.
///
/// Each publisher keeps a window of messages in flight. A message completes when all its
/// subscribers have received it, which saturates the broker without causing drops. Any lost
/// messages are counted. At full speed, latency is mostly queueing time in the window: use --rate
/// to measure latency below saturation.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench load --pid $(pidof mosquitto)
  mqtt-bench load --topology fan-out --publishers 1 --subscribers 50 --qos 1
  mqtt-bench load --durable --qos 1
  mqtt-bench load --rate 5000 --seconds 30 -o json
  mqtt-bench load --ca ca.crt --host broker.example -u pump-17")]
pub struct LoadArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The traffic topology.
    #[arg(long, short = 't', value_enum, default_value = "pairs")]
    topology: Topology,
    /// Total publishers; default: 10 for pairs, 20 for fan-in, 1 for fan-out.
    #[arg(long)]
    publishers: Option<usize>,
    /// Total subscribers; default: 10 for pairs, 1 for fan-in, 50 for fan-out.
    #[arg(long)]
    subscribers: Option<usize>,
    /// QoS of the messages and the subscriptions.
    #[arg(long, short = 'q', default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Payload size in bytes, at least 20 for the timestamp, sequence number and publisher.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(20..=16_777_216))]
    payload: u32,
    /// Use persistent sessions for subscribers, so that QoS 1 and 2 messages are acknowledged only
    /// once they are stored.
    #[arg(long)]
    durable: bool,
    /// Maximum in-flight messages per publisher; default: up to 100, fewer when one subscriber
    /// receives many or large messages.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=WINDOW_MAX))]
    window: Option<u32>,
    /// Duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Warm-up time before the measurement, in seconds.
    #[arg(long, default_value_t = 1.0)]
    warm_up: f64,
    /// Total messages published per second; default: unlimited.
    #[arg(long)]
    rate: Option<f64>,
    /// Generator threads. More than 2 rarely help, and compete with the broker for cores.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// The first level of the topics.
    #[arg(long, default_value = "bench")]
    topic: String,
    #[command(flatten)]
    output: OutputArgs,
}

impl LoadArgs {
    fn settings(&self) -> Result<Settings> {
        let (publishers, subscribers) = match self.topology {
            // The number of publishers determines the number of pairs.
            Topology::Pairs => {
                let pairs = self.publishers.or(self.subscribers).unwrap_or(PAIRS);
                (pairs, pairs)
            }
            Topology::FanIn => (20, 1),
            Topology::FanOut => (1, 50),
        };
        let plan = Plan::new(
            self.topology,
            self.publishers.unwrap_or(publishers),
            self.subscribers.unwrap_or(subscribers),
        )?;
        let (warm_up, length) = (duration(self.warm_up)?, duration(self.seconds)?);
        ensure!(!length.is_zero(), "--seconds must be above 0");
        ensure!(!self.durable || self.qos > 0, "--durable needs --qos 1 or 2: QoS 0 is not stored");
        ensure!(self.rate.is_none_or(|rate| rate > 0.0), "--rate must be above 0");
        Ok(Settings {
            target: self.target.target()?,
            spread: None,
            pids: self.target.pid.into_iter().collect(),
            topology: self.topology,
            plan,
            qos: self.qos,
            is_durable: self.durable,
            payload_bytes: self.payload as usize,
            window: self.window,
            warm_up,
            length,
            rate: self.rate,
            threads: self.threads,
            topic: self.topic.clone(),
        })
    }
}

fn duration(seconds: f64) -> Result<Duration> {
    Duration::try_from_secs_f64(seconds).map_err(|error| anyhow!("{seconds} seconds: {error}"))
}

/// The brokers of a cluster. Groups are assigned round-robin.
#[derive(Clone)]
pub struct Spread {
    /// The publishers' brokers; not empty.
    pub publishers: Vec<Target>,
    /// The subscribers' brokers; not empty.
    pub subscribers: Vec<Target>,
}

/// The benchmark's settings.
#[derive(Clone)]
pub struct Settings {
    /// The broker.
    pub target: Target,
    /// Several brokers to use instead of `target`.
    pub spread: Option<Spread>,
    /// The brokers' process IDs, if they are local.
    pub pids: Vec<u32>,
    /// The name of the plan.
    pub topology: Topology,
    /// The traffic topology.
    pub plan: Plan,
    /// QoS of messages and subscriptions: 0, 1 or 2.
    pub qos: u8,
    /// Whether subscribers use persistent sessions.
    pub is_durable: bool,
    /// Bytes of each payload, at least [`crate::payload_header::Stamp::BYTES`].
    pub payload_bytes: usize,
    /// In-flight messages per publisher; `None` uses [`Plan::window`].
    pub window: Option<u32>,
    /// The warm-up time before the measurement.
    pub warm_up: Duration,
    /// The duration of the measurement.
    pub length: Duration,
    /// The requested total publish rate per second; `None` is unlimited.
    pub rate: Option<f64>,
    /// Threads, at least 1.
    pub threads: usize,
    /// First level of the topics.
    pub topic: String,
}

impl Settings {
    /// The workload that the benchmarks vary: ten pairs that exchange 64 bytes at QoS 0 and full
    /// speed, with clean sessions.
    pub(crate) fn pairs(
        target: Target,
        pids: Vec<u32>,
        warm_up: Duration,
        length: Duration,
    ) -> Self {
        Self {
            target,
            spread: None,
            pids,
            topology: Topology::Pairs,
            plan: Plan { groups: PAIRS, publishers: 1, subscribers: 1 },
            qos: 0,
            is_durable: false,
            payload_bytes: 64,
            window: None,
            warm_up,
            length,
            rate: None,
            threads: 2,
            topic: "bench".to_owned(),
        }
    }

    /// The broker of a group's publishers, or of its subscribers.
    fn target_of(&self, group: usize, is_subscriber: bool) -> &Target {
        let Some(spread) = &self.spread else { return &self.target };
        let targets = if is_subscriber { &spread.subscribers } else { &spread.publishers };
        targets.get(group % targets.len().max(1)).unwrap_or(&self.target)
    }

    /// Maximum in-flight messages per publisher.
    #[must_use]
    pub fn window_size(&self) -> u32 {
        // A message that can't be encoded fails the run when its connections open.
        let bytes = || self.template(&self.topic).map_or(self.payload_bytes, |t| t.packet_bytes());
        self.window.unwrap_or_else(|| self.plan.window(bytes()))
    }

    fn template(&self, topic: &str) -> Result<PublishTemplate> {
        let version = self.target.version.into();
        PublishTemplate::new(version, topic, qos_of(self.qos)?, self.payload_bytes)
    }

    fn windows(&self) -> Windows {
        let (size, receivers) = (self.window_size(), self.plan.subscribers as u32);
        let window = || RefCell::new(Window::new(size, receivers, self.rate.is_some()));
        (0..self.plan.publishers).map(|_| window()).collect()
    }
}

/// `mqtt-bench load`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &LoadArgs) -> Result<()> {
    let report = run(&args.settings()?)?;
    args.output.print(&report)
}

/// Runs a load to its end.
///
/// # Errors
/// A connection could not be opened or broke, or nothing was delivered.
pub fn run(settings: &Settings) -> Result<Report> {
    allow_connections(settings.plan.connections())?;
    let shared = Shared::new();
    let threads = start(settings, &shared)?;
    let measured = measure(settings, &shared, &threads);
    shared.enter(Phase::Stop);
    let mut tally = Tally::new()?;
    for thread in threads {
        let result = thread.join().map_err(|_| anyhow!("a generator thread panicked"))?;
        tally.add(&result?)?;
    }
    Report::new(settings, &measured?, &tally)
}

fn start(settings: &Settings, shared: &Shared) -> Result<Vec<JoinHandle<Result<Tally>>>> {
    let ranges = settings.plan.threads(settings.threads);
    let (ready, readiness) = sync_channel(ranges.len());
    let (mut threads, mut starts) = (Vec::new(), Vec::new());
    for groups in ranges {
        let (start, wait) = sync_channel(1);
        let (settings, shared, ready) = (settings.clone(), shared.clone(), ready.clone());
        let run = move || thread::run(&settings, groups, &shared, &ready, &wait);
        threads.push(std::thread::Builder::new().name("load".to_owned()).spawn(run)?);
        starts.push(start);
    }
    drop(ready);
    for _ in &threads {
        match readiness.recv() {
            Ok(ready) => ready?,
            Err(_) => bail!("a generator thread exited before it was ready"),
        }
    }
    for start in starts {
        let _ = start.send(());
    }
    Ok(threads)
}

/// The counts of one measurement interval.
struct Measured {
    seconds: f64,
    delivered: u64,
    broker_cpu: Option<Duration>,
    busiest_cpu: Duration,
    broker_resident_bytes: Option<u64>,
    generator_cpu: Duration,
}

fn measure(
    settings: &Settings,
    shared: &Shared,
    threads: &[JoinHandle<Result<Tally>>],
) -> Result<Measured> {
    wait(settings.warm_up, threads);
    let of_brokers = || settings.pids.iter().map(|pid| usage(*pid)).collect::<Result<Vec<_>>>();
    let own = || usage(std::process::id());
    let (brokers, generator) = (of_brokers()?, own()?);
    let (began, delivered) = (Instant::now(), shared.delivered());
    shared.enter(Phase::Measure);
    wait(settings.length, threads);
    let (delivered, elapsed) = (shared.delivered() - delivered, began.elapsed());
    let (brokers_after, generator_after) = (of_brokers()?, own()?);
    let used = brokers.iter().zip(&brokers_after).map(|(a, b)| b.cpu.saturating_sub(a.cpu));
    let is_known = !brokers.is_empty();
    Ok(Measured {
        seconds: elapsed.as_secs_f64(),
        delivered,
        busiest_cpu: used.clone().max().unwrap_or_default(),
        broker_cpu: is_known.then(|| used.sum()),
        broker_resident_bytes: is_known
            .then(|| brokers_after.iter().map(|after| after.resident_bytes).sum()),
        generator_cpu: generator_after.cpu.saturating_sub(generator.cpu),
    })
}

/// Sleeps, but returns early if a generator thread fails.
fn wait(length: Duration, threads: &[JoinHandle<Result<Tally>>]) {
    let deadline = Instant::now() + length;
    while !threads.iter().any(JoinHandle::is_finished) {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return;
        }
        std::thread::sleep(left.min(Duration::from_millis(50)));
    }
}

/// Waits for the next PUBACK, and fails unless it accepts its message.
pub(crate) async fn receive_puback(connection: &mut Connection) -> Result<()> {
    while !check_puback(connection.receive().await?)? {}
    Ok(())
}
