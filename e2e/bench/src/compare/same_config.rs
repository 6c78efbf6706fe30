//! Measures Dunlin and Mosquitto, started from the same mosquitto.conf.

use std::time::Duration;

use anyhow::{Context, Result};
use test_kit::Launcher;

use crate::idle_usage::{self, IdleUsage};
use crate::mosquitto::{self, Program};
use crate::process::{SETTLES_WITHIN, runtime, settled};
use crate::reconnect::{self, Fleet, Report};
use crate::target::{Target, Version};

/// A broker's name and its process, which stops when dropped.
pub(crate) type Broker = (&'static str, Launcher);

/// Starts each program. `persistence` sets the option of that name.
///
/// # Errors
/// A broker does not start or does not listen.
pub(crate) fn start(programs: &[Program], persistence: bool) -> Result<Vec<Broker>> {
    let lines = format!("persistence {persistence}\nallow_anonymous true\n");
    programs.iter().map(|(name, program)| Ok((*name, mosquitto::start(program, &lines)?))).collect()
}

/// Runs reconnect rounds, alternating between brokers, and returns the medians.
pub(crate) fn returning(
    devices: usize,
    brokers: &[Broker],
    version: Version,
    count: usize,
) -> Result<Vec<Report>> {
    let settings = |broker: &Launcher| reconnect::Settings {
        targets: vec![Target::anonymous(broker.address, version)],
        pids: vec![broker.id()],
        devices,
        at_once: reconnect::AT_ONCE,
    };
    let fleet = |(name, broker): &Broker| Fleet::new(settings(broker)).context(*name);
    let mut fleets = brokers.iter().map(fleet).collect::<Result<Vec<_>>>()?;
    let mut rounds = vec![Vec::new(); brokers.len()];
    for _ in 0..count {
        for (((name, _), fleet), reports) in brokers.iter().zip(&mut fleets).zip(&mut rounds) {
            reports.push(fleet.come_back().context(*name)?);
        }
    }
    Ok(rounds.iter().map(|reports| Report::median(reports)).collect())
}

/// Measures the broker's idle resource usage for `length`, after start-up.
pub(super) fn at_rest(length: Duration, (name, broker): &Broker) -> Result<IdleUsage> {
    runtime()?.block_on(settled(broker.id(), SETTLES_WITHIN))?;
    idle_usage::watch(broker.id(), length).context(*name)
}
