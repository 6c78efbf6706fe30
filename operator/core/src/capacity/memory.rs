//! The estimated memory breakdown of the Raft leader, which uses the most memory. Pure.

use broker_config::DURABLE_CACHE_BYTES;
use serde::Serialize;

use super::costs::{Cost, MeasuredCosts};
use super::fleet::Fleet;
use super::queue_limits::MESSAGE_MEMORY_BYTES;

/// An estimate: a chunk of 256 KiB has an entry of 300 bytes in a stream's index.
const STREAM_BYTES_PER_INDEX_BYTE: u64 = (256 << 10) / 300;

/// Bytes of the leader's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Memory {
    /// The process, its workers and one second of traffic.
    pub process: u64,
    /// Its own clients, with their sessions and filters.
    pub own_clients: u64,
    /// The TLS overhead of those clients.
    pub tls: u64,
    /// Its copies of the sessions and filters of the other brokers' clients.
    pub other_clients: u64,
    /// The ownership table of all client IDs.
    pub claims: u64,
    /// The wills of all clients.
    pub wills: u64,
    /// The index of queued messages, and their cache.
    pub queues: u64,
    /// The index of the stream, and the rest of the cache.
    pub stream: u64,
}

impl Memory {
    /// The estimate for a broker with `workers`, `connections` clients and `waiting` queued messages.
    pub(super) fn of(
        fleet: &Fleet,
        figures: &MeasuredCosts,
        workers: u64,
        connections: u64,
        waiting: u64,
    ) -> Self {
        let MeasuredCosts { connection, traffic, queues, devices, .. } = figures;
        let device = if fleet.qos > 0 { &devices.durable } else { &devices.live };
        let times = |count: u64, bytes: u32| count.saturating_mul(bytes.into());
        let spread = |cost: Cost, each: u64| {
            let others = fleet.devices - connections;
            [(connections, cost.own), (others, cost.other), (fleet.devices, cost.leader)]
                .map(|(count, bytes)| times(count * each, bytes))
        };
        let (client, filters) =
            (spread(device.client, 1), spread(device.filter, u64::from(fleet.filters) - 1));
        let [own_clients, other_clients, claims] =
            [0, 1, 2].map(|at| sum([client[at], filters[at]]));
        let buffered = (fleet.delivery_rate() * fleet.packet_bytes() as f64) as u64;
        let tls = connection.memory_bytes.saturating_sub(devices.plain_connection_bytes);
        let cached = waiting.saturating_mul(fleet.packet_bytes()).min(DURABLE_CACHE_BYTES);
        // An entry is so small that the noise of a measurement can hide it.
        let entry = MESSAGE_MEMORY_BYTES.max(queues.message_memory_bytes.into());
        let stream = fleet.stream_bytes();
        Self {
            process: sum([traffic.memory_bytes, times(workers, devices.worker_bytes), buffered]),
            own_clients,
            tls: if fleet.tls { times(connections, tls) } else { 0 },
            other_clients,
            claims,
            wills: sum(spread(device.will, fleet.wills.into())),
            queues: sum([cached, waiting.saturating_mul(entry)]),
            stream: stream / STREAM_BYTES_PER_INDEX_BYTE + stream.min(DURABLE_CACHE_BYTES - cached),
        }
    }

    /// Each part with its display name.
    #[must_use]
    pub const fn parts(&self) -> [(&'static str, u64); 8] {
        [
            ("process and workers", self.process),
            ("local clients, with sessions and filters", self.own_clients),
            ("TLS of local clients", self.tls),
            ("sessions and filters of remote clients", self.other_clients),
            ("client ID ownership", self.claims),
            ("wills", self.wills),
            ("queued messages", self.queues),
            ("the stream", self.stream),
        ]
    }

    pub(super) fn total(&self) -> u64 {
        sum(self.parts().map(|(_, bytes)| bytes))
    }
}

fn sum<const N: usize>(parts: [u64; N]) -> u64 {
    parts.into_iter().fold(0, u64::saturating_add)
}
