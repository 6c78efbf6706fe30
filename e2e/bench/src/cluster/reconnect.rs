//! Measures devices that resume their replicated sessions, each time on a different broker.

use anyhow::Result;
use serde::Serialize;

use super::ClusterArgs;
use crate::brokers::Brokers;
use crate::reconnect::{AT_ONCE, Fleet, Report, Settings};
use crate::target::Version;

/// Targets: CPU-microseconds over all brokers, and devices per second.
const BARS: [f64; 2] = [1_000.0, 1_400.0];

/// The cost of reconnecting devices.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Returning {
    #[serde(flatten)]
    report: Report,
    cpu_micros_bar: f64,
    devices_per_second_bar: f64,
}

/// Runs the reconnect rounds and returns the medians.
///
/// # Errors
/// A broker rejected a device, or a message did not arrive.
pub(super) fn measure(brokers: &Brokers, args: &ClusterArgs) -> Result<Returning> {
    let mut fleet = Fleet::new(Settings {
        targets: brokers.targets(args.tls, Version::V311)?,
        pids: brokers.pids(),
        devices: args.devices as usize,
        at_once: AT_ONCE,
    })?;
    let rounds = (0..args.rounds).map(|_| fleet.come_back()).collect::<Result<Vec<_>>>()?;
    Ok(Returning::of(Report::median(&rounds)))
}

/// The table heading.
pub(super) const HEAD: &str = "| devices reconnecting to another of three brokers | CPU-us each, all brokers | target | devices/s | target | generator CPU-us |
|---|---:|---:|---:|---:|---:|";

impl Returning {
    const fn of(report: Report) -> Self {
        let [cpu_micros_bar, devices_per_second_bar] = BARS;
        Self { report, cpu_micros_bar, devices_per_second_bar }
    }

    pub(super) fn line(&self) -> String {
        let Report { devices, devices_per_second, .. } = self.report;
        format!(
            "| {devices} devices | {:.1} | {} | {devices_per_second:.0} | {} | {:.1} |",
            self.micros(),
            self.cpu_micros_bar,
            self.devices_per_second_bar,
            self.report.generator_cpu_micros_per_device
        )
    }

    /// Describes the missed targets.
    pub(super) fn missed(&self) -> Vec<String> {
        let (micros, rate) = (self.micros(), self.report.devices_per_second);
        let cost = (micros > self.cpu_micros_bar)
            .then(|| format!("returning: {micros:.0} CPU-us, target {}", self.cpu_micros_bar));
        let rate = (rate < self.devices_per_second_bar).then(|| {
            format!("returning: {rate:.0} per second, target {}", self.devices_per_second_bar)
        });
        cost.into_iter().chain(rate).collect()
    }

    fn micros(&self) -> f64 {
        self.report.cpu_micros_per_device.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_has_a_cell_for_each_heading_and_both_targets_are_checked() {
        let returning = Returning::of(Report {
            devices: 10,
            devices_per_second: 900.4,
            cpu_micros_per_device: Some(1_210.0),
            generator_cpu_micros_per_device: 40.0,
        });
        let text = returning.line();
        assert_eq!(text, "| 10 devices | 1210.0 | 1000 | 900 | 1400 | 40.0 |");
        assert_eq!(text.matches('|').count(), HEAD.lines().nth(1).unwrap().matches('|').count());
        let missed = returning.missed();
        assert_eq!(
            missed,
            ["returning: 1210 CPU-us, target 1000", "returning: 900 per second, target 1400"]
        );
    }
}
