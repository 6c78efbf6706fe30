//! `mqtt-bench compare`: runs the same workloads against Dunlin and Mosquitto.

pub(crate) mod broker;
mod limits;
mod measure;
mod row;
pub(crate) mod same_config;
mod table;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::output::Format;
use crate::process::{FILES_RESERVED, raise_open_files};
use crate::target::Version;
use broker::{Broker, Programs};
use measure::Effort;
use row::Row;
use table::{
    AT_REST_HEAD, IDLE_HEAD, LOAD_HEAD, Measured, RETURNING_HEAD, Results, SUBSCRIBE_HEAD,
};

/// Idle connections that are measured when the limit of open files allows.
const MANY_IDLE: usize = 50_000;

/// Benchmarks Dunlin and, if installed, Mosquitto alternately, and prints the cost per message.
///
/// On a shared machine, CPU time per delivered message and its ratio to Mosquitto's in the same run
/// are stable, but throughput is not. Dunlin checks ACLs on every message and has no feature
/// disabled; Mosquitto runs with allow_anonymous and no ACLs. The brokers listen on loopback only
/// and stop when the run ends.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench compare --quick
  mqtt-bench compare --only pairs-qos1,fan-out
  mqtt-bench compare --only idle --idle 20000
  mqtt-bench compare -o json > figures.json")]
pub struct CompareArgs {
    /// Directory with mqtt-operator and mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The Mosquitto binary.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// Only the rows whose names contain one of these words (comma-separated); a whole name means that row alone. Names:
    /// pairs-qos0-64, fan-in-..., fan-out-..., tls-pairs-..., durable-pairs-..., idle-10000, subscribe-100000,
    /// returning-memory, returning-durable, idle-broker.
    #[arg(long, default_value = "")]
    only: String,
    /// One round of one second each, 10,000 connections, 100,000 subscriptions. Takes about four
    /// minutes, and is less precise.
    #[arg(long)]
    quick: bool,
    /// Rounds, alternating between brokers; the median is reported. Default: 3, or 1 with --quick.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Duration of each round, in seconds. Default: 2, or 1 with --quick.
    #[arg(long)]
    seconds: Option<f64>,
    /// Messages delivered per second during the latency measurement.
    #[arg(long, default_value_t = 5_000.0)]
    latency_rate: f64,
    /// The MQTT protocol version.
    #[arg(long, value_enum, default_value = "3.1.1")]
    mqtt: Version,
    /// Numbers of idle connections (comma-separated). Default: 10,000, and 50,000 if the open-file
    /// limit allows.
    #[arg(long, value_delimiter = ',')]
    idle: Vec<usize>,
    /// Numbers of subscriptions (comma-separated). Default: 100,000 and 1,000,000.
    #[arg(long, value_delimiter = ',')]
    subscriptions: Vec<usize>,
    /// Number of devices that resume their sessions.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    devices: u32,
    /// Fail if a regression limit is exceeded.
    #[arg(long)]
    strict: bool,
    /// text prints Markdown tables, json one object at the end.
    #[arg(long, short = 'o', value_enum, default_value = "text")]
    output: Format,
}

impl CompareArgs {
    fn effort(&self) -> Result<Effort> {
        let seconds = self.seconds.unwrap_or(if self.quick { 1.0 } else { 2.0 });
        let length = Duration::try_from_secs_f64(seconds).context("--seconds")?;
        ensure!(!length.is_zero(), "--seconds must be above 0");
        ensure!(self.latency_rate > 0.0, "--latency-rate must be above 0");
        Ok(Effort {
            rounds: self.rounds.unwrap_or(if self.quick { 1 } else { 3 }) as usize,
            warm_up: Duration::from_millis(if self.quick { 200 } else { 500 }),
            length,
            latency_rate: self.latency_rate,
            latency_length: length + length / 2,
            devices: self.devices as usize,
            rest: Duration::from_secs(if self.quick { 4 } else { 10 }),
        })
    }

    fn rows(&self) -> Result<Vec<Row>> {
        let allowed = raise_open_files(MANY_IDLE as u64 + 2 * FILES_RESERVED + 512);
        let many = !self.quick && allowed > MANY_IDLE as u64 + FILES_RESERVED;
        let idle = match self.idle.as_slice() {
            [] if many => &[10_000, MANY_IDLE][..],
            [] => &[10_000],
            given => given,
        };
        let subscriptions = match self.subscriptions.as_slice() {
            [] if self.quick => &[100_000][..],
            [] => &[100_000, 1_000_000],
            given => given,
        };
        row::rows(&self.only, idle, subscriptions)
    }

    fn programs(&self) -> Result<Programs> {
        let binaries = crate::process::binaries(self.binaries.as_deref())?;
        Ok(Programs { binaries, mosquitto: self.mosquitto.clone(), mqtt: self.mqtt })
    }
}

struct Comparison {
    programs: Programs,
    effort: Effort,
    with_mosquitto: bool,
    prints: bool,
    results: Results,
}

/// `mqtt-bench compare`.
///
/// # Errors
/// The arguments are invalid, the benchmark fails, or a limit is exceeded with `--strict`.
pub fn main(args: &CompareArgs) -> Result<()> {
    let (rows, effort, programs) = (args.rows()?, args.effort()?, args.programs()?);
    let mosquitto = broker::mosquitto_version(&programs);
    let prints = args.output == Format::Text;
    if prints {
        introduce(&mosquitto, &rows, &effort);
    }
    let with_mosquitto = mosquitto.is_ok();
    let mut comparison =
        Comparison { programs, effort, with_mosquitto, prints, results: Results::default() };
    comparison.run(&rows)?;
    if !prints {
        println!("{}", serde_json::to_string_pretty(&comparison.results)?);
    }
    let exceeded = limits::exceeded(&comparison.results);
    ensure!(!args.strict || exceeded.is_empty(), "{}", exceeded.join("\n"));
    Ok(())
}

fn introduce(mosquitto: &Result<String>, rows: &[Row], effort: &Effort) {
    match mosquitto {
        Ok(version) => println!(
            "Dunlin {} checks ACLs on every message; Mosquitto {version} runs with allow_anonymous and no ACLs.",
            env!("CARGO_PKG_VERSION")
        ),
        Err(why) => println!("Skipping Mosquitto: {why:#} (apt-get install mosquitto)"),
    }
    let longest = row::estimate(
        rows,
        effort.warm_up + effort.length,
        effort.rounds as u32,
        effort.warm_up + effort.latency_length,
    );
    println!(
        "{} rows, medians of {} alternating rounds of {:.1} s; latency at {:.0} delivered messages \
         per second; about {:.0} minutes.",
        rows.len(),
        effort.rounds,
        effort.length.as_secs_f64(),
        effort.latency_rate,
        (longest.as_secs_f64() / 60.0).ceil()
    );
}

impl Comparison {
    /// Load rows share one pair of brokers. Memory measurements start new brokers.
    fn run(&mut self, rows: &[Row]) -> Result<()> {
        let load: Vec<_> = rows
            .iter()
            .filter_map(|row| if let Row::Load(load) = row { Some((row, load)) } else { None })
            .collect();
        if !load.is_empty() {
            self.head(LOAD_HEAD);
            self.with_brokers(|this, brokers| {
                for (row, load) in load {
                    let figures = measure::load(load, brokers, &this.effort)?;
                    let measured = measured(row, figures)?;
                    this.line(&table::load_row(&measured));
                    this.results.load.push(measured);
                }
                Ok(())
            })?;
        }
        for row in rows {
            match row {
                Row::Load(_) => {}
                Row::Idle { connections } => self.idle(row, *connections)?,
                Row::Subscribe { filters } => self.subscribe(row, *filters)?,
                Row::Returning { is_durable } => self.returning(row, *is_durable)?,
                Row::IdleBroker => self.at_rest(row)?,
            }
        }
        Ok(())
    }

    fn idle(&mut self, row: &Row, connections: usize) -> Result<()> {
        if self.results.idle.is_empty() {
            self.head(IDLE_HEAD);
        }
        self.with_brokers(|this, brokers| {
            let figures = brokers.iter().map(|broker| measure::idle(connections, broker));
            let measured = measured(row, figures.collect::<Result<_>>()?)?;
            this.line(&table::idle_row(&measured));
            this.results.idle.push(measured);
            Ok(())
        })
    }

    fn subscribe(&mut self, row: &Row, filters: usize) -> Result<()> {
        if self.results.subscribe.is_empty() {
            self.head(SUBSCRIBE_HEAD);
        }
        self.with_brokers(|this, brokers| {
            let effort = this.effort;
            let figures = brokers.iter().map(|broker| measure::subscribe(filters, broker, &effort));
            let measured = measured(row, figures.collect::<Result<_>>()?)?;
            this.line(&table::subscribe_row(&measured));
            this.results.subscribe.push(measured);
            Ok(())
        })
    }

    fn returning(&mut self, row: &Row, is_durable: bool) -> Result<()> {
        if self.results.returning.is_empty() {
            self.head(RETURNING_HEAD);
        }
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let brokers =
            same_config::start(&self.programs, dir.path(), self.with_mosquitto, is_durable)?;
        let figures = same_config::returning(self.effort.devices, &brokers, self.effort.rounds)?;
        let measured = measured(row, figures)?;
        self.line(&table::returning_row(&measured));
        self.results.returning.push(measured);
        Ok(())
    }

    fn at_rest(&mut self, row: &Row) -> Result<()> {
        self.head(AT_REST_HEAD);
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let brokers = same_config::start(&self.programs, dir.path(), self.with_mosquitto, true)?;
        let figures = brokers.iter().map(|broker| same_config::at_rest(self.effort.rest, broker));
        let measured = measured(row, figures.collect::<Result<_>>()?)?;
        self.line(&table::at_rest_row(&measured));
        self.results.idle_broker = Some(measured);
        Ok(())
    }

    fn with_brokers(
        &mut self,
        measure: impl FnOnce(&mut Self, &[Broker]) -> Result<()>,
    ) -> Result<()> {
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let brokers = broker::start(&self.programs, dir.path(), self.with_mosquitto)?;
        measure(self, &brokers)
    }

    fn head(&self, head: &str) {
        self.line(&format!("\n{head}"));
    }

    fn line(&self, line: &str) {
        if self.prints {
            println!("{line}");
        }
    }
}

fn measured<F>(row: &Row, figures: Vec<F>) -> Result<Measured<F>> {
    let mut figures = figures.into_iter();
    let dunlin = figures.next().context("no broker was measured")?;
    Ok(Measured { name: row.name(), title: row.title(), dunlin, mosquitto: figures.next() })
}
