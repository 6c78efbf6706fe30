//! The measured resource costs for capacity plans, as written by `mqtt-bench capacity`. Pure.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The costs of connections, traffic and queues on one kind of machine.
#[derive(Clone, Debug, Deserialize)]
pub struct MeasuredCosts {
    /// How they were measured.
    pub source: Source,
    pub(super) connection: Connection,
    pub(super) traffic: Traffic,
    pub(super) queues: Queues,
    pub(super) devices: Devices,
}

/// The origin of the measurements.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Source {
    /// The command that repeats the measurement.
    pub command: String,
    /// The processor and its number of cores.
    pub hardware: String,
    /// The day, as `2026-01-31`.
    pub date: String,
}

/// One connection with TLS.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Connection {
    pub(super) memory_bytes: u32,
    /// A full handshake and the login.
    pub(super) cpu_micros: u32,
}

/// Costs on the busiest of three brokers. Each message has one subscriber.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Traffic {
    /// The payload that the curves and `log_micros` were measured with.
    pub(super) payload_bytes: u32,
    /// Resident memory after traffic, with empty queues.
    pub(super) memory_bytes: u64,
    /// QoS 0, 1 and 2 without persistent sessions.
    pub(super) live: [Curve; 3],
    /// QoS 1 and 2 for persistent sessions.
    pub(super) durable: [Curve; 2],
    /// CPU time of a durable message of QoS 1 and 2 at full speed, when log entries are full.
    pub(super) log_micros: [f64; 2],
    /// CPU time of each further byte of a message.
    pub(super) live_byte_nanos: f64,
    /// The same for a durable message.
    pub(super) durable_byte_nanos: f64,
}

/// The memory of connected devices, in bytes.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Devices {
    /// With clean sessions.
    pub(super) live: Device,
    pub(super) durable: Device,
    /// An idle connection without TLS. It is a part of [`Device::client`].
    pub(super) plain_connection_bytes: u32,
    /// A worker that has clients.
    pub(super) worker_bytes: u32,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Device {
    /// A connection without TLS, its session and one filter.
    pub(super) client: Cost,
    /// Each further filter.
    pub(super) filter: Cost,
    pub(super) will: Cost,
}

/// The memory cost of one item on each broker, in bytes.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Cost {
    /// In the broker with the connection.
    pub(super) own: u32,
    /// In every other broker.
    pub(super) other: u32,
    /// In the leader, on top of either.
    pub(super) leader: u32,
}

/// The cost of persistent session queues, on every broker.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Queues {
    /// A queued message of any size.
    pub(super) message_memory_bytes: u32,
    /// A queued message, without its payload.
    pub(super) message_disk_bytes: u32,
}

/// CPU cores as a function of message rate. A message costs less at a higher rate, because more
/// messages share a wake-up and a Raft log entry.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Vec<Point>")]
pub(super) struct Curve(Vec<Point>);

#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct Point {
    rate: f64,
    cores: f64,
}

/// A measurements file is invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}: write the file with `mqtt-bench capacity --file FILE`")]
pub struct CostsError(String);

impl MeasuredCosts {
    /// The project's own measurement, for [`MeasuredCosts::parse`].
    pub const BUILT_IN: &'static str = include_str!("figures.json");

    /// Reads the output of `mqtt-bench capacity`.
    ///
    /// # Errors
    /// The text is something else, or a cost is negative.
    pub fn parse(text: &str) -> Result<Self, CostsError> {
        let figures = Self::read(text).map_err(|error| CostsError(error.to_string()))?;
        let Traffic { log_micros, live_byte_nanos, durable_byte_nanos, .. } = figures.traffic;
        if log_micros
            .into_iter()
            .chain([live_byte_nanos, durable_byte_nanos])
            .any(|cost| cost < 0.0)
        {
            return Err(CostsError("a cost is negative".to_owned()));
        }
        Ok(figures)
    }

    /// Older files lack `devices`. Memory hardly depends on the machine, so they get the built-in part.
    fn read(text: &str) -> serde_json::Result<Self> {
        let mut parts: Map<String, Value> = serde_json::from_str(text)?;
        let mut built_in: Value = serde_json::from_str(Self::BUILT_IN)?;
        parts.entry("devices").or_insert(built_in["devices"].take());
        serde_json::from_value(parts.into())
    }
}

impl TryFrom<Vec<Point>> for Curve {
    type Error = &'static str;

    fn try_from(mut points: Vec<Point>) -> Result<Self, Self::Error> {
        if points.is_empty() || points.iter().any(|point| point.rate <= 0.0 || point.cores < 0.0) {
            return Err("a curve needs points with a rate above 0 and cores of 0 or more");
        }
        points.sort_by(|a, b| a.rate.total_cmp(&b.rate));
        // Noise must not make more traffic cheaper.
        let mut most = 0.0;
        for point in &mut points {
            most = point.cores.max(most);
            point.cores = most;
        }
        Ok(Self(points))
    }
}

impl Curve {
    /// Interpolates between the points. Beyond the last one, a message costs as much as it did there.
    pub(super) fn cores(&self, rate: f64) -> f64 {
        let mut below = Point::default();
        for above in &self.0 {
            if rate <= above.rate {
                let share = (rate - below.rate) / (above.rate - below.rate);
                return below.cores + share * (above.cores - below.cores);
            }
            below = *above;
        }
        below.cores * rate / below.rate
    }

    /// The highest rate that was measured.
    pub(super) fn rate_max(&self) -> f64 {
        self.0.last().map_or(0.0, |point| point.rate)
    }
}
