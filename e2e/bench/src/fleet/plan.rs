//! Compares a real run with the estimate of `mqtt-operator plan`.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::FleetArgs;
use super::harness::Devices;
use super::queues::PAYLOAD_BYTES;
use super::table::Table;
use crate::capacity::traffic::durable_cores;

/// A tenth of the devices is offline for this long. Each device gets one message per minute.
const OUTAGE_MINUTES: u32 = 30;
/// The plan's headroom for 30 seconds of all traffic, in messages per offline device.
const LAGGING: u32 = 5;
/// The maximum deviation from the plan, in percent.
const DEVIATION_MAX: f64 = 20.0;

pub(super) fn measure(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let (devices, away) = (args.planned, args.planned / 10);
    let plan = ask(
        args,
        &format!(
            "--devices {devices} --rate 1/60 --payload {PAYLOAD_BYTES} --offline 10% --outage {OUTAGE_MINUTES}m \
         --filters 2 --wills --no-tls"
        ),
    )?;
    // The state that a plan is made for: one broker is down, and the queues are full.
    let reading = args.with_rig(|rig| {
        let [leader, follower, down] = rig.roles()?;
        rig.brokers.nodes[down].kill();
        let kind = "durable=true,filters=2,common=false,will=true";
        let leaving = format!("{kind},stay=false");
        let half =
            |at| Devices { at, prefix: format!("device{at}"), count: (devices - away) / 2, kind };
        let absent = Devices { at: follower, prefix: "away".into(), count: away, kind: &leaving };
        rig.connect(&[absent, half(leader), half(follower)])?;
        rig.settle()?;
        rig.fill_queues(away, 0..OUTAGE_MINUTES + LAGGING)?;
        rig.read()
    })?;
    for (name, key, each) in
        [("memory", "memoryBytes", reading.memory), ("disk", "diskBytes", reading.disk)]
    {
        let planned = plan["expected"][key].as_f64().context(key)?;
        let what = format!("the plan for {devices} devices, with one broker down: {name}");
        compare(
            table,
            &what,
            planned / 1e6,
            each.into_iter().fold(0.0, f64::max) / 1e6,
            "MB",
            DEVIATION_MAX,
        );
    }
    // Clients in memory make no system calls, so real sockets carry the same traffic.
    let (pairs, rate) =
        ((args.connections as usize / 10).max(3), (f64::from(devices) / 60.0).max(100.0));
    let (rate, cores) =
        args.with_rig(|rig| durable_cores(&rig.brokers, pairs, rate, args.watch()))?;
    let plan = ask(args, &format!("--devices {pairs} --rate {rate}/{pairs}"))?;
    let planned = plan["steadyMillicores"].as_f64().context("steadyMillicores")?;
    let what = format!(
        "the plan for {rate:.0} messages per second, over {} TLS connections: CPU",
        2 * pairs
    );
    // The plan assumes a slow host, on which a message costs up to four times as much.
    compare(table, &what, planned, cores * 1e3, "millicores", 300.0);
    Ok(())
}

fn ask(args: &FleetArgs, flags: &str) -> Result<Value> {
    let operator = args.dir()?.join("mqtt-operator");
    let mut command = Command::new(&operator);
    command
        .args(["plan", "-o", "json", "--brokers", "3", "--broker-memory", "4Ti"])
        .args(flags.split(' '));
    if let Some(file) = &args.figures {
        command.arg("--figures").arg(file);
    }
    let output =
        command.output().with_context(|| format!("cannot start {}", operator.display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    let plan: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(plan["clusters"] == 1, "the plan has several clusters: lower --planned");
    Ok(plan)
}

fn compare(table: &mut Table, what: &str, planned: f64, used: f64, unit: &str, excess_max: f64) {
    let deviation = (planned / used - 1.0) * 100.0;
    let measured = format!("{planned:.0} {unit} planned, {used:.0} used: {deviation:+.0} %");
    table.row(
        what,
        &measured,
        &format!("-{DEVIATION_MAX} to +{excess_max} %"),
        (-DEVIATION_MAX..=excess_max).contains(&deviation),
    );
}
