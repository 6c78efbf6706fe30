//! The `/metrics` endpoint. It reads counters that the threads already publish, so only scrapes
//! have a cost.
//!
//! Names begin with `mqtt_broker_` and use base units. Label cardinality is bounded: never a
//! client, user or topic.

mod cluster;
mod enrolment;
mod exposition;
mod extensions;
mod http_publish;
mod hub;
mod identity_providers;
mod integrations;
mod limits;
mod queue_age;
mod revocation_checks;
mod schemas;
mod storage;
mod streams;
mod workers;

use std::sync::Mutex;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::broker_handles::AdminParts;
use exposition::{Kind, Page, Written};

pub(crate) use workers::DROPS;

/// The broker's metrics collector.
pub(crate) struct Metrics {
    parts: AdminParts,
    sampler: Mutex<queue_age::Sampler>,
}

impl Metrics {
    /// Creates a collector for these components.
    #[must_use]
    pub(crate) fn new(parts: AdminParts) -> Self {
        Self { parts, sampler: Mutex::default() }
    }

    /// Renders all metrics in Prometheus text format, or a comment with the error.
    #[must_use]
    pub(crate) fn render(&self) -> String {
        let written = self.collect_page().and_then(|page| page.render());
        written.unwrap_or_else(|error| format!("# {error}\n"))
    }

    fn collect_page(&self) -> Result<Page, prometheus::Error> {
        let mut page = Page::new();
        self.write_build_info(&mut page)?;
        self.write_traffic(&mut page)?;
        self.write_messages(&mut page)?;
        self.write_publishes(&mut page)?;
        self.write_workers(&mut page)?;
        self.write_listeners(&mut page)?;
        self.write_http(&mut page)?;
        self.write_limits(&mut page)?;
        self.write_memory(&mut page)?;
        self.write_cluster(&mut page)?;
        self.write_cluster_totals(&mut page)?;
        self.write_hub(&mut page)?;
        self.write_certificates(&mut page)?;
        self.write_providers(&mut page)?;
        self.write_revocation_checks(&mut page)?;
        self.write_integrations(&mut page)?;
        self.write_streams(&mut page)?;
        self.write_schemas(&mut page)?;
        self.write_extensions(&mut page)?;
        enrolment::write(&mut page)?;
        Ok(page)
    }

    fn write_build_info(&self, page: &mut Page) -> Written {
        let version = self.parts.version;
        page.family(Kind::Gauge, "build_info", "Build information.", "version", &[(version, 1)])?;
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let (help, seconds) = ("CPU time of the process.", [([], cpu.as_secs_f64())]);
        page.add_float(Kind::Counter, "cpu_seconds_total", help, [], seconds.into_iter())
    }

    fn write_certificates(&self, page: &mut Page) -> Written {
        let status = self.parts.tls.status();
        let end = |served: Option<&broker_admin_api::ServedCertificate>| {
            served.and_then(|served| u64::try_from(served.not_after).ok()).unwrap_or(0)
        };
        page.family(
            Kind::Gauge,
            "certificate_not_after_seconds",
            "Certificate expiry, Unix time.",
            "certificate",
            &[("server", end(status.server.as_ref())), ("peer", end(status.peer.as_ref()))],
        )?;
        let revoked = self.parts.tls.revoked().snapshot().cluster_entry_count() as u64;
        page.metric(
            Kind::Gauge,
            "revoked_certificates",
            "Entries in the cluster's revocation list.",
            revoked,
        )?;
        let files = self.parts.tls.earliest_expiries();
        let files: Vec<_> = files.iter().map(|(file, end)| (file.as_str(), *end)).collect();
        let help = "Earliest expiry in a certificate file, Unix time.";
        page.family(Kind::Gauge, "certificate_file_not_after_seconds", help, "file", &files)?;
        let failed = u64::from(status.last_reload_error.is_some());
        page.metric(
            Kind::Gauge,
            "tls_reload_failed",
            "1 while the latest TLS files are not applied.",
            failed,
        )
    }
}
