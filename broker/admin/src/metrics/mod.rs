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
    pub(crate) fn text(&self) -> String {
        let written = self.write().and_then(|page| page.text());
        written.unwrap_or_else(|error| format!("# {error}\n"))
    }

    fn write(&self) -> Result<Page, prometheus::Error> {
        let mut page = Page::new();
        self.build(&mut page)?;
        self.traffic(&mut page)?;
        self.messages(&mut page)?;
        self.publishes(&mut page)?;
        self.workers(&mut page)?;
        self.listeners(&mut page)?;
        self.http(&mut page)?;
        self.limits(&mut page)?;
        self.memory(&mut page)?;
        self.cluster(&mut page)?;
        self.cluster_totals(&mut page)?;
        self.hub(&mut page)?;
        self.certificates(&mut page)?;
        self.login_sources(&mut page)?;
        self.revocation_checks(&mut page)?;
        self.forwarded(&mut page)?;
        self.streams(&mut page)?;
        self.schemas(&mut page)?;
        self.extensions(&mut page)?;
        enrolment::write(&mut page)?;
        Ok(page)
    }

    fn build(&self, page: &mut Page) -> Written {
        let version = self.parts.version;
        page.family(Kind::Gauge, "build_info", "Build information.", "version", &[(version, 1)])?;
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let (help, seconds) = ("CPU time of the process.", [([], cpu.as_secs_f64())]);
        page.real(Kind::Counter, "cpu_seconds_total", help, [], seconds.into_iter())
    }

    fn certificates(&self, page: &mut Page) -> Written {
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
        let revoked = self.parts.tls.revoked().listed().own_entries() as u64;
        page.single(
            Kind::Gauge,
            "revoked_certificates",
            "Entries in the cluster's revocation list.",
            revoked,
        )?;
        let files = self.parts.tls.file_ends();
        let files: Vec<_> = files.iter().map(|(file, end)| (file.as_str(), *end)).collect();
        let help = "Earliest expiry in a certificate file, Unix time.";
        page.family(Kind::Gauge, "certificate_file_not_after_seconds", help, "file", &files)?;
        let failed = u64::from(status.last_reload_error.is_some());
        page.single(
            Kind::Gauge,
            "tls_reload_failed",
            "1 while the latest TLS files are not applied.",
            failed,
        )
    }
}
