//! `mqtt-bench streams`: compares a stream with a Kafka topic on writes, replay, seeks and memory.

mod dunlin;
mod kafka;
mod many_readers;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{ValueEnum, value_parser};
use jiff::Timestamp;

use crate::brokers::Brokers;
use crate::integrations::timed;
use crate::output::print_head;
use crate::process::{allow_connections, binaries, usage};
use crate::tally::median;

const PAYLOAD_BYTES: usize = 256;
/// The name of the stream, and of Kafka's topic.
const NAME: &str = "bench";
/// Starts at different times, for each length.
const STARTS: u32 = 20;

/// Compares a stream on one broker with a single-partition topic on one Kafka server.
///
/// One client writes 256-byte messages, and another reads them back. The servers run on loopback,
/// one after the other. Each needs about 350 bytes per message in the temporary directory. Kafka is
/// skipped without Java, kcat and `make test-tools`.
#[derive(Clone, Debug, clap::Args)]
pub struct StreamsArgs {
    /// The servers to measure; default: all.
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Total messages. The first tenth warms the server up, and is measured as the short stream.
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(u32).range(10_000..))]
    messages: u32,
    /// Readers that replay from the first message during live traffic.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u16).range(1..))]
    readers: u16,
    /// The broker's workers; 0: one for each core.
    #[arg(long, default_value_t = 1)]
    workers: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Dunlin, which syncs its Raft log before each PUBACK.
    Dunlin,
    /// Kafka with default settings. It acknowledges from the page cache.
    Kafka,
    /// Kafka that syncs each batch before it acknowledges.
    KafkaSynced,
}

/// A server with one empty stream or topic.
trait Store {
    fn pid(&self) -> Result<u32>;
    /// Appends messages, and waits for their acknowledgements.
    fn write(&self, messages: u32) -> Result<()>;
    /// Reads the first `messages` messages.
    fn replay(&self, messages: u32) -> Result<()>;
    /// How long it takes to connect and to get the first message from a time.
    fn first_from(&self, time: Timestamp) -> Result<Duration>;
}

/// `mqtt-bench streams`.
///
/// # Errors
/// A server does not start, or a message is refused or missing.
pub fn main(args: &StreamsArgs) -> Result<()> {
    allow_connections(args.readers.into())?;
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    for part in if args.parts.is_empty() { Part::value_variants() } else { &args.parts } {
        print_head(&format!("{part:?}, messages of {PAYLOAD_BYTES} B"), &["what", "measured"]);
        if *part == Part::Dunlin {
            let brokers = Brokers::on_loopback(&program, 1, args.workers)?;
            let dunlin = dunlin::Dunlin::new(&brokers)?;
            measure(&dunlin, args.messages)?;
            many_readers::measure(&dunlin, args.readers)?;
        } else if let Some(kafka) = kafka::start(*part == Part::KafkaSynced) {
            measure(&kafka, args.messages)?;
        }
        println!();
    }
    Ok(())
}

fn measure(store: &impl Store, messages: u32) -> Result<()> {
    let (pid, tenth) = (store.pid()?, messages / 10);
    for (more, length) in [(tenth, tenth), (messages - tenth, messages)] {
        let (since, started) = (Timestamp::now(), Instant::now());
        print_rate(&format!("writing, up to {length}"), timed(pid, more, || store.write(more))?);
        // Kafka's client stamps a message long before it is written, so late times have none.
        let step = started.elapsed() / (2 * STARTS);
        let wait = |n| Ok(store.first_from(since + step * n)?.as_secs_f64() * 1e3);
        let waits = (0..STARTS).map(wait).collect::<Result<Vec<_>>>()?;
        let (middle, most) = (median(&waits), waits.iter().copied().fold(0.0, f64::max));
        println!("| seek by time in {length} | {middle:.1} ms, at most {most:.1} ms |");
        print_rate(&format!("replay of {length}"), timed(pid, length, || store.replay(length))?);
        print_memory(&format!("after that, with {length}"), pid)?;
    }
    Ok(())
}

fn print_rate(what: &str, [rate, micros]: [f64; 2]) {
    println!("| {what} | {rate:.0} per second, {micros:.2} µs of server CPU each |");
}

fn print_memory(when: &str, pid: u32) -> Result<()> {
    println!("| memory {when} | {} MB |", usage(pid)?.resident_bytes / 1_000_000);
    Ok(())
}
