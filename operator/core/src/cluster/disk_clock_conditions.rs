//! The conditions and Events for the brokers' disks, stored data and clocks. Pure.
//!
//! A condition is absent until its first fault. Its message lists one entry per fault, so comparing
//! two messages yields the Events.

use broker_problems::{HostFault, HostReport};
use jiff::Timestamp;
use operator_api::Condition;

use crate::condition::Finding;
use crate::rollout::Observed;

/// False while a broker's disk is nearly full. `Ready` then has the same reason.
pub const DISK_SPACE_AVAILABLE: &str = "DiskSpaceAvailable";
/// False while a broker's disk completes no writes.
pub const DISKS_RESPONSIVE: &str = "DisksResponsive";
/// False during a repair, and after a loss.
pub const DATA_INTACT: &str = "DataIntact";
/// False while a broker's clock differs from the cluster time.
pub const CLOCKS_IN_SYNC: &str = "ClocksInSync";

/// The cause of a failed status request that sets [`CLOCKS_IN_SYNC`] to false.
pub const DATES_REJECTED: &str = HostReport::DATES_REJECTED;

/// Each condition, and its reason without a fault.
const HEALTHY: [(&str, &str); 4] = [
    (DISKS_RESPONSIVE, "NoHungDisk"),
    (DISK_SPACE_AVAILABLE, "NoDiskPressure"),
    (DATA_INTACT, "NoDamage"),
    (CLOCKS_IN_SYNC, "NoClockSkew"),
];

const SEPARATOR: &str = "; ";

const fn condition_type(fault: HostFault) -> &'static str {
    match fault {
        HostFault::DiskHung => DISKS_RESPONSIVE,
        HostFault::DiskPressure => DISK_SPACE_AVAILABLE,
        HostFault::ClockSkew => CLOCKS_IN_SYNC,
        HostFault::DataLost | HostFault::Diverged | HostFault::Repairing | HostFault::Repaired => {
            DATA_INTACT
        }
    }
}

/// Describes one fault.
pub(crate) fn describe_fault(report: &HostReport) -> String {
    let at = report.at.and_then(|at| Timestamp::from_second(at).ok());
    let at = at.map(|at| format!(" ({at})")).unwrap_or_default();
    format!("{}{at}: {}", report.summary, report.detail).replace(SEPARATOR, ", ")
}

/// The faults that a condition lists; none for conditions of other types.
pub fn listed_faults(condition: &Condition) -> impl Iterator<Item = &str> {
    let is_own = HEALTHY.iter().any(|(type_, _)| *type_ == condition.type_);
    condition.message.split(SEPARATOR).filter(move |entry| is_own && !entry.is_empty())
}

/// The faults that a condition lists for the first time. Each is reported as an Event.
#[must_use]
pub fn new_faults<'a>(before: &[Condition], condition: &'a Condition) -> Vec<&'a str> {
    listed_faults(condition).filter(|entry| !is_listed(before, entry)).collect()
}

fn is_listed(conditions: &[Condition], entry: &str) -> bool {
    conditions.iter().flat_map(listed_faults).any(|listed| listed == entry)
}

pub(super) fn fault_conditions(before: &[Condition], brokers: &[Observed]) -> Vec<Finding> {
    let of_broker = |broker: &Observed| match &broker.status {
        Ok(status) => HostReport::of(status),
        Err(error) => Vec::from_iter(HostReport::of_error(&broker.name, error)),
    };
    let mut reports: Vec<_> = brokers.iter().flat_map(of_broker).collect();
    reports.sort_by_key(|report| report.fault);
    let is_unreachable = |entry: &str| {
        brokers.iter().any(|it| it.status.is_err() && entry.split(' ').next() == Some(&*it.name))
    };
    let finding = |(type_, healthy): (&'static str, &str)| {
        let was = before.iter().find(|condition| condition.type_ == type_);
        let mut own = reports.iter().filter(|report| condition_type(report.fault) == type_);
        let listed: Vec<_> = own.clone().map(describe_fault).collect();
        // A restart neither clears a broker's faults nor repeats their Events.
        if let Some(was) = was
            && listed_faults(was).any(is_unreachable)
            && listed.iter().all(|entry| is_listed(before, entry))
        {
            return Some(Finding::new(type_, was.status == "True", &was.reason, &was.message));
        }
        let Some(HostReport { fault, .. }) = own.next() else {
            return was.map(|_| Finding::new(type_, true, healthy, ""));
        };
        let is_met = *fault == HostFault::Repaired;
        Some(Finding::new(type_, is_met, format!("{fault:?}"), listed.join(SEPARATOR)))
    };
    HEALTHY.into_iter().filter_map(finding).collect()
}
