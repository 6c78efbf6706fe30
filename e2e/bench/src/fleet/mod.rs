//! The figures of a large fleet on three brokers, each beside its goal.

mod connections;
mod deaths;
mod metrics;
mod plan;
pub(crate) mod queues;
pub(crate) mod rig;
mod sessions;
mod table;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::{ValueEnum, value_parser};

use crate::process::binaries;
use rig::Rig;
use table::Table;

/// Measures what millions of devices cost three brokers, and prints each figure beside its goal.
///
/// Each part starts its own cluster on loopback. Most clients live in the memory of mqtt-broker-fleet, so they need no sockets.
/// The default sizes need about 16 GB of memory, and 30 GB of disk in TMPDIR.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench fleet --only sessions,broadcast --sessions 1000000
  mqtt-bench fleet --only deaths,wills --clients 150000")]
pub struct FleetArgs {
    /// The folder with mqtt-broker, mqtt-broker-fleet and mqtt-operator; default: this program's own.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Only these parts (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Workers of each broker.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u16).range(1..=32))]
    workers: u16,
    /// Filters of another broker's clients.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(1..))]
    filters: u32,
    /// Clients with real sockets: idle ones, and those that return.
    #[arg(long, default_value_t = 15_000, value_parser = value_parser!(u32).range(1..))]
    connections: u32,
    /// Absent sessions.
    #[arg(long, default_value_t = 3_000_000, value_parser = value_parser!(u32).range(1..))]
    sessions: u32,
    /// Connected clients of the whole cluster when a broker dies. Each has a filter and a will.
    #[arg(long, default_value_t = 1_500_000, value_parser = value_parser!(u32).range(3..))]
    clients: u32,
    /// The percentage of those clients with durable sessions.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(..=100))]
    durable_percent: u32,
    /// Clean sessions with wills at a broker that dies.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    wills: u32,
    /// Absent devices with queues.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..))]
    queues: u32,
    /// Messages of 512 B in each of those queues.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(4..))]
    queue_length: u32,
    /// Devices of the run that is compared with its plan.
    #[arg(long, default_value_t = 500_000, value_parser = value_parser!(u32).range(20..))]
    planned: u32,
    /// Figures for that plan, from `mqtt-bench capacity`; default: the operator's own.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// Milliseconds for which a steady state is watched.
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u64).range(1..=600_000))]
    watch_millis: u64,
    /// Mosquitto's program.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// Fail if a goal is missed.
    #[arg(long)]
    strict: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Memory for a filter of another broker's client.
    Filters,
    /// Memory for an idle connection.
    Idle,
    /// CPU time for a device that returns, beside Mosquitto's.
    Returning,
    /// Wills of clean sessions whose broker dies.
    Wills,
    /// Memory, disk and writes for queued messages.
    Queues,
    /// Writes while those queues stand still.
    Still,
    /// Memory for an absent session.
    Sessions,
    /// A durable publisher's wait while those sessions are scraped.
    Scrape,
    /// The same while they are listed.
    Listing,
    /// The same during a backup.
    Backup,
    /// The same during a snapshot.
    Snapshot,
    /// The same during a message to all of them.
    Broadcast,
    /// The same while a broker joins with an empty disk.
    Join,
    /// Turns of the cluster thread when a follower and the leader die.
    Deaths,
    /// A run beside its plan.
    Plan,
}

impl FleetArgs {
    fn wants(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn folder(&self) -> Result<PathBuf> {
        binaries(self.binaries.as_deref())
    }

    const fn watch(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.watch_millis)
    }

    fn with_rig<T>(&self, measure: impl FnOnce(&mut Rig) -> Result<T>) -> Result<T> {
        Rig::with(&self.folder()?, self.workers, measure)
    }
}

type Measure = fn(&FleetArgs, &mut Table) -> Result<()>;

/// `mqtt-bench fleet`.
///
/// # Errors
/// A part could not be measured, or a goal is missed with `--strict`. The other parts still run.
pub fn main(args: &FleetArgs) -> Result<()> {
    use Part::{Backup, Broadcast, Join, Listing, Scrape, Sessions, Snapshot};
    let groups: [(&[Part], Measure); 8] = [
        (&[Part::Filters], connections::filters),
        (&[Part::Idle], connections::idle),
        (&[Part::Returning], connections::returning),
        (&[Part::Wills], deaths::wills),
        (&[Part::Queues, Part::Still], queues::measure),
        (&[Sessions, Scrape, Listing, Backup, Snapshot, Broadcast, Join], sessions::measure),
        (&[Part::Deaths], deaths::turns),
        (&[Part::Plan], plan::measure),
    ];
    let mut table = Table::begin();
    for (parts, measure) in groups {
        if parts.iter().any(|part| args.wants(*part)) {
            let (name, started) = (format!("{:?}", parts[0]).to_lowercase(), Instant::now());
            if let Err(error) = measure(args, &mut table) {
                table.failure(&name, &error);
            }
            eprintln!("{name} took {:.0?}", started.elapsed());
        }
    }
    ensure!(table.failed.is_empty(), "not measured: {}", table.failed.join("; "));
    ensure!(!args.strict || table.missed == 0, "missed goals: {}", table.missed);
    Ok(())
}
