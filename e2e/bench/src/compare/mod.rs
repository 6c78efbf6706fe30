//! `mqtt-bench compare`: runs the same workloads against Dunlin and Mosquitto.

mod broker;
mod limits;
mod measure;
mod row;
pub(crate) mod same_config;
mod table;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::mosquitto;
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
    prints: bool,
}

/// `mqtt-bench compare`.
///
/// # Errors
/// The arguments are invalid, the benchmark fails, or a limit is exceeded with `--strict`.
pub fn main(args: &CompareArgs) -> Result<()> {
    let (rows, effort, programs) = (args.rows()?, args.effort()?, args.programs()?);
    let mosquitto = mosquitto::version(&programs.mosquitto);
    let prints = args.output == Format::Text;
    if prints {
        introduce(&mosquitto, &rows, &effort);
    }
    let results = Comparison { programs, effort, prints }.run(&rows)?;
    if !prints {
        println!("{}", serde_json::to_string_pretty(&results)?);
    }
    let exceeded = limits::exceeded(&results);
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
    fn run(&self, rows: &[Row]) -> Result<Results> {
        let (effort, mut results) = (&self.effort, Results::default());
        let mut shared = Vec::new();
        for row in rows {
            if !matches!(row, Row::Load(_)) {
                shared.clear();
            } else if shared.is_empty() {
                shared = broker::start(&self.programs)?;
            }
            match *row {
                Row::Load(load) => {
                    let figures = measure::load(&load, &shared, effort)?;
                    self.record(&mut results.load, LOAD_HEAD, table::load_row, row, figures)?;
                }
                Row::Idle { connections } => {
                    let figures = self.on_new_brokers(|it| measure::idle(connections, it))?;
                    self.record(&mut results.idle, IDLE_HEAD, table::idle_row, row, figures)?;
                }
                Row::Subscribe { filters } => {
                    let figures =
                        self.on_new_brokers(|it| measure::subscribe(filters, it, effort))?;
                    let (rows, format) = (&mut results.subscribe, table::subscribe_row);
                    self.record(rows, SUBSCRIBE_HEAD, format, row, figures)?;
                }
                Row::Returning { is_durable } => {
                    let (brokers, mqtt) = (self.same_config(is_durable)?, self.programs.mqtt);
                    let figures =
                        same_config::returning(effort.devices, &brokers, mqtt, effort.rounds)?;
                    let (rows, format) = (&mut results.returning, table::returning_row);
                    self.record(rows, RETURNING_HEAD, format, row, figures)?;
                }
                Row::IdleBroker => {
                    let (brokers, mut rows) = (self.same_config(true)?, Vec::new());
                    let figures = brokers.iter().map(|it| same_config::at_rest(effort.rest, it));
                    let figures = figures.collect::<Result<_>>()?;
                    self.record(&mut rows, AT_REST_HEAD, table::at_rest_row, row, figures)?;
                    results.idle_broker = rows.pop();
                }
            }
        }
        Ok(results)
    }

    fn on_new_brokers<F>(&self, measure: impl Fn(&Broker) -> Result<F>) -> Result<Vec<F>> {
        broker::start(&self.programs)?.iter().map(measure).collect()
    }

    fn same_config(&self, persistence: bool) -> Result<Vec<same_config::Broker>> {
        let Programs { binaries, mosquitto, .. } = &self.programs;
        same_config::start(
            &mosquitto::programs(binaries.join("mqtt-broker"), mosquitto),
            persistence,
        )
    }

    /// Adds each broker's `figures` to a table's `rows`, and prints them. The first row also prints
    /// the table's `head`.
    fn record<F>(
        &self,
        rows: &mut Vec<Measured<F>>,
        head: &str,
        format: fn(&Measured<F>) -> String,
        row: &Row,
        figures: Vec<F>,
    ) -> Result<()> {
        let mut figures = figures.into_iter();
        let dunlin = figures.next().context("no broker was measured")?;
        let measured =
            Measured { name: row.name(), title: row.title(), dunlin, mosquitto: figures.next() };
        if self.prints {
            if rows.is_empty() {
                println!("\n{head}");
            }
            println!("{}", format(&measured));
        }
        rows.push(measured);
        Ok(())
    }
}
