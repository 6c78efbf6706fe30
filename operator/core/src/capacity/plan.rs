//! Calculates the smallest cluster that serves a fleet with one broker down. Pure.

use broker_config::{BUDGET_PERCENT, DURABLE_CACHE_BYTES, Retained};
use serde::Serialize;

use super::USABLE_PERCENT;
use super::costs::{Curve, MeasuredCosts};
use super::fleet::{Fleet, FleetError};
use super::memory::Memory;
use super::quantity::{Bytes, GIB, MIB, round_up};
use super::queue_limits::{MESSAGE_MEMORY_BYTES, default_budget, disk_needed, stream_disk};
use super::workers::{WORKER_MEMORY_BYTES, worker_count};
use crate::cluster::names::REPLICAS_MAX;

/// The smallest cluster that survives a broker failure. The costs are measured at this size.
pub(super) const BROKERS_MIN: u64 = 3;
/// The API's limit of `spec.replicas`.
pub(super) const BROKERS_MAX: u64 = REPLICAS_MAX as u64;
/// An estimate for a session, a filter or a will in a snapshot.
const RECORD_DISK_BYTES: u64 = 64;
/// The accounted size of a clean session's small will, including its topic and names.
const KEPT_WILL_BYTES: u64 = 384;
/// That limit, in percent of the memory budget. A will beyond it doesn't survive its broker.
const WILLS_PERCENT: u64 = 10;
/// The clients of a failed broker reconnect within this time.
const RECONNECT_SECONDS: f64 = 30.0;
/// An idle device sends PINGREQ this often.
const KEEP_ALIVE_SECONDS: f64 = 60.0;
/// Extra queue capacity for lagging subscribers, in seconds of total traffic.
const LAG_SECONDS: f64 = 30.0;
/// The minimum total queue limits, in messages and bytes. Lower limits would save nothing.
const QUEUES_MIN: (u64, u64) = (500_000, 128 * MIB);

/// The clusters that a fleet needs. All numbers after `bottleneck` are those of one cluster.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// Equal, independent clusters; 1 unless the fleet must be split.
    pub clusters: u64,
    /// Why one cluster is not enough.
    pub bottleneck: Option<Bottleneck>,
    /// The cluster's part of the fleet.
    pub fleet: Fleet,
    /// Brokers, 3 to 15.
    pub brokers: u64,
    /// The resources to give each broker, with headroom.
    pub per_broker: Size,
    /// The busiest broker's use with one broker down and full queues, without headroom.
    pub expected: Size,
    /// The parts of the expected memory.
    pub memory: Memory,
    /// The busiest broker's CPU while all brokers are up, in thousandths of a core.
    pub steady_millicores: u64,
    /// Messages that reach subscribers.
    pub deliveries_per_second: f64,
    /// Whether that rate is above the highest one that was measured.
    pub is_extrapolated: bool,
    /// Messages queued at the end of an outage.
    pub queued_messages: u64,
    /// The value for `sessions.queued_messages_total_max`.
    pub queued_messages_total_max: u64,
    /// The value for `sessions.durable_bytes_max`.
    pub durable_bytes_max: u64,
    /// The value for the stream's `retention.bytes`; `None` without a stream.
    pub stream_bytes: Option<u64>,
}

/// Resources of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Size {
    /// Connections.
    pub connections: u64,
    /// CPU, in thousandths of a core.
    pub millicores: u64,
    /// Memory.
    pub memory_bytes: u64,
    /// Disk.
    pub disk_bytes: u64,
    /// Disk writes.
    pub disk_bytes_per_second: u64,
}

/// The limit that the largest cluster exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(tag = "limit", content = "value", rename_all = "camelCase")]
pub enum Bottleneck {
    /// The leader's maximum rate of durable messages per second, after headroom.
    #[error("one leader orders all durable messages, about {0} per second at this size")]
    Leader(u64),
    /// The connections that each broker would need.
    #[error(
        "each of {BROKERS_MAX} brokers would need {0} connections, more than --broker-connections"
    )]
    Connections(u64),
    /// The millicores that each broker would need.
    #[error("each of {BROKERS_MAX} brokers would need {0}m of CPU, more than --broker-cores")]
    Cpu(u64),
    /// The bytes of memory that each broker would need.
    #[error("every broker keeps all sessions and queues, and would need {} of memory, more than --broker-memory", Bytes(*.0))]
    Memory(u64),
    /// The bytes per second that each broker would write.
    #[error("every broker stores all durable messages, and would write {}/s, more than --broker-disk-bandwidth", Bytes(*.0))]
    DiskBandwidth(u64),
}

/// Plans one cluster for the fleet, or as few as possible if one is not enough.
///
/// # Errors
/// A number is out of range, or no number of clusters can serve such devices.
pub fn plan(fleet: &Fleet, costs: &MeasuredCosts) -> Result<Plan, FleetError> {
    fleet.check()?;
    let split = |clusters| {
        let fleet = Fleet { devices: fleet.devices.div_ceil(clusters), ..*fleet };
        Model { fleet, costs }.smallest_plan().map(|plan| Plan { clusters, ..plan })
    };
    let bottleneck = match split(1) {
        Ok(plan) => return Ok(plan),
        Err(bottleneck) => Some(bottleneck),
    };
    let mut enough = split(fleet.devices).map_err(FleetError::DeviceTooLarge)?;
    let mut too_few = 1;
    while enough.clusters - too_few > 1 {
        let clusters = enough.clusters.midpoint(too_few);
        match split(clusters) {
            Ok(plan) => enough = plan,
            Err(_) => too_few = clusters,
        }
    }
    Ok(Plan { bottleneck, ..enough })
}

/// The costs of one cluster.
struct Model<'a> {
    fleet: Fleet,
    costs: &'a MeasuredCosts,
}

impl Model<'_> {
    fn smallest_plan(&self) -> Result<Plan, Bottleneck> {
        if let Some(most) = self.exceeded_log_rate() {
            return Err(Bottleneck::Leader(most as u64));
        }
        if let Some(brokers) = self.fleet.brokers {
            return Ok(self.plan_for(brokers));
        }
        let smaller =
            (BROKERS_MIN..BROKERS_MAX).find_map(|brokers| self.plan_if_fits(brokers).ok());
        smaller.map_or_else(|| self.plan_if_fits(BROKERS_MAX), Ok)
    }

    fn plan_if_fits(&self, brokers: u64) -> Result<Plan, Bottleneck> {
        let plan = self.plan_for(brokers);
        let Size { connections, millicores, memory_bytes, disk_bytes_per_second, .. } =
            plan.per_broker;
        if connections > u64::from(self.fleet.broker_connections_max) {
            Err(Bottleneck::Connections(connections))
        } else if millicores as f64 / 1e3 > self.fleet.broker_cores_max {
            Err(Bottleneck::Cpu(millicores))
        } else if memory_bytes > self.fleet.broker_memory_bytes_max {
            Err(Bottleneck::Memory(memory_bytes))
        } else if disk_bytes_per_second > self.fleet.broker_disk_bandwidth_max {
            Err(Bottleneck::DiskBandwidth(disk_bytes_per_second))
        } else {
            Ok(plan)
        }
    }

    fn plan_for(&self, brokers: u64) -> Plan {
        let fleet = self.fleet;
        let more = |need: u64, step| round_up(fleet.with_headroom(need as f64), step);
        let queued = fleet.offline_devices().saturating_mul(fleet.queue_length());
        let lagging =
            self.durable_cost_index().map_or(0.0, |_| fleet.delivery_rate() * LAG_SECONDS);
        let waiting = queued.saturating_add(lagging as u64);
        let (expected, memory) = self.expected_usage(brokers, waiting);
        let messages_max = more(waiting, 1000).max(QUEUES_MIN.0);
        let bytes_max = more(waiting.saturating_mul(fleet.packet_bytes()), MIB).max(QUEUES_MIN.1);
        // The default limits of other queues and retained messages claim half of the usable memory.
        let durable =
            DURABLE_CACHE_BYTES as f64 + messages_max as f64 * MESSAGE_MEMORY_BYTES as f64;
        let usable = fleet.with_headroom(expected.memory_bytes as f64).max(2.0 * durable);
        let kept = if fleet.wills && fleet.qos == 0 { fleet.devices * KEPT_WILL_BYTES } else { 0 };
        let usable =
            usable.max(fleet.with_headroom((kept * USABLE_PERCENT / WILLS_PERCENT) as f64));
        let limit = usable * 1e4 / (USABLE_PERCENT * BUDGET_PERCENT) as f64;
        // A lower limit would leave some of the planned cores without a worker.
        let limit = limit.max((self.workers(expected.millicores) * WORKER_MEMORY_BYTES) as f64);
        let memory_bytes = round_up(limit, if limit > (4 * GIB) as f64 { GIB } else { 512 * MIB });
        let retained =
            Retained::default().with_budget(Some(default_budget(memory_bytes))).bytes_max;
        let state = more(self.session_disk_bytes(), 1).saturating_add(retained);
        let stream_bytes = fleet.stream_seconds.map(|_| more(fleet.stream_bytes(), MIB).max(MIB));
        let disk = disk_needed(bytes_max, messages_max, state)
            .saturating_add(stream_bytes.map_or(0, stream_disk));
        let curve = self
            .raft_log_load()
            .map_or(self.live_cost_curve(), |(at, _)| &self.costs.traffic.durable[at]);
        Plan {
            clusters: 1,
            bottleneck: None,
            fleet,
            brokers,
            per_broker: Size {
                connections: more(expected.connections, 1),
                millicores: self.cpu_request(expected.millicores),
                memory_bytes,
                disk_bytes: round_up(disk as f64, GIB),
                disk_bytes_per_second: more(expected.disk_bytes_per_second, MIB),
            },
            expected,
            memory,
            steady_millicores: (self.cores(brokers) * 1e3).round() as u64,
            deliveries_per_second: fleet.delivery_rate(),
            is_extrapolated: fleet.delivery_rate() > curve.rate_max(),
            queued_messages: queued,
            queued_messages_total_max: messages_max,
            durable_bytes_max: bytes_max,
            stream_bytes,
        }
    }

    fn expected_usage(&self, brokers: u64, waiting: u64) -> (Size, Memory) {
        let (fleet, MeasuredCosts { connection, queues, .. }) = (self.fleet, self.costs);
        // Offline devices count too, because they all reconnect.
        let connections = fleet.devices.div_ceil(brokers - 1);
        let handshakes = connections as f64 / brokers as f64 / RECONNECT_SECONDS;
        let cores = self.cores(brokers - 1) + handshakes * f64::from(connection.cpu_micros) / 1e6;
        let millicores = (cores * 1e3).round() as u64;
        let workers = self.workers(millicores);
        let memory = Memory::of(&fleet, self.costs, workers, connections, waiting);
        let stored =
            fleet.packet_bytes().max(fleet.payload_bytes + u64::from(queues.message_disk_bytes));
        let size = Size {
            connections,
            millicores,
            memory_bytes: memory.total(),
            disk_bytes: waiting
                .saturating_mul(stored)
                .saturating_add(self.session_disk_bytes())
                .saturating_add(fleet.stream_bytes()),
            disk_bytes_per_second: fleet.disk_bandwidth(),
        };
        (size, memory)
    }

    /// The millicores to request for a broker that is expected to use `millicores`.
    fn cpu_request(&self, millicores: u64) -> u64 {
        round_up(self.fleet.with_headroom(millicores.max(1) as f64), 100)
    }

    /// The number of workers that the operator derives from that request.
    fn workers(&self, millicores: u64) -> u64 {
        worker_count(self.cpu_request(millicores), None)
    }

    /// The sessions, filters and wills in a snapshot.
    fn session_disk_bytes(&self) -> u64 {
        let fleet = self.fleet;
        let kept = self.durable_cost_index().map_or(0, |_| 1 + u64::from(fleet.filters));
        fleet.devices * (kept + u64::from(fleet.wills)) * RECORD_DISK_BYTES
    }

    /// The busiest broker's cores. Brokers share the clients, but each one handles the whole log.
    fn cores(&self, serving: u64) -> f64 {
        let (fleet, traffic) = (self.fleet, &self.costs.traffic);
        let at = |curve: &Curve, byte_nanos: f64, rate: f64| {
            curve.cores(rate) + rate * self.extra_payload_bytes() * byte_nanos / 1e9
        };
        let live = |rate| at(self.live_cost_curve(), traffic.live_byte_nanos, rate);
        let (rate, share) = (fleet.delivery_rate(), BROKERS_MIN as f64 / serving as f64);
        let log = self.raft_log_load().map_or(0.0, |(index, rate)| {
            (at(&traffic.durable[index], traffic.durable_byte_nanos, rate) - live(rate)).max(0.0)
        });
        // A ping is a read and a write, like a message of QoS 0.
        let pings = fleet.devices as f64 * (1.0 / KEEP_ALIVE_SECONDS - fleet.rate).max(0.0);
        log + live(rate * share) + traffic.live[0].cores(pings * share)
    }

    /// The durable message rate that saturates the Raft log's single thread, less headroom; `None`
    /// if the fleet stays below it.
    fn exceeded_log_rate(&self) -> Option<f64> {
        let (index, rate) = self.raft_log_load()?;
        let traffic = &self.costs.traffic;
        let micros = traffic.log_micros[index]
            + self.extra_payload_bytes() * traffic.durable_byte_nanos / 1e3;
        Some(1e6 / self.fleet.with_headroom(micros)).filter(|most| rate > *most)
    }

    /// The payload's bytes beyond those that were measured.
    fn extra_payload_bytes(&self) -> f64 {
        self.fleet.payload_bytes.saturating_sub(self.costs.traffic.payload_bytes.into()) as f64
    }

    fn live_cost_curve(&self) -> &Curve {
        &self.costs.traffic.live[usize::from(self.fleet.qos)]
    }

    /// The index into the Raft log's costs, and its message rate. A stream logs QoS 0 too.
    fn raft_log_load(&self) -> Option<(usize, f64)> {
        let of_stream = self.fleet.stream_seconds.map(|_| (0, self.fleet.publish_rate()));
        self.durable_cost_index().map(|index| (index, self.fleet.delivery_rate())).or(of_stream)
    }

    /// The index into the costs of persistent sessions; `None` at QoS 0.
    fn durable_cost_index(&self) -> Option<usize> {
        usize::from(self.fleet.qos).checked_sub(1)
    }
}
