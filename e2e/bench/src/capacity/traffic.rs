//! Measures the CPU cost of traffic through a three-broker cluster.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::PAYLOAD_BYTES;
use crate::brokers::Brokers;
use crate::load::{self, BrokerCost, NothingDelivered, Plan, Refused, Settings, Spread, Topology};
use crate::target::Version;

/// The payload size for measuring the cost per byte.
const LARGE_BYTES: usize = 8192;
/// Pairs at full speed: three for each broker.
const SATURATING_PAIRS: usize = 9;
/// How often a disturbed measurement is repeated.
const REPEATS_MAX: u32 = 3;

/// The loads to run.
pub(super) struct Traffic<'a> {
    pub(super) brokers: &'a Brokers,
    /// Rate-limited publishers. Each has a subscriber on another broker.
    pub(super) pairs: usize,
    pub(super) rates: &'a [u32],
    pub(super) length: Duration,
}

impl Traffic<'_> {
    pub(super) fn measure(&self) -> Result<Value> {
        let live = [self.curve(0, false)?, self.curve(1, false)?, self.curve(2, false)?];
        let durable = [self.curve(1, true)?, self.curve(2, true)?];
        let log = [self.saturated(1, PAYLOAD_BYTES)?, self.saturated(2, PAYLOAD_BYTES)?];
        let memory = self.brokers.largest_resident_bytes()?;
        let byte_nanos = |qos, small: f64| {
            let more = (self.saturated(qos, LARGE_BYTES)? - small).max(0.0);
            anyhow::Ok(rounded(more * 1e3 / (LARGE_BYTES - PAYLOAD_BYTES) as f64))
        };
        Ok(json!({
            "payload_bytes": PAYLOAD_BYTES,
            "memory_bytes": memory,
            "live": live,
            "durable": durable,
            "log_micros": log.map(rounded),
            "live_byte_nanos": byte_nanos(0, self.saturated(0, PAYLOAD_BYTES)?)?,
            "durable_byte_nanos": byte_nanos(1, log[0])?,
        }))
    }

    /// The busiest broker's CPU usage in cores, by achieved message rate.
    fn curve(&self, qos: u8, is_durable: bool) -> Result<Vec<Value>> {
        let point = |rate: &u32| {
            let rate = Some(f64::from(*rate));
            let (rate, cost) = run(&Settings { rate, ..self.settings(qos, is_durable)? })?;
            Ok(json!({"rate": rate.ceil(), "cores": rounded(cost.cores_busiest)}))
        };
        self.rates.iter().map(point).collect()
    }

    /// The busiest broker's CPU-microseconds for a message at full speed; durable above QoS 0.
    fn saturated(&self, qos: u8, payload_bytes: usize) -> Result<f64> {
        let plan = Plan::new(Topology::Pairs, SATURATING_PAIRS, SATURATING_PAIRS)?;
        let settings = self.settings(qos, qos > 0)?;
        let (rate, cost) = run(&Settings { plan, payload_bytes, window: None, ..settings })?;
        Ok(cost.cores_busiest * 1e6 / rate)
    }

    fn settings(&self, qos: u8, is_durable: bool) -> Result<Settings> {
        let publishers = self.brokers.targets(true, Version::V5)?;
        let mut subscribers = publishers.clone();
        subscribers.rotate_left(1);
        let (target, pids) = (publishers[0].clone(), self.brokers.pids());
        Ok(Settings {
            spread: Some(Spread { publishers, subscribers }),
            plan: Plan::new(Topology::Pairs, self.pairs, self.pairs)?,
            qos,
            is_durable,
            payload_bytes: PAYLOAD_BYTES,
            window: Some(1),
            threads: 1,
            ..Settings::pairs(target, pids, self.length / 5, self.length)
        })
    }
}

/// The rate that durable messages of QoS 1 reach, and the busiest broker's cores at that rate.
pub(crate) fn durable_cores(
    brokers: &Brokers,
    pairs: usize,
    rate: f64,
    length: Duration,
) -> Result<(f64, f64)> {
    let settings = Traffic { brokers, pairs, rates: &[], length }.settings(1, true)?;
    let (rate, cost) = run(&Settings { rate: Some(rate), ..settings })?;
    Ok((rate, cost.cores_busiest))
}

/// Runs a workload, and returns its message rate and cost.
fn run(settings: &Settings) -> Result<(f64, BrokerCost)> {
    let sessions = if settings.is_durable { "durable" } else { "live" };
    let name = format!("QoS {}, {sessions}, {} B", settings.qos, settings.payload_bytes);
    let mut report = load::run(settings);
    for attempt in 1..=REPEATS_MAX {
        let Err(error) = &report else { break };
        // A slow fsync or an election can exceed a short measurement or the proposal timeout.
        let length = if error.is::<NothingDelivered>() {
            settings.length * 10
        } else if error.downcast_ref::<Refused>() == Some(&Refused::UNCONFIRMED) {
            settings.length
        } else {
            break;
        };
        eprintln!("repeating {name}: {error:#}");
        // Late messages of the last attempt must not reach this one.
        let topic = format!("{}/{attempt}", settings.topic);
        report = load::run(&Settings { length, topic, ..settings.clone() });
    }
    let report = report.with_context(|| name.clone())?;
    let cost = report.broker.context("no broker is running")?;
    let rate = report.messages_per_second;
    eprintln!(
        "{name}: {rate:.0} per second, {:.3} cores on the busiest broker",
        cost.cores_busiest
    );
    if let Some(wanted) = settings.rate.filter(|wanted| rate < wanted * 0.9) {
        eprintln!("  did not reach {wanted} per second: the machine is busy or too small");
    }
    Ok((rate, cost))
}

fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
