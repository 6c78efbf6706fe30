//! Measures the cost of connected clients: their filters on peers, their memory, and reconnects.

use std::time::Duration;

use anyhow::{Context, Result};

use super::FleetArgs;
use super::harness::Harness;
use super::table::{Table, note};
use crate::compare::same_config;
use crate::target::{Tls, Version};
use crate::{idle, mosquitto};

/// Reconnect rounds; the median is reported.
const ROUNDS: usize = 3;

/// The clients are at one follower and the other is measured, because the leader also has their claims.
pub(super) fn filters(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let count = args.filters;
    for workers in [1, 16] {
        let bytes = Harness::with(&args.dir()?, workers, |rig| {
            let ([_, at, other], before) = (rig.roles()?, rig.settle()?);
            rig.connect_at(at, "device", count, "filters=1")?;
            rig.reaches(&rig.brokers.nodes[other], "interest_filters{of=\"peers\"}", count.into())?;
            Ok(rig.settle()?[other] - before[other])
        })?;
        let what =
            format!("memory for each of {count} filters of another broker; workers: {workers}");
        table.at_most(&what, bytes / f64::from(count), 500.0, "B");
    }
    Ok(())
}

pub(super) fn idle(args: &FleetArgs, table: &mut Table) -> Result<()> {
    for (is_tls, name, goal) in [(true, "with", 6_000.0), (false, "without", 2_400.0)] {
        let report = args.with_rig(|rig| rig.idle(args.connections as usize, is_tls))?;
        let what = format!("memory for each of {} idle connections {name} TLS", args.connections);
        table.at_most(
            &what,
            report.bytes_per_connection.context("no broker is running")?,
            goal,
            "B",
        );
    }
    Ok(())
}

impl Harness {
    /// Opens idle connections with real sockets at a follower.
    pub(crate) fn idle(&self, connections: usize, is_tls: bool) -> Result<idle::Report> {
        let [_, at, _] = self.roles()?;
        let mut target = self.brokers.target(at, is_tls, Version::V5)?;
        target.tls = target.tls.map(Tls::without_resumption);
        let (pid, hold) = (self.brokers.nodes[at].pid(), Duration::ZERO);
        let settings =
            idle::Settings { target, pid, connections, opening: 64, per_second: None, hold };
        // The first connections also page in the binary's code.
        idle::run(&idle::Settings { pid: None, connections: 8, ..settings.clone() })?;
        idle::run(&settings)
    }
}

/// With 15,000 devices, Mosquitto has left one without its SUBACK for 20 seconds.
const RETURNING_MAX: u32 = 3_000;

/// Measures Dunlin and Mosquitto alternately, with the same mosquitto.conf.
pub(super) fn returning(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let programs = mosquitto::programs(args.dir()?.join("mqtt-broker"), &args.mosquitto);
    for (persistence, place) in [(false, "in memory"), (true, "on disk")] {
        let brokers = same_config::start(&programs, persistence)?;
        let devices = args.connections.min(RETURNING_MAX) as usize;
        let reports = same_config::returning(devices, &brokers, Version::V311, ROUNDS)?;
        let mut micros = reports.iter().filter_map(|report| report.cpu_micros_per_device);
        let own = micros.next().context("no broker was measured")?;
        let what = format!("CPU time for a device to resume its session {place}, on one broker");
        match micros.next() {
            Some(other) => {
                let measured = format!("{own:.0} us, {:.2} times Mosquitto's", own / other);
                table.row(&what, &measured, "2 times", own <= 2.0 * other);
            }
            None => note(&what, &format!("{own:.0} us; Mosquitto is not installed")),
        }
    }
    Ok(())
}
