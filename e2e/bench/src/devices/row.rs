//! The workloads of `mqtt-bench devices`. Pure.

use super::servers::Kind;

/// Who sends to whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Devices publish, and a shared subscription of backends receives.
    Telemetry,
    /// Backends publish, and each device receives its own topic.
    Commands,
    /// A backend publishes, and every device receives.
    Broadcast,
}

/// What a row measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// The clients are connected, but silent.
    Idle,
    /// This many deliveries per second.
    Fixed(u32),
    /// The highest rate that keeps the latency limit.
    Highest,
    /// All devices reconnect at once. Figures are per device.
    Reconnect,
}

/// One workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    pub(super) pace: Pace,
    pub(super) is_tls: bool,
    /// Whether the subscribers' sessions are persistent.
    pub(super) is_durable: bool,
    /// Whether an ACL confines each device to its own topics.
    pub(super) has_acls: bool,
    pub(super) topics_per_device: usize,
    /// One backend needs no shared subscription, which RabbitMQ lacks.
    pub(super) backends: usize,
    /// The further brokers that run it.
    peers: &'static [Kind],
}

const TELEMETRY: Row = Row {
    name: "telemetry-5k",
    shape: Shape::Telemetry,
    pace: Pace::Fixed(5_000),
    is_tls: false,
    is_durable: false,
    has_acls: false,
    topics_per_device: 1,
    backends: 4,
    peers: &[],
};
const SINGLE: Row = Row { peers: &[Kind::Hivemq], ..TELEMETRY };
const REPLICATED: Row =
    Row { is_durable: true, backends: 1, peers: &[Kind::Rabbitmq], ..TELEMETRY };
const COMMANDS: Row = Row { name: "commands-5k", shape: Shape::Commands, ..TELEMETRY };

pub(super) const ROWS: [Row; 19] = [
    Row { name: "replicated-idle", pace: Pace::Idle, ..REPLICATED },
    Row { name: "replicated-1k", pace: Pace::Fixed(1_000), ..REPLICATED },
    Row { name: "replicated-highest-rate", pace: Pace::Highest, ..REPLICATED },
    Row { name: "replicated-reconnect", pace: Pace::Reconnect, ..REPLICATED },
    Row { name: "idle", pace: Pace::Idle, ..SINGLE },
    Row { name: "telemetry-1k", pace: Pace::Fixed(1_000), ..TELEMETRY },
    SINGLE,
    Row { name: "telemetry-20k", pace: Pace::Fixed(20_000), ..TELEMETRY },
    Row { name: "tls-5k", is_tls: true, ..TELEMETRY },
    Row { name: "tls-acls-5k", is_tls: true, has_acls: true, ..TELEMETRY },
    Row { name: "many-topics-5k", topics_per_device: 10, ..TELEMETRY },
    COMMANDS,
    Row { name: "broadcast-10k", shape: Shape::Broadcast, pace: Pace::Fixed(10_000), ..TELEMETRY },
    Row { name: "durable-1k", is_durable: true, pace: Pace::Fixed(1_000), ..TELEMETRY },
    Row { name: "durable-5k", is_durable: true, ..TELEMETRY },
    Row { name: "durable-commands-5k", is_durable: true, ..COMMANDS },
    Row { name: "reconnect", pace: Pace::Reconnect, shape: Shape::Commands, ..SINGLE },
    Row { name: "durable-reconnect", is_durable: true, pace: Pace::Reconnect, ..COMMANDS },
    Row { name: "highest-rate", pace: Pace::Highest, ..SINGLE },
];

impl Row {
    pub(super) fn runs_on(&self, kind: Kind) -> bool {
        match kind {
            Kind::One | Kind::Mosquitto => true,
            Kind::Three => !self.has_acls,
            Kind::Rabbitmq | Kind::Hivemq => self.peers.contains(&kind),
        }
    }

    /// The filter of a device, if it subscribes.
    pub(super) fn device_filter(&self, device: usize) -> Option<String> {
        match self.shape {
            Shape::Telemetry => None,
            Shape::Commands => Some(format!("devices/device-{device}/commands/+")),
            Shape::Broadcast => Some("all/commands".to_owned()),
        }
    }

    /// The filter of a backend, if it subscribes.
    pub(super) fn backend_filter(&self) -> Option<String> {
        let share = if self.backends > 1 { "$share/workers/" } else { "" };
        (self.shape == Shape::Telemetry).then(|| format!("{share}devices/+/telemetry/+"))
    }

    /// The topic of a device's message with this number.
    pub(super) fn topic(&self, device: usize, number: usize) -> String {
        let last = number % self.topics_per_device;
        match self.shape {
            Shape::Telemetry => format!("devices/device-{device}/telemetry/{last}"),
            Shape::Commands => format!("devices/device-{device}/commands/{last}"),
            Shape::Broadcast => "all/commands".to_owned(),
        }
    }
}
