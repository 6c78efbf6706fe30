//! `mqtt-bench cluster`: measures durable messages, forwarding, leader failover, a second worker
//! and reconnecting devices. The brokers run on loopback, with mutual TLS between them.

mod failover;
mod reconnect;
mod row;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;

use crate::brokers::Brokers;
use crate::load::{self, Plan, Report, Spread, Topology};
use crate::output::Format;
use crate::tally::median;
use crate::target::Version;
use reconnect::Returning;
use row::{Case, Failover, Measured};

/// Timeout for finding the leader.
const LEADS_WITHIN: Duration = Duration::from_secs(2);

/// Benchmarks a three-broker cluster. CPU time is the sum over the broker processes, and excludes
/// the load generator.
///
/// Peer links use TLS; clients use it with --tls. The brokers listen on loopback only and stop when
/// the run ends.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench cluster --only durable,failover
  mqtt-bench cluster --only workers --seconds 5 --rounds 5
  mqtt-bench cluster -o json > cluster.json")]
pub struct ClusterArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Only these parts (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Rounds per workload; the median is reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Duration of each round, in seconds.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Number of times to kill the leader.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    kills: u32,
    /// Number of devices that resume their sessions.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    devices: u32,
    /// Use TLS for client connections too.
    #[arg(long)]
    tls: bool,
    /// Fail if a performance target is missed.
    #[arg(long)]
    strict: bool,
    /// text prints Markdown tables, json one object at the end.
    #[arg(long, short = 'o', value_enum, default_value = "text")]
    output: Format,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// QoS 1 to durable sessions, acknowledged once a quorum has written it to disk.
    Durable,
    /// Forwarding between brokers, compared with delivery on one broker.
    Forward,
    /// Time from killing the leader until a durable message is acknowledged again.
    Failover,
    /// One broker with one worker and with two.
    Workers,
    /// Devices resume their sessions, each time on a different broker.
    Returning,
}

#[derive(Debug, Default, Serialize)]
struct Results {
    load: Vec<Measured>,
    failover: Option<Failover>,
    returning: Option<Returning>,
}

impl Results {
    fn missed(&self) -> Vec<String> {
        let load = self.load.iter().flat_map(Measured::missed);
        let returning = self.returning.iter().flat_map(Returning::missed);
        load.chain(self.failover.as_ref().and_then(Failover::missed)).chain(returning).collect()
    }
}

struct Bench<'a> {
    args: &'a ClusterArgs,
    program: PathBuf,
    length: Duration,
    results: Results,
}

/// `mqtt-bench cluster`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &ClusterArgs) -> Result<()> {
    let binaries = crate::process::binaries(args.binaries.as_deref())?;
    let length = Duration::try_from_secs_f64(args.seconds).context("--seconds")?;
    ensure!(!length.is_zero(), "--seconds must be above 0");
    let program = binaries.join("mqtt-broker");
    let mut bench = Bench { args, program, length, results: Results::default() };
    bench.run()?;
    if args.output == Format::Json {
        println!("{}", serde_json::to_string_pretty(&bench.results)?);
    }
    let missed = bench.results.missed();
    if !missed.is_empty() {
        eprintln!("missed targets: {}", missed.join("; "));
    }
    ensure!(missed.is_empty() || !args.strict, "{} targets were missed", missed.len());
    Ok(())
}

impl Bench<'_> {
    fn wants(&self, part: Part) -> bool {
        self.args.only.is_empty() || self.args.only.contains(&part)
    }

    fn line(&self, line: &str) {
        if self.args.output == Format::Text {
            println!("{line}");
        }
    }

    fn run(&mut self) -> Result<()> {
        let parts = [Part::Durable, Part::Forward];
        if parts.iter().any(|part| self.wants(*part)) {
            let brokers = Brokers::on_loopback(&self.program, 3, 0)?;
            self.line(&format!("\n{}", row::LOAD_HEAD));
            if self.wants(Part::Durable) {
                self.cases(&brokers, &row::durable())?;
            }
            if self.wants(Part::Forward) {
                self.cases(&brokers, &row::forward())?;
            }
        }
        if self.wants(Part::Workers) {
            self.line(&format!("\n{}", row::LOAD_HEAD));
            for workers in [1, 2] {
                let brokers = Brokers::on_loopback(&self.program, 1, workers)?;
                self.cases(&brokers, &row::workers(workers))?;
            }
        }
        if self.wants(Part::Returning) {
            let brokers = Brokers::on_loopback(&self.program, 3, 0)?;
            let figures = reconnect::measure(&brokers, self.args)?;
            self.line(&format!("\n{}\n{}", reconnect::HEAD, figures.line()));
            self.results.returning = Some(figures);
        }
        if self.wants(Part::Failover) {
            let mut brokers = Brokers::on_loopback(&self.program, 3, 0)?;
            let figures = failover::measure(&mut brokers, self.args.kills, self.args.tls)?;
            self.line(&format!("\n{}\n{}", row::FAILOVER_HEAD, row::failover_row(&figures)));
            self.results.failover = Some(figures);
        }
        Ok(())
    }

    fn cases(&mut self, brokers: &Brokers, cases: &[Case]) -> Result<()> {
        for case in cases {
            let settings = self.settings(brokers, case)?;
            let reports: Vec<Report> = (0..self.args.rounds)
                .map(|_| load::run(&settings).with_context(|| case.name.clone()))
                .collect::<Result<_>>()?;
            let measured = measured(case, &reports, &self.results.load);
            self.line(&row::load_row(&measured));
            self.results.load.push(measured);
        }
        Ok(())
    }

    fn settings(&self, brokers: &Brokers, case: &Case) -> Result<load::Settings> {
        let count = brokers.nodes.len();
        let target = |ordinal| brokers.target(ordinal, self.args.tls, Version::V5);
        let targets = |first: usize, step: usize| {
            (0..count).map(|n| target((first + n * step) % count)).collect::<Result<Vec<_>>>()
        };
        // The leader has extra load, so compared workloads publish to the same broker.
        let leader = brokers.leader(LEADS_WITHIN).context("no Raft leader")?;
        let (publishers, subscribers) = match case.route {
            row::Route::All => (targets(0, 1)?, targets(1, 1)?),
            row::Route::Local => (vec![target(leader)?], vec![target(leader)?]),
            row::Route::Across => (vec![target(leader)?], vec![target((leader + 1) % count)?]),
            row::Route::Lone => {
                (vec![target((leader + 1) % count)?], vec![target((leader + 2) % count)?])
            }
        };
        Ok(load::Settings {
            spread: Some(Spread { publishers, subscribers }),
            plan: Plan::new(Topology::Pairs, case.pairs, case.pairs)?,
            qos: case.qos,
            is_durable: case.is_durable,
            payload_bytes: case.payload_bytes,
            window: Some(case.window),
            rate: case.rate,
            ..load::Settings::pairs(target(0)?, brokers.pids(), Duration::from_secs(1), self.length)
        })
    }
}

/// The medians of the rounds. `before` contains the baseline case.
fn measured(case: &Case, reports: &[Report], before: &[Measured]) -> Measured {
    let of = |value: fn(&Report) -> f64| median(&reports.iter().map(value).collect::<Vec<_>>());
    let cost = of(|report| report.broker.map_or(0.0, |broker| broker.cpu_micros_per_message));
    let compared = case.compared_with.as_ref();
    let other = compared.and_then(|name| before.iter().find(|row| row.name == *name));
    Measured {
        name: case.name.clone(),
        title: case.title.clone(),
        cpu_micros_per_message: cost,
        cpu_micros_bar: case.bar,
        ratio: other.map(|other| cost / other.cpu_micros_per_message),
        ratio_bar: case.ratio_bar,
        cores: of(|report| report.broker.map_or(0.0, |broker| broker.cores)),
        cores_bar: case.cores_bar,
        messages_per_second: of(|report| report.messages_per_second),
        p50_micros: of(|report| report.latency_micros.p50),
        p50_micros_bar: case.p50_bar,
        p99_micros: of(|report| report.latency_micros.p99),
        generator_cpu_micros_per_message: of(|report| report.generator_cpu_micros_per_message),
        lost: reports.iter().map(|report| report.lost).sum(),
        skipped: reports.iter().map(|report| report.skipped).sum(),
    }
}
