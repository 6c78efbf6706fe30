//! Identity provider metrics.

use super::Metrics;
use super::exposition::{Kind, Page, Written};
use broker_services::login::ProviderStats;

impl Metrics {
    pub(super) fn write_providers(&self, page: &mut Page) -> Written {
        let sources = self.parts.logins.stats();
        let mut family = |kind: Kind, name: &str, help: &str, value: fn(&ProviderStats) -> u64| {
            let values: Vec<_> =
                sources.iter().map(|(source, read)| (*source, value(read))).collect();
            page.family(kind, name, help, "source", &values)
        };
        family(Kind::Counter, "identity_accepted_total", "Accepted logins.", |s| s.accepted)?;
        family(Kind::Counter, "identity_refused_total", "Refused logins.", |s| s.refused)?;
        let help = "Logins for which the identity provider was down or overloaded.";
        family(Kind::Counter, "identity_unavailable_total", help, |s| s.unavailable)?;
        let help = "Connections closed by login expiry or revalidation.";
        family(Kind::Counter, "identity_disconnects_total", help, |s| s.disconnects)?;
        family(Kind::Counter, "identity_questions_total", "Requests sent.", |s| {
            s.load.requests_sent
        })?;
        family(Kind::Counter, "identity_failures_total", "Failed requests.", |s| s.load.failures)?;
        family(Kind::Counter, "identity_cache_hits_total", "Cache hits.", |s| s.load.cache_hits)?;
        let help = "Cached responses, including rejections.";
        family(Kind::Gauge, "identity_cache_entries", help, |s| s.load.cache_entries)?;
        family(Kind::Gauge, "identity_requests", "Requests in flight.", |s| s.load.requests)?;
        family(Kind::Gauge, "identity_waiting", "Queued requests.", |s| s.load.waiting)?;
        let help = "1 while the circuit breaker is open.";
        family(Kind::Gauge, "identity_breaker_open", help, |s| s.load.is_breaker_open.into())
    }
}
