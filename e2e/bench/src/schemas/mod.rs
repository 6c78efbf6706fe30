//! `mqtt-bench schemas`: the cost of schema validation in the broker and in a consumer.

pub(crate) mod sample;

use std::path::PathBuf;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::value_parser;
use mqtt_client::{Packet, QoS, Session};
use test_kit::Launcher;

use crate::instructions::workload::{self, Traffic};
use crate::output::print_head;
use crate::process::{binaries, thread_cpu, usage};
use crate::queued::broker::Broker;
use crate::tally::median;
use sample::{Sample, Validator};

/// Compares the CPU time of schema validation in the broker and in a consumer.
///
/// One client publishes at QoS 0 to one consumer, through a broker with one worker. Either the
/// broker or the consumer validates each message, with the same library. Starts its own brokers on
/// loopback, and prints a Markdown table.
#[derive(Clone, Debug, clap::Args)]
pub struct SchemasArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Seconds per measurement.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Rounds, alternating between broker and consumer validation; the median is reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

/// `mqtt-bench schemas`.
///
/// # Errors
/// A broker does not start or does not check, or a message does not arrive.
pub fn main(args: &SchemasArgs) -> Result<()> {
    let columns =
        ["", "broker", "with the schema", "added", "consumer", "with validation", "added"];
    print_head("CPU-µs per QoS 0 message", &columns);
    for sample in Sample::ALL {
        let round = |_| -> Result<[f64; 6]> {
            let [broker, validating] = measure(args, sample, Some(sample.validator()?))?;
            let [checking, consumer] = measure(args, sample, None)?;
            Ok([broker, checking, checking - broker, consumer, validating, validating - consumer])
        };
        let rounds = (0..args.rounds).map(round).collect::<Result<Vec<_>>>();
        let rounds = rounds.with_context(|| sample.to_string())?;
        let middle =
            |column| median(&Vec::from_iter(rounds.iter().map(|it: &[f64; 6]| it[column])));
        let cells: Vec<_> = (0..6).map(|column| format!("{:.2}", middle(column))).collect();
        println!("| {sample} | {} |", cells.join(" | "));
    }
    Ok(())
}

/// The CPU-µs of the broker and of the consumer for one message. Without a `validator`, the broker checks.
fn measure(args: &SchemasArgs, sample: Sample, validator: Option<Validator>) -> Result<[f64; 2]> {
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let mut broker = Broker::new(Launcher::new(program), "workers = 1", 0);
    if validator.is_none() {
        broker.append(&sample.table()?);
    }
    broker.start()?;
    if validator.is_none() {
        workload::ensure_checked(broker.address, workload::TOPIC)?;
    }
    let mut traffic = Traffic::of(sample.payload());
    let mut consumer = workload::subscribed(broker.address, Session::Clean, QoS::AtMostOnce)?;
    let mut publisher = workload::connect(broker.address, "publisher", Session::Clean)?;
    let (pid, length) = (broker.id(), Duration::from_secs(args.seconds));
    // The publisher is at most three rounds ahead, so the broker drops nothing.
    let (announce, rounds) = mpsc::sync_channel::<u32>(1);
    let consuming = std::thread::spawn(move || -> Result<Duration> {
        for _ in rounds.into_iter().flat_map(|messages| 0..messages) {
            let Packet::Publish(publish) = consumer.receive()?.packet()? else {
                bail!("the consumer expected a PUBLISH");
            };
            let is_valid = validator.as_ref().is_none_or(|is_valid| is_valid(publish.payload));
            ensure!(is_valid, "the consumer got an invalid message");
        }
        thread_cpu()
    });
    let (before, start, mut messages) = (usage(pid)?.cpu, Instant::now(), 0.0);
    while start.elapsed() < length {
        let sent = traffic.publish_round(&mut publisher, QoS::AtMostOnce)?;
        messages += f64::from(sent);
        if announce.send(sent).is_err() {
            break;
        }
    }
    drop(announce);
    let Ok(consumed) = consuming.join() else { bail!("the consumer panicked") };
    let spent = [usage(pid)?.cpu.saturating_sub(before), consumed?];
    Ok(spent.map(|cpu| cpu.as_secs_f64() * 1e6 / messages))
}
