//! Describes a broker's disk faults, repairs and clock skew, for every place that reports them.

use broker_admin_api::{BrokerStatus, Repair, RepairState};

/// A fault of a broker's disk or clock, most severe first. The names are condition reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostFault {
    /// The disk completes no writes.
    DiskHung,
    /// The disk is nearly full.
    DiskPressure,
    /// Damaged data had no intact copy.
    DataLost,
    /// The replicated state differs from that of the other brokers.
    Diverged,
    /// A repair is in progress.
    Repairing,
    /// The clock differs from the cluster time.
    ClockSkew,
    /// A repair has completed.
    Repaired,
}

/// A fault, and its description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostReport {
    /// The fault.
    pub fault: HostFault,
    /// A summary that starts with the broker's name.
    pub summary: String,
    /// The cause or the impact.
    pub detail: String,
    /// For a repair, when it entered its state, in Unix seconds.
    pub at: Option<i64>,
}

impl HostFault {
    /// The next step.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::DiskHung => {
                "Check the volume and its node. The broker resumes when the disk does."
            }
            Self::DiskPressure => {
                "Enlarge the volume, lower a stream's retention, or delete queued or orphaned data."
            }
            Self::DataLost => "Check the disk. Restore a backup if you need the lost data.",
            Self::Diverged => {
                "Keep the other brokers running. If no checksum has a majority, restore a backup."
            }
            Self::Repairing => "Keep the other brokers running until the repair completes.",
            Self::ClockSkew => "Check time synchronisation (NTP) on the broker's node.",
            Self::Repaired => "Check the disk, and replace it if repairs recur.",
        }
    }
}

impl HostReport {
    /// Part of the error text when a broker sends the TLS alert `certificate_expired`.
    pub const DATES_REJECTED: &str =
        "the client certificate is expired or not yet valid by the broker's clock";

    /// The fault that a failed status request indicates. A broker whose clock is outside the
    /// certificates' validity accepts neither its peers nor the request.
    #[must_use]
    pub fn of_error(broker: &str, error: &str) -> Option<Self> {
        error.contains(Self::DATES_REJECTED).then(|| Self {
            fault: HostFault::ClockSkew,
            summary: format!("{broker} has a clock that is outside the certificates' validity"),
            detail: "it rejects them as expired or not yet valid".into(),
            at: None,
        })
    }

    /// The faults in a broker's status. The texts change only when a fault does.
    #[must_use]
    pub fn of(status: &BrokerStatus) -> Vec<Self> {
        let BrokerStatus { name, health, .. } = status;
        let lasting =
            |fault, summary, detail: &str| Self { fault, summary, detail: detail.into(), at: None };
        let disk = health.disk_pressure.then(|| {
            let summary = format!("{name} has a nearly full disk");
            lasting(HostFault::DiskPressure, summary, "messages that must be stored are rejected")
        });
        let hung = health.disk_hung.then(|| {
            let summary = format!("{name} has a disk that completes no writes");
            lasting(HostFault::DiskHung, summary, "it cannot store messages or vote")
        });
        let clock = health.clock_skewed.then(|| {
            let summary =
                format!("{name} has a clock that is {}", format_offset(health.clock_offset_ms));
            lasting(HostFault::ClockSkew, summary, "it may reject valid certificates and tokens")
        });
        let repairs = health.repairs.iter().filter_map(|repair| Self::of_repair(name, repair));
        hung.into_iter().chain(disk).chain(clock).chain(repairs).collect()
    }

    fn of_repair(broker: &str, repair: &Repair) -> Option<Self> {
        let Repair { part, name, .. } = repair;
        let (fault, verb) = match repair.state {
            RepairState::Repairing if part == "state" && name == "checksum" => {
                (HostFault::Diverged, "differs from other brokers in")
            }
            RepairState::Repairing if part == "state" => {
                (HostFault::Diverged, "has diverged and is rebuilding")
            }
            RepairState::Repairing => (HostFault::Repairing, "is repairing"),
            RepairState::Repaired => (HostFault::Repaired, "repaired"),
            RepairState::Lost => (HostFault::DataLost, "lost data in"),
            _ => return None,
        };
        let summary = format!("{broker} {verb} its {part} {name}").trim_end().to_owned();
        let detail = repair.detail.replace(char::is_control, " ");
        Some(Self { fault, summary, detail, at: Some(repair.at) })
    }
}

/// Rounds an offset, so that measurement noise does not change the text.
fn format_offset(millis: i64) -> String {
    let (unit_millis, unit) = match millis.unsigned_abs() {
        ..100_000 => (1_000, "s"),
        100_000..6_000_000 => (60_000, "min"),
        _ => (3_600_000, "h"),
    };
    let amount = (millis.unsigned_abs() + unit_millis / 2) / unit_millis;
    format!("{amount} {unit} {}", if millis < 0 { "behind" } else { "ahead" })
}
