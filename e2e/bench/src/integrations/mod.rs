//! `mqtt-bench integrations`: benchmarks of rules, sinks and bridges.

mod bridge;
mod consumer;
mod rules;
mod sinks;
mod stores;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{ValueEnum, value_parser};
use test_kit::Launcher;

use crate::process::{binaries, usage};
use crate::queued::broker::Broker;
use crate::queued::client::Client;
use crate::tally::median;

/// The timeout for messages to arrive, or for a broker to become idle.
const WITHIN: Duration = Duration::from_secs(120);
/// The topic of the messages.
const TOPIC: &str = "devices/pump-17/telemetry";
/// The filter that rules and subscribers use for it.
const FILTER: &str = "devices/+/telemetry";

/// Measures rules that write to PostgreSQL and Kafka, a bridge, and rule overhead per message.
///
/// Starts its own brokers and servers on loopback, counts the messages at their target, and prints
/// Markdown tables. Skips servers that are not installed.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench integrations
  mqtt-bench integrations bridge --messages 1000000 --rounds 1")]
pub struct IntegrationsArgs {
    /// The parts to measure; default: all.
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Messages in a round. The consumer's session drops messages if it falls 65,535 behind.
    #[arg(long, default_value_t = 60_000, value_parser = value_parser!(u32).range(100..=1_000_000))]
    messages: u32,
    /// Rounds, alternating between a table's rows; the median is reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The Mosquitto binary.
    #[arg(long, default_value = "mosquitto", value_name = "PROGRAM")]
    mosquitto: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// From PUBLISH to a row, compared with a consumer; also the memory of queued messages.
    Postgresql,
    /// From PUBLISH to a record, compared with a consumer.
    Kafka,
    /// A bridge, compared with Mosquitto's.
    Bridge,
    /// The cost of a message with 0, 1 and 100 rules.
    Rules,
}

/// `mqtt-bench integrations`.
///
/// # Errors
/// A broker does not start, or a message does not arrive.
pub fn main(args: &IntegrationsArgs) -> Result<()> {
    for part in if args.parts.is_empty() { Part::value_variants() } else { &args.parts } {
        match part {
            Part::Postgresql => sinks::postgresql(args),
            Part::Kafka => sinks::kafka(args),
            Part::Bridge => bridge::run(args),
            Part::Rules => rules::run(args),
        }?;
        println!();
    }
    Ok(())
}

impl IntegrationsArgs {
    /// Starts a broker with these top-level `keys` and further `tables`.
    fn dunlin(&self, keys: &str, tables: &str) -> Result<Broker> {
        let program = binaries(self.binaries.as_deref())?.join("mqtt-broker");
        let mut broker = Broker::new(Launcher::new(program), keys, self.messages as usize);
        broker.append(tables);
        broker.start()?;
        Ok(broker)
    }

    /// Measures the rows alternately, and returns each row's medians.
    fn in_turn<R, const N: usize>(
        &self,
        rows: &[R],
        measure: impl Fn(&R) -> Result<[f64; N]>,
    ) -> Result<Vec<[f64; N]>> {
        let round = |_| rows.iter().map(&measure).collect::<Result<Vec<_>>>();
        let rounds = (0..self.rounds).map(round).collect::<Result<Vec<_>>>()?;
        let middle = |row: usize, figure: usize| {
            median(&Vec::from_iter(rounds.iter().map(|round| round[row][figure])))
        };
        Ok((0..rows.len()).map(|row| std::array::from_fn(|figure| middle(row, figure))).collect())
    }
}

/// Publishes readings in JSON, numbered from 1, and waits for the acknowledgements.
fn publish(broker: SocketAddr, messages: u32) -> Result<()> {
    let mut client = Client::connect(broker, "pump-17", false)?;
    for n in 1..=messages {
        client.publish_text(
            TOPIC,
            format!(r#"{{"n":{n},"temperature":51.5,"pressure":1013,"state":"running"}}"#),
        )?;
    }
    client.wait_for_acknowledgements()
}

/// Messages per second during `work`, and the CPU-µs per message of process `pid`.
pub(crate) fn timed(
    pid: u32,
    messages: u32,
    work: impl FnOnce() -> Result<()>,
) -> Result<[f64; 2]> {
    let (before, start) = (usage(pid)?.cpu, Instant::now());
    work()?;
    let rate = f64::from(messages) / start.elapsed().as_secs_f64();
    Ok([rate, micros_each(usage(pid)?.cpu.saturating_sub(before), messages)])
}

fn micros_each(cpu: Duration, messages: u32) -> f64 {
    cpu.as_secs_f64() * 1e6 / f64::from(messages)
}
