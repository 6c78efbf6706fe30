//! Metrics for segment files and free disk space.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Metrics;
use super::exposition::{Kind, Page, Written};

impl Metrics {
    pub(super) fn storage(&self, page: &mut Page) -> Written {
        let meta = &self.parts.meta;
        let spill = meta.messages().stats();
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        page.single(
            Kind::Gauge,
            "durable_cache_bytes",
            "Memory used by queued messages of durable sessions.",
            read(&spill.cached_bytes),
        )?;
        page.single(
            Kind::Counter,
            "durable_spilled_bytes_total",
            "Message bytes written to segment files, including compaction.",
            read(&spill.spilled_bytes),
        )?;
        page.single(
            Kind::Gauge,
            "durable_spill_segments",
            "Number of segment files.",
            read(&spill.segments),
        )?;
        page.single(
            Kind::Gauge,
            "durable_spill_bytes",
            "Total size of segment files.",
            read(&spill.disk_bytes),
        )?;
        page.single(
            Kind::Counter,
            "durable_spill_failures_total",
            "Failed segment file writes; the messages stay in memory.",
            read(&spill.failures),
        )?;
        let is_low = u64::from(*meta.is_disk_low().borrow());
        page.single(
            Kind::Gauge,
            "disk_low",
            "1 while durable messages are rejected because disk space is low.",
            is_low,
        )?;
        match meta.disk_free_bytes() {
            Some(free) => page.single(
                Kind::Gauge,
                "disk_free_bytes",
                "Free space on the data volume at the last check.",
                free,
            ),
            None => Ok(()),
        }
    }
}
