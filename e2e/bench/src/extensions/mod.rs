//! `mqtt-bench extensions`: an extension's cost compared with a Mosquitto plugin, and the latency
//! that a CPU-heavy extension adds for other clients.

pub(crate) mod guests;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::value_parser;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Message, Packet, PacketId, QoS, Session, request};
use test_kit::Launcher;

use crate::instructions::workload::{self, Connection, TOPIC, Traffic, Work};
use crate::output::print_head;
use crate::process::{binaries, usage};
use crate::queued::broker::Broker;
use crate::tally::{Latency, Tally, median};
use crate::{idle_usage, mosquitto};
use guests::{EDITED, PAYLOAD};

/// The topic of the greedy module.
const GREEDY_TOPIC: &str = "bench/greedy";
/// Between two round trips.
const PAUSE: Duration = Duration::from_millis(1);

/// Measures the CPU time that an extension adds per message, compared with a Mosquitto plugin.
///
/// One client publishes 64 bytes at QoS 0 to one subscriber, through a broker with one worker. Then
/// another client's round trips are timed while a module uses nearly all its fuel. Starts its own
/// brokers on loopback, and prints Markdown tables. Skips rows whose tools are missing: clang with
/// wasi-libc, and Mosquitto with its headers.
#[derive(Clone, Debug, clap::Args)]
pub struct ExtensionsArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The Mosquitto 2.0 binary.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// Seconds per measurement. Round trips are timed for four times as long.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Rounds, alternating between brokers; the median is reported.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

struct Row {
    name: &'static str,
    broker: Launcher,
    idle_bytes: u64,
    /// The CPU-µs of a message in each round.
    micros: Vec<f64>,
}

/// `mqtt-bench extensions`.
///
/// # Errors
/// Dunlin does not start or does not call its module, or a message does not arrive as it should.
pub fn main(args: &ExtensionsArgs) -> Result<()> {
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let length = Duration::from_secs(args.seconds);
    let mut groups = start_all(&program, &args.mosquitto)?;
    for _ in 0..args.rounds {
        for row in groups.iter_mut().flatten() {
            row.micros.push(cpu_micros(&row.broker, length).context(row.name)?);
        }
    }
    let columns = ["", "CPU-µs", "added", "idle anonymous memory, KiB"];
    print_head("A 64-byte message at QoS 0", &columns);
    for group in groups {
        for row in &group {
            let added =
                row.micros.iter().zip(&group[0].micros).map(|(with, without)| with - without);
            let (micros, added) = (median(&row.micros), median(&Vec::from_iter(added)));
            println!("| {} | {micros:.2} | {added:.2} | {} |", row.name, row.idle_bytes >> 10);
        }
    }
    println!();
    beside_a_greedy_guest(&program, 4 * length)
}

/// Starts the Dunlin and Mosquitto rows. The first of each is the baseline.
fn start_all(program: &Path, mosquitto: &Path) -> Result<[Vec<Row>; 2]> {
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let with = |module: Vec<u8>| dunlin(program, Some((&module[..], TOPIC)));
    let mut ours = vec![
        Row::new("Dunlin without an extension", dunlin(program, None)?, PAYLOAD)?,
        Row::new(guests::BY_WORDS, with(guests::by_words())?, PAYLOAD)?,
        Row::new(guests::BY_BYTES, with(guests::by_bytes())?, PAYLOAD)?,
    ];
    match guests::edit_module(dir.path()) {
        Ok(module) => ours.push(Row::new("a hook that edits JSON", with(module)?, EDITED)?),
        Err(error) => println!("skipping the JSON edit: {error:#}\n"),
    }
    let start = |plugin: PathBuf| -> Result<[Launcher; 2]> {
        let without = "allow_anonymous true\nset_tcp_nodelay true\n";
        let with = format!("{without}plugin {}\n", plugin.display());
        Ok([mosquitto::start(mosquitto, without)?, mosquitto::start(mosquitto, &with)?])
    };
    let theirs = match guests::edit_plugin(dir.path()).and_then(start) {
        Ok([without, with]) => vec![
            Row::new("Mosquitto without a plugin", without, PAYLOAD)?,
            Row::new("a C plugin with the same JSON edit", with, EDITED)?,
        ],
        Err(error) => {
            println!("skipping Mosquitto: {error:#}\n");
            Vec::new()
        }
    };
    Ok([ours, theirs])
}

/// Starts Dunlin, with a module on a topic or without any.
fn dunlin(program: &Path, extension: Option<(&[u8], &str)>) -> Result<Launcher> {
    let mut broker = Broker::new(Launcher::new(program), "workers = 1", 0);
    if let Some((module, topic)) = extension {
        broker.append(&guests::table(broker.directory.path(), module, topic)?);
    }
    broker.start()?;
    if let Some((_, topic)) = extension {
        guests::until_called(broker.address, topic)?;
    }
    Ok(broker.launcher)
}

impl Row {
    /// Checks that a message arrives as `wanted`, and records the idle memory usage.
    fn new(name: &'static str, broker: Launcher, wanted: &str) -> Result<Self> {
        let mut client = workload::subscribed(broker.address, Session::Clean, QoS::AtMostOnce)?;
        round_trip(&mut client, wanted).context(name)?;
        drop(client);
        let idle_bytes = idle_usage::watch(broker.id(), Duration::from_secs(1))?.anonymous_bytes;
        Ok(Self { name, broker, idle_bytes, micros: Vec::new() })
    }
}

/// A subscriber publishes, and gets its own message.
fn round_trip(client: &mut Connection, wanted: &str) -> Result<()> {
    let message = Message::new(TOPIC, PAYLOAD.as_bytes(), QoS::AtMostOnce);
    request::publish(V5, PacketId::MIN, message, client.output())?;
    match client.receive()?.packet()? {
        Packet::Publish(publish) if publish.payload == wanted.as_bytes() => Ok(()),
        other => bail!("expected {wanted}, received {other:?}"),
    }
}

/// The broker's CPU-µs for one message.
fn cpu_micros(broker: &Launcher, length: Duration) -> Result<f64> {
    let work = Work::Messages { qos: QoS::AtMostOnce, is_durable: false };
    let mut clients = work.connect(broker.address, Traffic::of(PAYLOAD.into()))?;
    clients.run(100)?;
    let (before, start, mut messages) = (usage(broker.id())?.cpu, Instant::now(), 0.0);
    while start.elapsed() < length {
        messages += f64::from(clients.run(10)?);
    }
    Ok(usage(broker.id())?.cpu.saturating_sub(before).as_secs_f64() * 1e6 / messages)
}

fn beside_a_greedy_guest(program: &Path, length: Duration) -> Result<()> {
    let broker = dunlin(program, Some((&guests::greedy()[..], GREEDY_TOPIC)))?;
    let (address, is_over) = (broker.address, AtomicBool::new(false));
    let alone = round_trips(address, length)?;
    let (beside, calls) = std::thread::scope(|scope| {
        let publishing = scope.spawn(|| publish_until(address, &is_over));
        let beside = round_trips(address, length);
        is_over.store(true, Relaxed);
        (beside, publishing.join())
    });
    let Ok(calls) = calls else { bail!("the publisher panicked") };
    let columns = ["", "median", "99th percentile", "longest"];
    print_head("Another client's round trip, in µs", &columns);
    let busy = format!("during {} calls that each use 95 % of their fuel", calls?);
    for (name, Latency { p50, p99, max, .. }) in [("alone", alone), (busy.as_str(), beside?)] {
        println!("| {name} | {p50:.0} | {p99:.0} | {max:.0} |");
    }
    Ok(())
}

/// Keeps the greedy module busy, and returns its call count.
fn publish_until(address: SocketAddr, is_over: &AtomicBool) -> Result<u32> {
    let (mut publisher, mut calls) = (workload::connect(address, "greedy", Session::Clean)?, 0);
    while !is_over.load(Relaxed) {
        let reason = workload::acknowledged(&mut publisher, GREEDY_TOPIC, PAYLOAD.as_bytes())?;
        ensure!(!reason.is_error(), "the CPU-heavy module failed: {reason:?}");
        calls += 1;
    }
    Ok(calls)
}

fn round_trips(address: SocketAddr, length: Duration) -> Result<Latency> {
    let mut client = workload::subscribed(address, Session::Clean, QoS::AtMostOnce)?;
    let (mut tally, start) = (Tally::new()?, Instant::now());
    while start.elapsed() < length {
        std::thread::sleep(PAUSE);
        let sent = Instant::now();
        round_trip(&mut client, PAYLOAD)?;
        tally.record(sent.elapsed().as_nanos() as u64);
    }
    Ok(tally.latency())
}
