//! `mqtt-bench fleet`: measures a large fleet on three brokers against performance targets.

mod broker_failure;
mod connections;
pub(crate) mod harness;
mod metrics;
mod plan;
pub(crate) mod queues;
mod registry;
mod sessions;
mod table;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::{ValueEnum, value_parser};

use crate::process::binaries;
use harness::Harness;
use table::Table;

/// Measures the cost of millions of devices on three brokers, against performance targets.
///
/// Each part starts its own cluster on loopback. Most clients run inside mqtt-broker-fleet, so they
/// need no sockets. The default sizes need about 16 GB of memory, and 30 GB of disk in TMPDIR.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench fleet --only sessions,broadcast --sessions 1000000
  mqtt-bench fleet --only deaths,wills --clients 150000")]
pub struct FleetArgs {
    /// Directory with mqtt-broker, mqtt-broker-fleet and mqtt-operator; default: this binary's
    /// directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Only these parts (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Workers per broker.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u16).range(1..=32))]
    workers: u16,
    /// Number of topic filters subscribed on a peer broker.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(1..))]
    filters: u32,
    /// Clients with real sockets, for the idle and returning parts.
    #[arg(long, default_value_t = 15_000, value_parser = value_parser!(u32).range(1..))]
    connections: u32,
    /// Number of offline sessions.
    #[arg(long, default_value_t = 3_000_000, value_parser = value_parser!(u32).range(1..))]
    sessions: u32,
    /// Clients connected to the cluster when a broker is killed. Each has a filter and a will.
    #[arg(long, default_value_t = 1_500_000, value_parser = value_parser!(u32).range(3..))]
    clients: u32,
    /// The percentage of those clients with durable sessions.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(..=100))]
    durable_percent: u32,
    /// Clean sessions with wills on the killed broker.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    wills: u32,
    /// Offline devices with queued messages.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..))]
    queues: u32,
    /// Messages of 512 B in each of those queues.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(4..))]
    queue_length: u32,
    /// Devices in the device registry.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(6..))]
    registered: u32,
    /// Devices in the run that is compared with its capacity plan.
    #[arg(long, default_value_t = 500_000, value_parser = value_parser!(u32).range(20..))]
    planned: u32,
    /// Measurements for that plan, from `mqtt-bench capacity`; default: the built-in ones.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// How long to observe a steady state, in milliseconds.
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u64).range(1..=600_000))]
    watch_millis: u64,
    /// The Mosquitto binary.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// Fail if a performance target is missed.
    #[arg(long)]
    strict: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Memory per topic filter subscribed on a peer broker.
    Filters,
    /// Memory for an idle connection.
    Idle,
    /// CPU time per reconnecting device, compared with Mosquitto.
    Returning,
    /// Wills of clean sessions whose broker dies.
    Wills,
    /// Memory, disk and writes for queued messages.
    Queues,
    /// Disk writes while those queues are idle.
    Still,
    /// Memory per offline session.
    Sessions,
    /// Durable publish latency during a metrics scrape, with those sessions.
    Scrape,
    /// The same while they are listed.
    Listing,
    /// The same during a backup.
    Backup,
    /// The same during a snapshot.
    Snapshot,
    /// The same during a broadcast to all of them.
    Broadcast,
    /// The same while a broker joins with an empty disk.
    Join,
    /// Event-loop iteration times of the cluster thread when a follower and the leader are killed.
    Deaths,
    /// Memory, listing time and CPU time of the device registry.
    Registry,
    /// A real run compared with its capacity plan.
    Plan,
}

impl FleetArgs {
    fn wants(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn dir(&self) -> Result<PathBuf> {
        binaries(self.binaries.as_deref())
    }

    const fn watch(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.watch_millis)
    }

    fn with_rig<T>(&self, measure: impl FnOnce(&mut Harness) -> Result<T>) -> Result<T> {
        Harness::with(&self.dir()?, self.workers, measure)
    }
}

type Measure = fn(&FleetArgs, &mut Table) -> Result<()>;

/// `mqtt-bench fleet`.
///
/// # Errors
/// A part could not be measured, or a goal is missed with `--strict`. The other parts still run.
pub fn main(args: &FleetArgs) -> Result<()> {
    use Part::{Backup, Broadcast, Join, Listing, Scrape, Sessions, Snapshot};
    let groups: [(&[Part], Measure); 9] = [
        (&[Part::Filters], connections::filters),
        (&[Part::Idle], connections::idle),
        (&[Part::Returning], connections::returning),
        (&[Part::Wills], broker_failure::wills),
        (&[Part::Queues, Part::Still], queues::measure),
        (&[Sessions, Scrape, Listing, Backup, Snapshot, Broadcast, Join], sessions::measure),
        (&[Part::Deaths], broker_failure::turns),
        (&[Part::Registry], registry::measure),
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
    ensure!(!args.strict || table.missed == 0, "missed targets: {}", table.missed);
    Ok(())
}
