//! Measures the memory, disk space and disk writes of growing queues and of idle queues.

use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;

use anyhow::{Context, Result};

use super::harness::{Harness, QUEUED, most_grown};
use super::metrics::turn_row;
use super::table::{Table, note};
use super::{FleetArgs, Part};
use crate::brokers::Node;
use crate::process::{bytes_below, written_bytes};

pub(crate) const PAYLOAD_BYTES: usize = 512;
/// Readings while the queues fill.
const POINTS: u32 = 4;

/// Bytes of each running broker.
pub(crate) struct Reading {
    pub(crate) memory: Vec<f64>,
    pub(crate) disk: Vec<f64>,
    written: Vec<f64>,
}

impl Harness {
    /// Creates offline sessions.
    pub(crate) fn open_queues(&self, count: u32) -> Result<()> {
        self.connect_at(0, "away", count, "durable=true,stay=false")
    }

    /// Queues the numbered messages for each session, interleaved as in a real outage.
    pub(crate) fn fill_queues(&self, count: u32, numbers: Range<u32>) -> Result<()> {
        let mut client = self.client(self.roles()?[0], "backend", false)?;
        let topics: Vec<_> = (0..count).map(|n| format!("fleet/away-{n}/commands/set")).collect();
        for number in numbers.clone() {
            topics
                .iter()
                .try_for_each(|topic| client.publish(topic, PAYLOAD_BYTES, number.into()))?;
        }
        client.wait_for_acknowledgements()?;
        self.all_reach(QUEUED, f64::from(count) * f64::from(numbers.end))
    }

    pub(crate) fn read(&self) -> Result<Reading> {
        let memory = self.settle()?;
        let pids = self.running().filter_map(Node::pid);
        let written = pids.map(|pid| Ok(written_bytes(pid)? as f64)).collect::<Result<_>>()?;
        let allocated = |node: &Node| bytes_below(node.data(), |file| file.blocks() * 512) as f64;
        let disk = self.running().map(allocated).collect();
        Ok(Reading { memory, disk, written })
    }
}

impl Reading {
    /// The largest growth of memory, disk and writes.
    fn since(&self, before: &Self) -> [f64; 3] {
        [
            most_grown(&before.memory, &self.memory),
            most_grown(&before.disk, &self.disk),
            most_grown(&before.written, &self.written),
        ]
    }
}

pub(super) fn measure(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let length =
        |point: u32| (u64::from(args.queue_length) * u64::from(point) / u64::from(POINTS)) as u32;
    let messages = |point| f64::from(args.queues) * f64::from(length(point));
    args.with_rig(|rig| {
        rig.open_queues(args.queues)?;
        let (scraped, empty) = (rig.scrape()?, rig.read()?);
        let mut grown = Vec::new();
        for point in 1..=POINTS {
            rig.fill_queues(args.queues, length(point - 1)..length(point))?;
            let bytes = rig.read()?.since(&empty);
            let [memory, disk, written] = bytes.map(|bytes| bytes / 1e6);
            note(
                &format!(
                    "{} messages of {PAYLOAD_BYTES} B in {} queues",
                    messages(point),
                    args.queues
                ),
                &format!("memory {memory:.0} MB, disk {disk:.0} MB, written {written:.0} MB"),
            );
            grown.push(bytes);
        }
        let (all, [memory, disk, written]) = (messages(POINTS), grown[grown.len() - 1]);
        table.at_most("a queued message: memory, with the caches", memory / all, 60.0, "B");
        let further = (memory - grown[0][0]) / (all - messages(1));
        table.at_most("a queued message: memory, after the first quarter", further, 45.0, "B");
        note("a queued message: disk", &format!("{:.0} B", disk / all));
        anyhow::ensure!(
            written > 0.0,
            "the kernel reports no disk writes: set TMPDIR to a directory on a disk"
        );
        table.at_most("a queued message: written", written / all, 1_300.0, "B");
        turn_row(table, "while the queues fill", &scraped, &rig.scrape()?);
        if args.wants(Part::Still) {
            stand_still(rig, args, all, table)?;
        }
        let mut device = rig.client(1, "away-0", true)?;
        device.fetch(args.queue_length as usize, PAYLOAD_BYTES).context("cannot read a queue back")
    })
}

fn stand_still(rig: &Harness, args: &FleetArgs, messages: f64, table: &mut Table) -> Result<()> {
    let before = rig.read()?;
    std::thread::sleep(args.watch());
    let [.., written] = rig.read()?.since(&before);
    table.at_most(
        "a message in an idle queue: written without traffic",
        written / messages,
        0.0,
        "B",
    );
    // A cluster without queues gives the baseline for disk writes.
    let (alone, beside) = (args.with_rig(|empty| traffic(empty))?, traffic(rig)?);
    let more = beside.written - beside.sent * alone.written / alone.sent;
    let what = format!(
        "a message in an idle queue: written for a snapshot, after {:.0} MB of other traffic",
        beside.sent / 1e6
    );
    table.at_most(&what, more / messages, 16.0, "B");
    Ok(())
}

/// Bytes for one snapshot of one broker.
struct Traffic {
    sent: f64,
    written: f64,
}

fn traffic(rig: &Harness) -> Result<Traffic> {
    // The first snapshot still stores the newest messages.
    rig.cause_snapshots()?;
    let totals =
        || anyhow::Ok([rig.read()?.written, rig.snapshots()].map(|each| each.iter().sum::<f64>()));
    let (before, sent, after) = (totals()?, rig.cause_snapshots()?, totals()?);
    let snapshots = after[1] - before[1];
    Ok(Traffic { sent: 3.0 * sent / snapshots, written: (after[0] - before[0]) / snapshots })
}
