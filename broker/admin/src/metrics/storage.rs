//! Metrics for segment files, repairs, the clock and free disk space.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_admin_api::{BrokerHealth, RepairState};
use broker_cluster::storage_health::Part;

use super::Metrics;
use super::exposition::{Kind, Page, Written};

impl Metrics {
    pub(super) fn write_storage(&self, page: &mut Page) -> Written {
        let raft = &self.parts.raft;
        let spill = raft.messages().stats();
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        page.metric(
            Kind::Gauge,
            "durable_cache_bytes",
            "Memory used by queued messages of durable sessions.",
            read(&spill.cached_bytes),
        )?;
        page.metric(
            Kind::Counter,
            "durable_spilled_bytes_total",
            "Message bytes written to segment files, including compaction.",
            read(&spill.spilled_bytes),
        )?;
        page.metric(
            Kind::Gauge,
            "durable_spill_segments",
            "Number of segment files.",
            read(&spill.segments),
        )?;
        page.metric(
            Kind::Gauge,
            "durable_spill_bytes",
            "Total size of segment files.",
            read(&spill.disk_bytes),
        )?;
        page.metric(
            Kind::Counter,
            "durable_spill_failures_total",
            "Failed segment file writes; the messages stay in memory.",
            read(&spill.failures),
        )?;
        write_health(page, &raft.health_report())?;
        match raft.disk_free_bytes() {
            Some(free) => page.metric(
                Kind::Gauge,
                "disk_free_bytes",
                "Free space on the data volume at the last check.",
                free,
            ),
            None => Ok(()),
        }
    }
}

fn write_health(page: &mut Page, health: &BrokerHealth) -> Written {
    use RepairState::{Lost, Repaired, Repairing};
    let states = [(Repairing, "repairing"), (Repaired, "repaired"), (Lost, "lost")];
    let repairs = Part::ALL.map(Part::as_str).into_iter().flat_map(|part| {
        states.map(|(state, label)| {
            let listed = health.repairs.iter().filter(|it| it.part == part && it.state == state);
            ([part, label], listed.count() as u64)
        })
    });
    let help = "Repairs in progress, and the repairs and losses of the last 24 hours.";
    page.labelled(Kind::Gauge, "storage_repairs", help, ["part", "state"], repairs)?;
    let help = "This broker's clock minus the cluster time.";
    let offset = std::iter::once(([], health.clock_offset_ms as f64 / 1e3));
    page.add_float(Kind::Gauge, "clock_offset_seconds", help, [], offset)?;
    let help = "1 while this broker's clock offset exceeds the tolerance.";
    page.metric(Kind::Gauge, "clock_skewed", help, health.clock_skewed.into())?;
    let help = "1 while this broker's disk completes no writes.";
    page.metric(Kind::Gauge, "disk_hung", help, health.disk_hung.into())?;
    let help = "1 while this broker's disk is nearly full.";
    page.metric(Kind::Gauge, "disk_low", help, health.disk_pressure.into())
}
