//! `mqtt-bench subscribe`: CPU time and memory per subscription, and the effect on message cost.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use mqtt_client::{Options, PacketId, ReasonCode, request};
use serde::Serialize;

use crate::load;
use crate::output::OutputArgs;
use crate::process::{SETTLES_WITHIN, allow_connections, runtime, settled};
use crate::target::{Connection, Target, TargetArgs};
use crate::template::qos_of;

/// Connections that subscribe at a time.
pub(crate) const SUBSCRIBING: usize = 16;
/// Filters of one SUBSCRIBE.
pub(crate) const FILTERS_PER_PACKET: usize = 100;
/// Longest filter: its length has two bytes.
const FILTER_BYTES_MAX: usize = 65_535;

/// Adds many distinct subscriptions, and reports the cost per subscription and the effect on
/// message cost.
///
/// Message cost is measured with 10 publishers and 10 subscribers, before and after adding the
/// subscriptions, none of which matches.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench subscribe --filters 1000000 --pid $(pidof mosquitto)
  mqtt-bench subscribe --filter 'site/{n}/+/#' --filters 10000")]
pub struct SubscribeArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of distinct topic filters.
    #[arg(long, short = 'n', default_value_t = 100_000)]
    filters: usize,
    /// Connections to spread the filters over; default: one per 1,000 filters, to stay within
    /// broker limits.
    #[arg(long)]
    connections: Option<usize>,
    /// The filter template; {n} is replaced by a number.
    #[arg(long, default_value = "bench/filters/{n}/+")]
    filter: String,
    /// QoS of the subscriptions.
    #[arg(long, short = 'q', default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Seconds of load before and after; 0 skips the load.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    #[command(flatten)]
    output: OutputArgs,
}

/// The cost of subscriptions.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Filters that were subscribed to.
    pub filters: usize,
    /// Connections that hold them.
    pub connections: usize,
    /// Seconds from the first SUBSCRIBE to the last SUBACK.
    pub seconds: f64,
    /// Subscriptions added per second.
    pub subscriptions_per_second: f64,
    /// Broker CPU-microseconds per subscription, if its process ID is known.
    pub cpu_micros_per_subscription: Option<f64>,
    /// Broker memory per subscription in bytes, if its process ID is known.
    pub bytes_per_subscription: Option<f64>,
    /// The load results before subscribing.
    pub load_before: Option<load::Report>,
    /// The load results after subscribing.
    pub load_after: Option<load::Report>,
}

/// The benchmark's settings.
#[derive(Clone)]
pub struct Settings {
    /// The broker.
    pub target: Target,
    /// The broker's process ID, if it is local.
    pub pid: Option<u32>,
    /// How many filters, at least 1.
    pub filters: usize,
    /// Connections to spread the filters over, at least 1.
    pub connections: usize,
    /// The filters; `{n}` stands for a number.
    pub filter: String,
    /// QoS of the subscriptions.
    pub qos: u8,
    /// Load before and after; zero for none.
    pub load: Duration,
}

/// `mqtt-bench subscribe`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &SubscribeArgs) -> Result<()> {
    ensure!(args.filter.contains("{n}"), "--filter needs {{n}}: the filters must differ");
    ensure!(args.filter.len() < FILTER_BYTES_MAX / 2, "--filter is too long");
    let filters = args.filters.max(1);
    let report = run(&Settings {
        target: args.target.target()?,
        pid: args.target.pid,
        filters,
        connections: args.connections.unwrap_or_else(|| filters.div_ceil(1000)).clamp(1, filters),
        filter: args.filter.clone(),
        qos: args.qos,
        load: Duration::try_from_secs_f64(args.seconds).context("--seconds")?,
    })?;
    args.output.print(&report)
}

/// Subscribes, measures, and closes the connections.
///
/// # Errors
/// The limit of open files is too low, a connection could not be opened, or a filter was refused.
pub fn run(settings: &Settings) -> Result<Report> {
    allow_connections(settings.connections)?;
    let load = |settings: &Settings| {
        (!settings.load.is_zero()).then(|| load::run(&load_settings(settings))).transpose()
    };
    let load_before = load(settings)?;
    let (held, mut report) = runtime()?.block_on(measure(settings))?;
    report.load_before = load_before;
    report.load_after = load(settings)?;
    drop(held);
    Ok(report)
}

fn load_settings(settings: &Settings) -> load::Settings {
    let (target, pids) = (settings.target.clone(), Vec::from_iter(settings.pid));
    let warm_up = settings.load.min(Duration::from_millis(500));
    let topic = settings.filter.split('/').next().unwrap_or("bench").to_owned();
    load::Settings { topic, ..load::Settings::pairs(target, pids, warm_up, settings.load) }
}

async fn measure(settings: &Settings) -> Result<(Vec<Connection>, Report)> {
    let mut connections = open_all(settings).await?;
    // The connections are not part of the cost of a subscription.
    let before = match settings.pid {
        Some(pid) => Some(settled(pid, SETTLES_WITHIN).await?),
        None => None,
    };
    let began = Instant::now();
    subscribe_all(settings, &mut connections).await?;
    let seconds = began.elapsed().as_secs_f64();
    let count = settings.filters as f64;
    let (mut cpu, mut bytes) = (None, None);
    if let (Some(pid), Some(before)) = (settings.pid, before) {
        let after = settled(pid, SETTLES_WITHIN).await?;
        cpu = Some(after.cpu.saturating_sub(before.cpu).as_secs_f64() * 1e6 / count);
        bytes = Some((after.resident_bytes as f64 - before.resident_bytes as f64) / count);
    }
    let report = Report {
        filters: settings.filters,
        connections: settings.connections,
        seconds,
        subscriptions_per_second: count / seconds,
        cpu_micros_per_subscription: cpu,
        bytes_per_subscription: bytes,
        load_before: None,
        load_after: None,
    };
    Ok((connections, report))
}

/// Opens the connections that will hold the filters.
pub(crate) async fn open_all(settings: &Settings) -> Result<Vec<Connection>> {
    let open = async |n| {
        let client_id = format!("bench-{}-filters-{n}", std::process::id());
        Ok(settings.target.connect(n, Options::new(&client_id)).await?.0)
    };
    futures::stream::iter(0..settings.connections)
        .map(open)
        .buffered(SUBSCRIBING)
        .try_collect()
        .await
}

/// Subscribes each connection to its share of the filters.
pub(crate) async fn subscribe_all(
    settings: &Settings,
    connections: &mut [Connection],
) -> Result<()> {
    futures::stream::iter(connections.iter_mut().enumerate())
        .map(|(n, connection)| subscribe_one(settings, n, connection))
        .buffer_unordered(SUBSCRIBING)
        .try_collect()
        .await
}

/// Subscribes connection `n` to its share of the filters, one packet after the other.
async fn subscribe_one(settings: &Settings, n: usize, connection: &mut Connection) -> Result<()> {
    let (version, qos) = (connection.version(), qos_of(settings.qos)?);
    let share = |n: usize| settings.filters * n / settings.connections;
    let (mut next, end) = (share(n), share(n + 1));
    let mut packet_id = PacketId::MIN;
    while next < end {
        let until = end.min(next + FILTERS_PER_PACKET);
        let filters: Vec<String> =
            (next..until).map(|n| settings.filter.replace("{n}", &n.to_string())).collect();
        request::subscribe(version, packet_id, &filters, qos, connection.output())?;
        packet_id = packet_id.next();
        let codes = connection
            .receive()
            .await
            .and_then(|frame| frame.suback())
            .with_context(|| format!("cannot subscribe to the batch from {}", filters[0]))?;
        if let Some(code) = codes.iter().find(|code| code.is_error()).map(ReasonCode::as_u8) {
            anyhow::bail!(
                "the broker rejected a filter between {} and {} with code {code:#04x}: check this \
                 user's ACLs and the subscription limit per connection (--connections)",
                filters[0],
                filters[filters.len() - 1]
            );
        }
        next = until;
    }
    Ok(())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} subscriptions on {} connections in {:.1} s, {:.0} per second",
            self.filters, self.connections, self.seconds, self.subscriptions_per_second
        )?;
        if let Some(micros) = self.cpu_micros_per_subscription {
            write!(f, "\n  broker        {micros:.2} CPU-us per subscription")?;
        }
        if let Some(bytes) = self.bytes_per_subscription {
            write!(f, "\n  memory        {bytes:.0} bytes per subscription")?;
        }
        for (when, load) in [("before", &self.load_before), ("after", &self.load_after)] {
            if let Some(load) = load {
                write!(f, "\n{when}: {load}")?;
            }
        }
        Ok(())
    }
}
