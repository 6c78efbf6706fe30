//! The numbers of publishing by HTTP. There are none without such a listener.

use super::Metrics;
use super::page::{Kind, Page, Written};

impl Metrics {
    pub(super) fn http(&self, page: &mut Page) -> Written {
        if !self.parts.config.listeners.iter().any(|listener| listener.http_publish) {
            return Ok(());
        }
        let requests = self.parts.http.requests();
        let requests: Vec<_> = requests.iter().map(|(it, count)| (it.as_str(), *count)).collect();
        let help = "Answered requests of HTTP listeners.";
        page.family(Kind::Counter, "http_requests_total", help, "status", &requests)?;
        let (help, messages) = ("Messages in those requests.", self.parts.http.messages());
        page.family(Kind::Counter, "http_messages_total", help, "result", &messages)?;
        let keys = self.parts.meta.sessions().totals().idempotency_keys;
        page.single(Kind::Gauge, "idempotency_keys", "Keys that the cluster remembers.", keys)
    }
}
