//! `mqtt-bench instructions`: counts the broker's instructions per message or connection with
//! callgrind. Unlike timings, the counts are reproducible on a shared machine.

mod callgrind;
mod forwarded;
mod live_views;
pub(crate) mod workload;

use std::path::PathBuf;

use anyhow::{Context, Result};
use mqtt_client::QoS;

use crate::extensions::guests;
use crate::output::print_head;
use crate::schemas::sample::Sample;
use callgrind::{ProfiledBroker, take_count};
use workload::{Traffic, Work};

const ROWS: [(&str, Work); 5] = [
    ("a QoS 0 message", Work::Messages { qos: QoS::AtMostOnce, is_durable: false }),
    ("a QoS 1 message", Work::Messages { qos: QoS::AtLeastOnce, is_durable: false }),
    ("a QoS 2 message", Work::Messages { qos: QoS::ExactlyOnce, is_durable: false }),
    ("a durable QoS 1 message", Work::Messages { qos: QoS::AtLeastOnce, is_durable: true }),
    ("a connection, opened and closed", Work::Connections),
];

/// Counts the broker's instructions per message and per connection, with valgrind's callgrind.
///
/// The broker has one worker and an ACL file. One client publishes 64 bytes to one subscriber over
/// MQTT 5.0, 50 messages at a time. The count covers all broker threads, and excludes the kernel.
#[derive(Clone, Debug, clap::Args)]
pub struct InstructionsArgs {
    /// The directory with mqtt-broker.
    #[arg(long, default_value = "target/release")]
    binaries: PathBuf,
    /// Directory with a baseline mqtt-broker. The directory's name is the column heading.
    #[arg(long)]
    beside: Option<PathBuf>,
    /// Rounds of each row. A round is 50 messages, or five connections.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rounds: u32,
    /// Also measure a message that one broker forwards to another, summed over both.
    #[arg(long, conflicts_with_all = ["views", "schemas", "extensions", "streams", "devices"])]
    forwarded: bool,
    /// Instead, measure a QoS 0 message with the console's traces and topic tree open, including
    /// their polls.
    #[arg(long, conflicts_with = "beside")]
    views: bool,
    /// Instead, measure a QoS 0 message with and without schemas: 1,000 on other topics, or one
    /// that validates it.
    #[arg(long, conflicts_with_all = ["beside", "views"])]
    schemas: bool,
    /// Instead, measure a QoS 0 message with and without an extension: one on other topics, or one
    /// that reads it.
    #[arg(long, conflicts_with_all = ["beside", "views", "schemas"])]
    extensions: bool,
    /// Instead, measure a message with and without a stream on other topics.
    #[arg(long, conflicts_with_all = ["beside", "views", "schemas", "extensions"])]
    streams: bool,
    /// Instead, measure each row with and without the device registry.
    #[arg(long, conflicts_with_all = ["beside", "views", "schemas", "extensions", "streams"])]
    devices: bool,
}

/// Prints the table.
///
/// # Errors
/// valgrind is missing, a broker doesn't start, or a message doesn't arrive.
pub fn main(args: &InstructionsArgs) -> Result<()> {
    let title = "Broker instructions (callgrind)";
    if args.schemas || args.extensions || args.streams || args.devices {
        print_head(title, &["", "with", "without", "change"]);
        return match (args.schemas, args.extensions) {
            (true, _) => count_schemas(args),
            (_, true) => count_extensions(args),
            _ if args.devices => count_devices(args),
            _ => count_streams(args),
        };
    }
    let other = args.beside.as_ref().map(|dir| dir.file_name().unwrap_or_default());
    match other.map(|name| name.to_string_lossy()) {
        Some(name) => print_head(title, &["", "now", &format!("{name:.8}"), "change"]),
        None => print_head(title, &["", "now"]),
    }
    if args.views {
        for view in live_views::ALL {
            let count = view.count(&args.binaries, args.rounds).context(view.name)?;
            println!("{}", row(view.name, count, None));
        }
        return Ok(());
    }
    for (name, work) in ROWS {
        let count = |binaries: &PathBuf| {
            let broker = ProfiledBroker::start(&binaries.join("mqtt-broker"), "")?;
            count(&broker, work, Traffic::default(), args.rounds).context(name)
        };
        let (now, before) = (count(&args.binaries)?, args.beside.as_ref().map(count).transpose()?);
        println!("{}", row(name, now, before));
    }
    for (name, qos) in forwarded::ROWS.into_iter().filter(|_| args.forwarded) {
        let count = |binaries: &PathBuf| forwarded::count(binaries, qos, args.rounds).context(name);
        let (now, before) = (count(&args.binaries)?, args.beside.as_ref().map(count).transpose()?);
        println!("{}", row(name, now, before));
    }
    Ok(())
}

fn count_schemas(args: &InstructionsArgs) -> Result<()> {
    let (program, work) = (args.binaries.join("mqtt-broker"), ROWS[0].1);
    let print = |name: &str, tables: &str, checked: &str, traffic: Traffic, rounds| -> Result<()> {
        let without = count(&ProfiledBroker::start(&program, "")?, work, traffic.clone(), rounds)?;
        let broker = ProfiledBroker::start(&program, tables)?;
        workload::ensure_checked(broker.address, checked)?;
        println!("{}", row(name, count(&broker, work, traffic, rounds)?, Some(without)));
        Ok(())
    };
    let others = Sample::other_tables(1_000)?;
    for (name, traffic) in [
        ("1,000 schemas on other topics", Traffic::default()),
        ("the same, with a route cache miss", Traffic::uncached()),
    ] {
        print(name, &others, "bench/s999/a", traffic, args.rounds).context(name)?;
    }
    for sample in Sample::ALL {
        let (name, payload) = (sample.to_string(), sample.payload());
        // Large messages are slow under callgrind, and a few are enough.
        let rounds = args.rounds.div_ceil(if payload.len() > 10_000 { 20 } else { 1 });
        print(&name, &sample.table()?, workload::TOPIC, Traffic::of(payload), rounds)
            .context(name)?;
    }
    Ok(())
}

fn count_extensions(args: &InstructionsArgs) -> Result<()> {
    let (program, work) = (args.binaries.join("mqtt-broker"), ROWS[0].1);
    let (dir, other) = (tempfile::tempdir()?, "bench/other");
    let (hooks, plain) = (guests::publish_and_deliver(), Traffic::default);
    for (name, module, topic, traffic) in [
        ("publish and deliver hooks on other topics", hooks.clone(), other, plain()),
        ("the same, with a route cache miss", hooks, other, Traffic::uncached()),
        (guests::BY_WORDS, guests::by_words(), workload::TOPIC, plain()),
        (guests::BY_BYTES, guests::by_bytes(), workload::TOPIC, plain()),
    ] {
        let without =
            count(&ProfiledBroker::start(&program, "")?, work, traffic.clone(), args.rounds)?;
        let broker = ProfiledBroker::start(&program, &guests::table(dir.path(), &module, topic)?)?;
        guests::until_called(broker.address, topic).context(name)?;
        let with = count(&broker, work, traffic, args.rounds).context(name)?;
        println!("{}", row(name, with, Some(without)));
    }
    Ok(())
}

fn count_streams(args: &InstructionsArgs) -> Result<()> {
    let table =
        "[[stream]]\nname = 'other'\ntopics = ['bench/other/#']\nretention.bytes = 100000000\n";
    let program = args.binaries.join("mqtt-broker");
    for ((name, work), traffic) in [
        (ROWS[0], Traffic::default()),
        (("the same, with a route cache miss", ROWS[0].1), Traffic::uncached()),
        (ROWS[3], Traffic::default()),
    ] {
        let without =
            count(&ProfiledBroker::start(&program, "")?, work, traffic.clone(), args.rounds)?;
        let broker = ProfiledBroker::start(&program, table)?;
        crate::brokers::until("the stream is active", || {
            workload::ensure_wanted(broker.address, "bench/other")
        })?;
        println!("{}", row(name, count(&broker, work, traffic, args.rounds)?, Some(without)));
    }
    Ok(())
}

fn count_devices(args: &InstructionsArgs) -> Result<()> {
    let program = args.binaries.join("mqtt-broker");
    for (name, work) in ROWS {
        let [with, without] = [true, false].map(|is_enabled| {
            let broker =
                ProfiledBroker::start(&program, &format!("[devices]\nenabled = {is_enabled}\n"))?;
            count(&broker, work, Traffic::default(), args.rounds).context(name)
        });
        println!("{}", row(name, with?, Some(without?)));
    }
    Ok(())
}

/// Instructions per operation.
fn count(broker: &ProfiledBroker, work: Work, traffic: Traffic, rounds: u32) -> Result<f64> {
    let mut clients = work.connect(broker.address, traffic)?;
    // The first rounds fill caches and grow buffers.
    clients.run(rounds.div_ceil(10))?;
    take_count(broker)?;
    let pieces = clients.run(rounds)?;
    Ok(take_count(broker)? as f64 / f64::from(pieces))
}

fn row(name: &str, now: f64, before: Option<f64>) -> String {
    let beside = |before: f64| format!(" {before:.0} | {:+.1} % |", (now / before - 1.0) * 100.0);
    format!("| {name} | {now:.0} |{}", before.map(beside).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_change_is_relative_to_the_other_commit() {
        assert_eq!(row("a", 1_100.2, Some(1_000.0)), "| a | 1100 | 1000 | +10.0 % |");
        assert_eq!(row("a", 900.0, None), "| a | 900 |");
    }
}
