//! The device fleet and workload assumptions that a capacity plan is based on. Pure.

use serde::Serialize;

use super::plan::{BROKERS_MAX, BROKERS_MIN};
use super::quantity::MIB;

/// Topic, header and properties of a message.
const ENVELOPE_BYTES: u64 = 64;
/// A stream's per-message overhead: message ID, client ID and username.
const STAMP_BYTES: u64 = 100;
/// A subscriber's acknowledgement in the Raft log, with its client ID. QoS 2 needs two.
const ACKNOWLEDGEMENT_BYTES: f64 = 32.0;
/// Each `fsync` of the Raft log rewrites a page.
const PAGE_BYTES: f64 = 4096.0;
const SYNCS_PER_SECOND: f64 = 250.0;
/// The largest packet that brokers pass to each other. Source: `broker_config`.
const PACKET_BYTES_MAX: u64 = 7 * MIB;
/// The API's limit of `sessions.queuedMessagesMax`.
pub(super) const QUEUE_LENGTH_MAX: u64 = 100_000_000;

/// The input of a plan.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Fleet {
    /// The device count. Each has one connection and, above QoS 0, one persistent session.
    pub devices: u64,
    /// Messages per second per device.
    pub rate: f64,
    /// Bytes of a payload.
    pub payload_bytes: u64,
    /// 0, 1 or 2.
    pub qos: u8,
    /// The share of devices that are offline at a time, from 0 to 1.
    pub offline: f64,
    /// How long they stay offline.
    pub outage_seconds: u64,
    /// How long a stream keeps all messages; `None` without a stream.
    pub stream_seconds: Option<u64>,
    /// Subscribers of each message.
    pub subscribers: u32,
    /// Topic filters of each device that no other device has.
    pub filters: u32,
    /// Whether each device has a will.
    pub wills: bool,
    /// Whether the devices use TLS.
    pub tls: bool,
    /// A fixed broker count, ignoring the per-broker limits; `None` for the fewest within them.
    pub brokers: Option<u64>,
    /// The headroom added to every requirement: 0.3 for 30%.
    pub headroom: f64,
    /// The maximum cores per broker. A broker starts one worker per core.
    pub broker_cores_max: f64,
    /// The maximum memory per broker.
    pub broker_memory_bytes_max: u64,
    /// The maximum connections per broker.
    pub broker_connections_max: u32,
    /// The bytes per second that a broker's volume can write.
    pub broker_disk_bandwidth_max: u64,
}

/// Why a fleet has no plan. Messages name the flags of `mqtt-operator plan`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FleetError {
    /// A value is out of range.
    #[error("--{flag} must be {range}")]
    OutOfRange {
        /// The flag, without dashes.
        flag: &'static str,
        /// Its valid values.
        range: &'static str,
    },
    /// An outage overflows a session's queue, in any cluster.
    #[error(
        "{messages} messages would wait for each offline device, but a session holds at most \
         {QUEUE_LENGTH_MAX}: lower --rate or --subscribers, or plan for an --outage of at most {seconds_max}s"
    )]
    QueueTooLong {
        /// Messages for one device in one outage.
        messages: u64,
        /// The longest outage that fits.
        seconds_max: u64,
    },
    /// Splitting the fleet doesn't help.
    #[error("no cluster can serve even one such device: {0}")]
    DeviceTooLarge(super::Bottleneck),
}

impl Fleet {
    pub(super) fn check(&self) -> Result<(), FleetError> {
        let ranges = [
            ("devices", "from 1 to 1000000000", (1..=1_000_000_000).contains(&self.devices)),
            (
                "rate",
                "from 0 to 1000000 messages per second per device",
                (0.0..=1e6).contains(&self.rate),
            ),
            (
                "payload",
                "below 7Mi, the largest packet in a cluster",
                self.payload_bytes <= PACKET_BYTES_MAX - ENVELOPE_BYTES,
            ),
            ("qos", "0, 1 or 2", self.qos <= 2),
            ("offline", "from 0% to 100%", (0.0..=1.0).contains(&self.offline)),
            ("outage", "from 1s to 365d", (1..=8760 * 3600).contains(&self.outage_seconds)),
            (
                "stream",
                "from 1s to 3650d",
                self.stream_seconds.is_none_or(|age| (1..=87_600 * 3600).contains(&age)),
            ),
            ("subscribers", "at least 1", self.subscribers > 0),
            ("filters", "from 1 to 1000", (1..=1000).contains(&self.filters)),
            (
                "brokers",
                "from 3 to 15",
                self.brokers.is_none_or(|count| (BROKERS_MIN..=BROKERS_MAX).contains(&count)),
            ),
            ("headroom", "from 0% to 1000%", (0.0..=10.0).contains(&self.headroom)),
            ("broker-cores", "from 0.1 to 1024", (0.1..=1024.0).contains(&self.broker_cores_max)),
            (
                "broker-memory",
                "from 512Mi to 4Ti",
                (512 * MIB..=4 << 40).contains(&self.broker_memory_bytes_max),
            ),
            (
                "broker-connections",
                "from 1 to 10000000",
                (1..=10_000_000).contains(&self.broker_connections_max),
            ),
            ("broker-disk-bandwidth", "at least 4Mi", self.broker_disk_bandwidth_max >= 4 * MIB),
        ];
        if let Some((flag, range, _)) = ranges.into_iter().find(|(_, _, is_within)| !is_within) {
            return Err(FleetError::OutOfRange { flag, range });
        }
        let messages = self.queue_length();
        if messages > QUEUE_LENGTH_MAX {
            let seconds_max = (QUEUE_LENGTH_MAX as f64 / self.deliveries_per_device()) as u64;
            return Err(FleetError::QueueTooLong { messages, seconds_max });
        }
        Ok(())
    }

    fn deliveries_per_device(&self) -> f64 {
        self.rate * f64::from(self.subscribers)
    }

    /// Deliveries per second.
    pub(super) fn delivery_rate(&self) -> f64 {
        self.devices as f64 * self.deliveries_per_device()
    }

    /// Published messages per second.
    pub(super) fn publish_rate(&self) -> f64 {
        self.devices as f64 * self.rate
    }

    /// The bytes of the stream on every broker.
    pub(super) fn stream_bytes(&self) -> u64 {
        let kept = self.publish_rate() * self.stream_seconds.unwrap_or(0) as f64;
        (kept.ceil() as u64).saturating_mul(self.packet_bytes() + STAMP_BYTES)
    }

    /// The bytes per second that every broker writes. Subscribers and stream readers share one copy
    /// of a message in the Raft log, and offline devices another in a segment.
    pub(super) fn disk_bandwidth(&self) -> u64 {
        let (messages, packet) = (self.publish_rate(), self.packet_bytes() as f64);
        let (logged, streamed) = match (self.stream_seconds, self.qos) {
            (Some(_), _) => (packet + STAMP_BYTES as f64, packet + STAMP_BYTES as f64),
            (None, 0) => return 0,
            (None, _) => (packet, 0.0),
        };
        let deliveries = if self.qos == 0 { 0.0 } else { self.delivery_rate() };
        let queued = messages.min(deliveries * self.offline) * packet;
        let acknowledgements = deliveries * f64::from(self.qos) * ACKNOWLEDGEMENT_BYTES;
        let pages = messages.min(SYNCS_PER_SECOND) * PAGE_BYTES;
        (messages * (logged + streamed) + queued + acknowledgements + pages).ceil() as u64
    }

    pub(super) const fn packet_bytes(&self) -> u64 {
        self.payload_bytes + ENVELOPE_BYTES
    }

    /// Messages queued for one device at the end of its outage. QoS 0 is not queued.
    #[must_use]
    pub fn queue_length(&self) -> u64 {
        if self.qos == 0 || self.offline == 0.0 {
            return 0;
        }
        (self.deliveries_per_device() * self.outage_seconds as f64).ceil() as u64
    }

    /// Devices that are offline at a time.
    #[must_use]
    pub fn offline_devices(&self) -> u64 {
        ((self.devices as f64 * self.offline).round() as u64).max((self.offline > 0.0).into())
    }

    pub(super) fn with_headroom(&self, need: f64) -> f64 {
        need * (1.0 + self.headroom)
    }
}
