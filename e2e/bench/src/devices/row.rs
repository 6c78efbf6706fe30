//! The workloads of `mqtt-bench devices`. Pure.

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
}

const TELEMETRY: Row = Row {
    name: "telemetry-5k",
    shape: Shape::Telemetry,
    pace: Pace::Fixed(5_000),
    is_tls: false,
    is_durable: false,
    has_acls: false,
    topics_per_device: 1,
};
const COMMANDS: Row = Row { name: "commands-5k", shape: Shape::Commands, ..TELEMETRY };

pub(super) const ROWS: [Row; 14] = [
    Row { name: "telemetry-1k", pace: Pace::Fixed(1_000), ..TELEMETRY },
    TELEMETRY,
    Row { name: "telemetry-20k", pace: Pace::Fixed(20_000), ..TELEMETRY },
    Row { name: "tls-5k", is_tls: true, ..TELEMETRY },
    Row { name: "tls-acls-5k", is_tls: true, has_acls: true, ..TELEMETRY },
    Row { name: "many-topics-5k", topics_per_device: 10, ..TELEMETRY },
    COMMANDS,
    Row { name: "broadcast-10k", shape: Shape::Broadcast, pace: Pace::Fixed(10_000), ..TELEMETRY },
    Row { name: "durable-1k", is_durable: true, pace: Pace::Fixed(1_000), ..TELEMETRY },
    Row { name: "durable-5k", is_durable: true, ..TELEMETRY },
    Row { name: "durable-commands-5k", is_durable: true, ..COMMANDS },
    Row { name: "reconnect", pace: Pace::Reconnect, ..COMMANDS },
    Row { name: "durable-reconnect", is_durable: true, pace: Pace::Reconnect, ..COMMANDS },
    Row { name: "highest-rate", pace: Pace::Highest, ..TELEMETRY },
];

impl Row {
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
        (self.shape == Shape::Telemetry).then(|| "$share/workers/devices/+/telemetry/+".to_owned())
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
