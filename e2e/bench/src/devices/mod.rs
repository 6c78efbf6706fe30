//! `mqtt-bench devices`: many connections, a topic for each, and one message at a time.

mod generator;
mod limits;
mod peers;
mod row;
mod servers;
mod system_calls;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::value_parser;
use futures::FutureExt as _;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use crate::idle_usage::threads;
use crate::output::print_head;
use crate::process::{allow_connections, binaries, runtime};
use crate::tally::median;
use generator::{Deliveries, Generator};
use row::{Pace, ROWS, Row};
use servers::{Kind, Servers};
use system_calls::SystemCalls;

/// The p99 latency that the highest rate must keep.
const P99_MILLIS_MAX: f64 = 50.0;
/// The search for that rate begins here, and doubles it at most this often.
const FIRST_RATE: u32 = 1_250;
const DOUBLINGS_MAX: u32 = 10;

const COLUMNS: [&str; 10] = [
    "Row",
    "Broker",
    "Per second",
    "Cores",
    "CPU µs",
    "System calls",
    "Wake-ups",
    "p50 ms",
    "p99 ms",
    "Missing",
];

/// Measures the cost of a device fleet on Dunlin and its peers. This is the main benchmark.
///
/// Devices and four backends exchange 256 B messages at QoS 1 with MQTT 3.1.1, at a fixed rate.
/// Costs are per delivered message, summed over all brokers. Counting system calls needs perf and
/// the permission to read tracepoints.
#[derive(Clone, Debug, clap::Args)]
pub struct DevicesArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The Mosquitto binary.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// The brokers to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "one,three,mosquitto")]
    brokers: Vec<Kind>,
    /// Only these rows (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = ROWS.map(|row| row.name))]
    only: Vec<String>,
    /// Number of devices.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    devices: u32,
    /// Rounds, alternating between brokers; the median is reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The measured time of a round. Warming up takes a third of it.
    #[arg(long, default_value_t = 6.0)]
    seconds: f64,
    /// Fail if Dunlin's CPU time exceeds a limit, relative to a peer's.
    #[arg(long)]
    strict: bool,
}

/// The numeric columns of one round. Those that were not measured are not finite.
type Figures = [f64; COLUMNS.len() - 2];

/// `mqtt-bench devices`.
///
/// # Errors
/// A broker does not start, refuses a client or delivers nothing; a limit is exceeded with `--strict`.
pub fn main(args: &DevicesArgs) -> Result<()> {
    let length = Duration::try_from_secs_f64(args.seconds).context("--seconds")?;
    ensure!(!length.is_zero(), "--seconds must be above 0");
    allow_connections(args.devices as usize)?;
    let dunlin = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    print_head(&format!("{} devices, medians of {} rounds", args.devices, args.rounds), &COLUMNS);
    let is_chosen = |row: &&Row| args.only.is_empty() || args.only.iter().any(|it| it == row.name);
    let mut exceeded = Vec::new();
    for row in ROWS.iter().filter(is_chosen) {
        let kinds = args.brokers.iter().filter(|kind| row.runs_on(**kind));
        let mut results = Vec::from_iter(kinds.map(|kind| (*kind, Vec::new())));
        for _ in 0..args.rounds {
            for (kind, rounds) in &mut results {
                let program = if *kind == Kind::Mosquitto { &args.mosquitto } else { &dunlin };
                let round = run_round(*kind, program, row, args.devices as usize, length);
                rounds.push(round.with_context(|| format!("{} on {kind:?}", row.name))?);
            }
        }
        let costs = results.iter().map(|(kind, rounds)| (*kind, print_row(row, *kind, rounds)));
        exceeded.extend(limits::exceeded(row.name, &Vec::from_iter(costs)));
    }
    ensure!(!args.strict || exceeded.is_empty(), "{}", exceeded.join("\n"));
    Ok(())
}

/// Prints the medians, and returns that of the CPU time.
fn print_row(row: &Row, kind: Kind, rounds: &[Figures]) -> f64 {
    let column = |at: usize| Vec::from_iter(rounds.iter().map(|figures| figures[at]));
    let cells = [0, 3, 1, 2, 2, 2, 2].into_iter().enumerate().map(|(at, digits)| {
        let value = median(&column(at));
        if value.is_finite() { format!("{value:.digits$}") } else { String::new() }
    });
    let missing: f64 = column(7).iter().sum();
    println!("| {} | {kind:?} | {} | {missing} |", row.name, Vec::from_iter(cells).join(" | "));
    median(&column(2))
}

fn run_round(
    kind: Kind,
    program: &Path,
    row: &Row,
    devices: usize,
    length: Duration,
) -> Result<Figures> {
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let Servers { targets, pids, .. } = &Servers::start(kind, program, row, dir.path())?;
    LocalSet::new().block_on(&runtime()?, async {
        let mut generator = Generator::connect(row, targets, devices).await?;
        let rate = match row.pace {
            Pace::Idle => Some(0),
            Pace::Fixed(rate) => Some(rate),
            Pace::Highest => {
                generator.run(FIRST_RATE, kind.warm_up().max(length / 3)).await?;
                return highest_rate(&mut generator, pids, length).await;
            }
            Pace::Reconnect => None,
        };
        let mut run = async |length| match rate {
            Some(0) => sleep(length).map(|()| Ok(Deliveries::default())).await,
            Some(rate) => generator.run(rate, length).await,
            None => generator.reconnect().await,
        };
        let warm_at = Instant::now() + kind.warm_up();
        while Instant::now() < warm_at {
            run(length / 3).await?;
        }
        // Counting slows the brokers down, so it happens while they warm up.
        let calls = SystemCalls::start(pids);
        let warming = run(length / 3).await;
        let calls = calls.and_then(SystemCalls::count).map_or(f64::NAN, |count| count as f64);
        let calls = calls / warming?.latencies.len() as f64;
        measure(pids, rate, calls, run(length)).await
    })
}

/// Measures one run at `rate`, or one reconnect of all devices.
async fn measure(
    pids: &[u32],
    rate: Option<u32>,
    calls: f64,
    run: impl Future<Output = Result<Deliveries>>,
) -> Result<Figures> {
    let (before, began) = (threads(pids)?, Instant::now());
    let Deliveries { latencies, missing } = run.await?;
    let (after, count) = (threads(pids)?, latencies.len());
    let cpu = after.cpu.saturating_sub(before.cpu);
    let millis = |percent: usize| {
        let latency = latencies.get(count.saturating_sub(1) * percent / 100);
        latency.map_or(f64::NAN, |it| it.as_secs_f64() * 1e3)
    };
    Ok([
        rate.map_or_else(|| count as f64 * 1e3 / millis(100), f64::from),
        cpu.div_duration_f64(began.elapsed()),
        cpu.as_secs_f64() * 1e6 / count as f64,
        calls,
        after.wakes.saturating_sub(before.wakes) as f64 / count as f64,
        millis(50),
        millis(99),
        missing as f64,
    ])
}

/// Measures the highest rate at which every message arrives, and p99 is within the limit.
///
/// Short probes find a rate that is too high. It is then lowered until a whole round holds.
async fn highest_rate(
    generator: &mut Generator<'_>,
    pids: &[u32],
    length: Duration,
) -> Result<Figures> {
    let mut attempt = async |rate, length| {
        let figures = measure(pids, Some(rate), f64::NAN, generator.run(rate, length)).await?;
        let [.., p99, missing] = figures;
        anyhow::Ok((missing == 0.0 && p99 < P99_MILLIS_MAX).then_some(figures))
    };
    let mut rate = FIRST_RATE;
    while rate < FIRST_RATE << DOUBLINGS_MAX && attempt(rate, length / 3).await?.is_some() {
        rate *= 2;
    }
    loop {
        rate -= rate.div_ceil(8);
        ensure!(rate > 0, "no rate keeps p99 under {P99_MILLIS_MAX} ms");
        if attempt(rate, length / 3).await?.is_some()
            && let Some(figures) = attempt(rate, length).await?
        {
            return Ok(figures);
        }
    }
}
