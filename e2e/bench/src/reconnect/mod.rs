//! `mqtt-bench returning`: the CPU cost and rate of devices resuming persistent sessions.

mod device;

use std::fmt;
use std::future::poll_fn;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use mqtt_client::{Message, Options, PacketId, QoS, Session, request};
use serde::Serialize;
use tokio::runtime::Runtime;

use crate::load::receive_puback;
use crate::output::OutputArgs;
use crate::payload_header::Stamp;
use crate::process::{SETTLES_WITHIN, allow_connections, runtime, settled_cpu, usage};
use crate::tally::median;
use crate::target::{Target, TargetArgs, next_connection};
use device::Reconnect;

/// The timeout for one reconnect.
const RETURNS_WITHIN: Duration = Duration::from_secs(20);
/// Keep Alive of the devices, in seconds.
const KEEP_ALIVE: u16 = 60;
/// The devices' session expiry, which MQTT 3.1.1 does not support.
const KEPT: Session = Session::Resumed { seconds: 3600 };
/// Maximum in-flight messages.
const WINDOW: usize = 100;

/// Creates persistent sessions, reconnects their devices, and reports the cost per device.
///
/// Each device resumes its session, resubscribes to its topic at QoS 1, and disconnects. Half of
/// the devices have a queued message. Half send DISCONNECT, and the others just close the socket.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench returning --pid $(pidof mosquitto)
  mqtt-bench returning --devices 50000 --at-once 1000 --rounds 1")]
pub struct ReturningArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of devices.
    #[arg(long, short = 'n', default_value_t = 10_000)]
    devices: usize,
    /// Devices that reconnect concurrently.
    #[arg(long, default_value_t = AT_ONCE)]
    at_once: usize,
    /// Number of reconnect rounds; the median is reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    #[command(flatten)]
    output: OutputArgs,
}

/// The default number of concurrent reconnects.
pub(crate) const AT_ONCE: usize = 100;

/// The cost of reconnecting devices.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Report {
    /// The number of devices.
    pub devices: usize,
    /// Completed reconnects per second.
    pub devices_per_second: f64,
    /// CPU-microseconds per device over all brokers, if their process IDs are known.
    pub cpu_micros_per_device: Option<f64>,
    /// The generator's own CPU time for each device, in microseconds.
    pub generator_cpu_micros_per_device: f64,
}

impl Report {
    /// The medians of several rounds.
    #[must_use]
    pub fn median(rounds: &[Self]) -> Self {
        let of = |value: fn(&Self) -> f64| median(&rounds.iter().map(value).collect::<Vec<_>>());
        let is_known = rounds.iter().all(|round| round.cpu_micros_per_device.is_some());
        Self {
            devices: rounds.first().map_or(0, |round| round.devices),
            devices_per_second: of(|round| round.devices_per_second),
            cpu_micros_per_device: is_known
                .then(|| of(|round| round.cpu_micros_per_device.unwrap_or_default())),
            generator_cpu_micros_per_device: of(|round| round.generator_cpu_micros_per_device),
        }
    }
}

/// The benchmark's settings.
#[derive(Clone)]
pub struct Settings {
    /// The brokers, at least one. Each reconnect moves a device to the next broker.
    pub targets: Vec<Target>,
    /// The brokers' process IDs, if they are local.
    pub pids: Vec<u32>,
    /// Number of devices.
    pub devices: usize,
    /// Concurrent reconnects, at least 1.
    pub at_once: usize,
}

/// `mqtt-bench returning`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &ReturningArgs) -> Result<()> {
    let mut fleet = Fleet::new(Settings {
        targets: vec![args.target.target()?],
        pids: args.target.pid.into_iter().collect(),
        devices: args.devices.max(1),
        at_once: args.at_once.max(1),
    })?;
    let rounds = (0..args.rounds).map(|_| fleet.come_back()).collect::<Result<Vec<_>>>()?;
    args.output.print(&Report::median(&rounds))
}

/// Devices with persistent sessions.
pub struct Fleet {
    settings: Settings,
    runtime: Runtime,
    /// Connection rounds so far.
    visits: usize,
}

impl Fleet {
    /// Creates the sessions and disconnects.
    ///
    /// # Errors
    /// The limit of open files is too low, or a broker refused a device.
    pub fn new(settings: Settings) -> Result<Self> {
        ensure!(!settings.targets.is_empty(), "at least one broker is required");
        allow_connections(settings.at_once)?;
        let runtime = runtime()?;
        let mut fleet = Self { settings, runtime, visits: 0 };
        fleet.visit(false).context("cannot create the sessions")?;
        Ok(fleet)
    }

    /// Queues a message for every second device, then reconnects each device once.
    ///
    /// # Errors
    /// A broker rejected a device, or a queued message did not arrive.
    pub fn come_back(&mut self) -> Result<Report> {
        let before = self.leave_messages()?;
        let generator = usage(std::process::id())?.cpu;
        let took = self.visit(true)?;
        let generator = usage(std::process::id())?.cpu.saturating_sub(generator);
        let used = self.brokers_cpu()?.saturating_sub(before);
        let devices = self.settings.devices;
        let each = |cpu: Duration| cpu.as_secs_f64() * 1e6 / devices as f64;
        Ok(Report {
            devices,
            devices_per_second: devices as f64 / took.as_secs_f64(),
            cpu_micros_per_device: (!self.settings.pids.is_empty()).then(|| each(used)),
            generator_cpu_micros_per_device: each(generator),
        })
    }

    /// Publishes a message for every second device. Returns [`Self::brokers_cpu`] after that.
    pub(crate) fn leave_messages(&self) -> Result<Duration> {
        self.runtime.block_on(self.publish()).context("cannot publish to offline devices")?;
        self.brokers_cpu()
    }

    /// The brokers' CPU time, once they are idle.
    fn brokers_cpu(&self) -> Result<Duration> {
        self.runtime.block_on(settled_cpu(&self.settings.pids, SETTLES_WITHIN))
    }

    /// Connects and disconnects every device. Returns the time until the last one completed.
    fn visit(&mut self, have_messages: bool) -> Result<Duration> {
        let began = Instant::now();
        self.runtime.block_on(
            futures::stream::iter(0..self.settings.devices)
                .map(|device| self.visit_of(device, have_messages && has_message(device)))
                .buffer_unordered(self.settings.at_once)
                .try_collect::<()>(),
        )?;
        self.visits += 1;
        Ok(began.elapsed())
    }

    async fn visit_of(&self, device: usize, awaits_message: bool) -> Result<()> {
        let targets = &self.settings.targets;
        let target = &targets[(device + self.visits) % targets.len()];
        let name = client_id(device);
        let mut awaited = Reconnect::new(target.version.into(), topic(device), awaits_message);
        let visit = async {
            let mut connection = target.open(next_connection()).await?;
            let options = Options::new(&name).keep_alive(KEEP_ALIVE).session(KEPT);
            target.with_login(options).encode(connection.version(), connection.output())?;
            while !awaited.is_done() {
                connection.flush().await?;
                poll_fn(|cx| connection.poll_frames(cx, |f, out| awaited.handle(f, out))).await?;
            }
            if says_goodbye(device) {
                connection.output().extend(request::DISCONNECT);
            }
            connection.flush().await?;
            anyhow::Ok(())
        };
        let ended = tokio::time::timeout(RETURNS_WITHIN, visit).await;
        match ended {
            Ok(ended) => ended.with_context(|| format!("{name} at {}", target.address)),
            Err(_) => bail!("{name} at {}: after {RETURNS_WITHIN:?} {awaited:?}", target.address),
        }
    }

    /// A message of QoS 1 for every second device.
    async fn publish(&self) -> Result<()> {
        let target = &self.settings.targets[0];
        let name = format!("{}-publisher", client_id(0));
        let (mut connection, accepted) =
            target.connect(next_connection(), Options::new(&name)).await?;
        let devices: Vec<usize> =
            (0..self.settings.devices).filter(|device| has_message(*device)).collect();
        for some in devices.chunks(WINDOW.min(accepted.receive_maximum.into())) {
            let mut packet_id = PacketId::MIN;
            for topic in some.iter().copied().map(topic) {
                let message = Message::new(&topic, &[0; Stamp::BYTES], QoS::AtLeastOnce);
                request::publish(connection.version(), packet_id, message, connection.output())?;
                packet_id = packet_id.next();
            }
            for _ in some {
                receive_puback(&mut connection).await?;
            }
        }
        Ok(())
    }
}

fn client_id(device: usize) -> String {
    format!("bench-{}-returning-{device}", std::process::id())
}

pub(crate) fn topic(device: usize) -> String {
    format!("bench/returning/{device}")
}

/// Whether the device has a queued message at each reconnect.
const fn has_message(device: usize) -> bool {
    device.is_multiple_of(2)
}

/// Whether it ends with DISCONNECT: half of those with a message, and half of those without.
const fn says_goodbye(device: usize) -> bool {
    device % 4 < 2
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { devices, devices_per_second, .. } = self;
        write!(f, "{devices} devices reconnected, {devices_per_second:.0} per second")?;
        if let Some(micros) = self.cpu_micros_per_device {
            write!(f, "\n  broker        {micros:.1} CPU-us per device")?;
        }
        write!(f, "\n  generator     {:.1} CPU-us per device", self.generator_cpu_micros_per_device)
    }
}
