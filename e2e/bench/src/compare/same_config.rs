//! Starts Dunlin and Mosquitto from the same mosquitto.conf.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use test_kit::Launcher;

use super::broker::{Programs, start_with_conf};
use crate::idle_usage::{self, IdleUsage};
use crate::process::{runtime, settled};
use crate::reconnect::{self, Fleet, Report};
use crate::target::{Target, Version};

/// How long a broker may be busy after its start.
const SETTLES_WITHIN: Duration = Duration::from_secs(20);

/// A running broker, stopped when dropped.
pub(crate) struct Broker {
    name: &'static str,
    pub(crate) target: Target,
    pub(crate) pid: u32,
    _process: Launcher,
}

/// Starts Dunlin and, with `with_mosquitto`, Mosquitto, each in its own subdirectory of `dir`.
/// `persistence` sets the option of that name.
///
/// # Errors
/// A broker does not start or does not listen.
pub(super) fn start(
    programs: &Programs,
    dir: &Path,
    with_mosquitto: bool,
    persistence: bool,
) -> Result<Vec<Broker>> {
    let dunlin = ("Dunlin", programs.binaries.join("mqtt-broker"));
    let mosquitto = with_mosquitto.then(|| ("Mosquitto", programs.mosquitto.clone()));
    let lines = format!("persistence {persistence}\nallow_anonymous true\n");
    [dunlin]
        .into_iter()
        .chain(mosquitto)
        .map(|(name, program)| start_one(programs.mqtt, name, &program, dir, &lines))
        .collect()
}

/// Starts a broker with additional `lines` in its mosquitto.conf.
pub(crate) fn start_one(
    version: Version,
    name: &'static str,
    program: &Path,
    dir: &Path,
    lines: &str,
) -> Result<Broker> {
    let dir = dir.join(name);
    std::fs::create_dir(&dir)?;
    // Without `user root`, a Mosquitto started by root switches to a user who can't write here.
    // Connection logging is disabled for both brokers.
    let text = format!(
        "user root\nlog_type error\nlog_type warning\npersistence_location {}/\n\
         listener PORT 127.0.0.1\n{lines}",
        dir.display(),
    );
    let process = start_with_conf(program, &text)?;
    let target = Target { address: process.address, tls: None, login: None, version };
    Ok(Broker { name, target, pid: process.id(), _process: process })
}

/// Runs reconnect rounds, alternating between brokers, and returns the medians.
pub(crate) fn returning(devices: usize, brokers: &[Broker], count: usize) -> Result<Vec<Report>> {
    let settings = |broker: &Broker| reconnect::Settings {
        targets: vec![broker.target.clone()],
        pids: vec![broker.pid],
        devices,
        at_once: reconnect::AT_ONCE,
    };
    let fleet = |broker: &Broker| Fleet::new(settings(broker)).context(broker.name);
    let mut fleets = brokers.iter().map(fleet).collect::<Result<Vec<_>>>()?;
    let mut rounds = vec![Vec::new(); brokers.len()];
    for _ in 0..count {
        for ((broker, fleet), reports) in brokers.iter().zip(&mut fleets).zip(&mut rounds) {
            reports.push(fleet.come_back().context(broker.name)?);
        }
    }
    Ok(rounds.iter().map(|reports| Report::median(reports)).collect())
}

/// Measures the broker's idle resource usage for `length`, after start-up.
pub(super) fn at_rest(length: Duration, broker: &Broker) -> Result<IdleUsage> {
    runtime()?.block_on(settled(broker.pid, SETTLES_WITHIN))?;
    idle_usage::watch(broker.pid, length).context(broker.name)
}
