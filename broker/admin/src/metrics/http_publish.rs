//! HTTP publishing metrics, omitted without an HTTP publishing listener.

use broker_process::poison_free_lock::lock;

use super::Metrics;
use super::exposition::{Kind, Page, Written};

impl Metrics {
    pub(super) fn write_http(&self, page: &mut Page) -> Written {
        if !self.parts.config.listeners.iter().any(|listener| listener.http_publish) {
            return Ok(());
        }
        let requests = lock(&self.parts.http.requests).clone();
        let requests: Vec<_> = requests.iter().map(|(it, count)| (it.as_str(), *count)).collect();
        let help = "Requests handled by HTTP listeners.";
        page.family(Kind::Counter, "http_requests_total", help, "status", &requests)?;
        let help = "Messages in HTTP publish requests.";
        let messages = Vec::from_iter(lock(&self.parts.http.messages).clone());
        page.family(Kind::Counter, "http_messages_total", help, "result", &messages)?;
        let keys = self.parts.raft.state().totals().idempotency_keys;
        page.metric(Kind::Gauge, "idempotency_keys", "Stored idempotency keys.", keys)
    }
}
