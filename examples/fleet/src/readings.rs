//! Device types and their simulated readings. Pure.

use std::f64::consts::TAU;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde_json::{Map, Value};

/// A kind of device.
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) firmware: &'static str,
    /// The time between two reports.
    pub(crate) every_seconds: u64,
    pub(crate) has_certificate: bool,
    pub(crate) is_durable: bool,
    /// The name, mean and amplitude of each gauge.
    gauges: &'static [(&'static str, f64, f64)],
}

pub(crate) const METER: Kind = Kind {
    name: "meter",
    firmware: "3.8.1",
    every_seconds: 10,
    has_certificate: false,
    is_durable: false,
    gauges: &[("power_kw", 14.0, 9.0), ("voltage_v", 230.0, 3.5), ("frequency_hz", 50.0, 0.06)],
};

pub(crate) const PUMP: Kind = Kind {
    name: "pump",
    firmware: "2.14.0",
    every_seconds: 4,
    is_durable: true,
    gauges: &[("flow_m3h", 42.0, 11.0), ("pressure_bar", 5.2, 0.9), ("bearing_c", 58.0, 7.0)],
    ..METER
};

pub(crate) const CHARGER: Kind = Kind {
    name: "charger",
    firmware: "1.6.3",
    every_seconds: 8,
    gauges: &[("power_kw", 11.0, 10.0), ("battery_percent", 58.0, 38.0)],
    ..PUMP
};

pub(crate) const FRIDGE: Kind = Kind {
    name: "fridge",
    firmware: "5.0.2",
    every_seconds: 12,
    gauges: &[("temperature_c", 3.8, 1.4), ("humidity_percent", 86.0, 5.0)],
    ..METER
};

pub(crate) const GATEWAY: Kind = Kind {
    name: "gateway",
    firmware: "12.2.7",
    every_seconds: 5,
    has_certificate: true,
    gauges: &[("cpu_percent", 31.0, 22.0), ("signal_dbm", -71.0, 9.0)],
    ..PUMP
};

/// A pseudo-random number from 0 to 1, determined by `seed`.
pub(crate) fn chance(seed: impl Hash) -> f64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    (hasher.finish() % 10_000) as f64 / 10_000.0
}

impl Kind {
    /// A device's readings at a Unix time: a slow, device-specific wave plus noise.
    pub(crate) fn readings(&self, device: &str, at: u64) -> Map<String, Value> {
        let gauges = self.gauges.iter().map(|(name, mean, swing)| {
            let period = 120.0 + 480.0 * chance((device, name));
            let drift = 0.85 * (TAU * at as f64 / period).sin();
            let noise = 0.3 * (chance((device, name, at)) - 0.5);
            ((*name).to_owned(), rounded(mean + swing * (drift + noise)))
        });
        gauges.chain([("time".to_owned(), at.into())]).collect()
    }
}

pub(crate) fn rounded(reading: f64) -> Value {
    ((reading * 100.0).round() / 100.0).into()
}
