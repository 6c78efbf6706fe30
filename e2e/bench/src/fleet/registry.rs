//! Measures the device registry: its memory, its listing, and its cost per connection.

use std::time::Instant;

use anyhow::{Context, Result};
use broker_admin_api::path;
use serde_json::json;

use super::FleetArgs;
use super::harness::{Harness, STEP_WITHIN, most_grown, spread};
use super::table::Table;
use crate::brokers::Node;
use crate::process::usage;
use crate::tally::median;

/// Rounds of the CPU comparison; the median is reported.
const ROUNDS: usize = 3;

pub(super) fn measure(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let count = args.registered;
    let (bytes, millis) = args.with_rig(|rig| {
        // The growth from half to all of them excludes caches.
        let add =
            |name| rig.connect(&spread(name, count / 2, "stay=false")).and_then(|()| rig.settle());
        let (half, all) = (add("first")?, add("second")?);
        Ok((most_grown(&half, &all) / f64::from(count / 2), slowest_page(&rig.brokers.nodes[0])?))
    })?;
    table.at_most(&format!("memory for each of {count} registered devices"), bytes, 200.0, "B");
    table.at_most("a filtered page of these devices", millis, 500.0, "ms");

    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        ratios.push(connection_cpu(args, true)? / connection_cpu(args, false)?);
    }
    let what = "extra CPU time of three brokers for a registered connection";
    table.at_most(what, (median(&ratios) - 1.0) * 100.0, 25.0, "%");
    Ok(())
}

/// In milliseconds.
fn slowest_page(node: &Node) -> Result<f64> {
    let mut slowest = 0.0;
    for query in [
        json!({"search": "D1-99"}),
        json!({"not_seen_for_seconds": 1}),
        json!({"only_refused": true}),
    ] {
        let started = Instant::now();
        node.admin.post(path::DEVICES_LIST, &query, STEP_WITHIN).with_context(|| query.clone())?;
        slowest = f64::max(slowest, started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(slowest)
}

/// The CPU seconds of all brokers for TLS connections that are opened and closed.
fn connection_cpu(args: &FleetArgs, is_enabled: bool) -> Result<f64> {
    let tables = format!("[devices]\nenabled = {is_enabled}\n");
    Harness::with_tables(&args.dir()?, args.workers, &tables, |rig| {
        let cpu = || -> Result<f64> {
            rig.settle()?;
            rig.running().filter_map(Node::pid).map(|pid| Ok(usage(pid)?.cpu.as_secs_f64())).sum()
        };
        let before = cpu()?;
        rig.idle(args.connections as usize, true)?;
        Ok(cpu()? - before)
    })
}
