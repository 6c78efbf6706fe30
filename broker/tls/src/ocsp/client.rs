//! Rate-limited OCSP queries for client certificates. IO: network.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use broker_admin_api::RevocationCheck;
use broker_certificates::CertificateFields;
use broker_config::ClientOcsp;
use futures::StreamExt as _;

use super::cache::{Cache, StatusQuery};
use super::message::Responder;
use crate::clock::TlsClock;
use crate::revocation_checks::redact_url;
use broker_process::poison_free_lock::lock;

const REFRESH_SECONDS: u32 = 86_400;
const REQUESTS_PER_SECOND: u32 = 20;
const ENTRIES_MAX: u32 = 100_000;
/// Maximum concurrent requests. Others wait in the cache.
const REQUESTS_MAX: usize = 8;
/// Polling interval while no request is due.
const IDLE: Duration = Duration::from_millis(200);

/// The OCSP client for one set of client CAs.
pub(crate) struct OcspClient {
    settings: ClientOcsp,
    cache: Mutex<Cache>,
}

impl OcspClient {
    pub(crate) fn new(settings: &ClientOcsp) -> Self {
        let entries_max = settings.cache_entries_max.unwrap_or(ENTRIES_MAX) as usize;
        let cache = Cache::new(entries_max, settings.refresh_seconds.unwrap_or(REFRESH_SECONDS));
        Self { settings: settings.clone(), cache: Mutex::new(cache) }
    }

    pub(crate) fn cache(&self) -> MutexGuard<'_, Cache> {
        lock(&self.cache)
    }

    /// Registers a verified certificate, and returns whether it is known to be revoked. Never waits
    /// for a responder.
    pub(crate) fn track(
        &self,
        certificate: &[u8],
        facts: &CertificateFields,
        issuer: &CertificateFields,
    ) -> bool {
        let ClientOcsp { url, url_from_certificate, .. } = &self.settings;
        Responder::of(certificate, issuer, url.as_deref(), *url_from_certificate)
            .is_some_and(|responder| self.cache().track(responder, &facts.serial, facts.not_after))
    }

    pub(crate) fn report(&self) -> RevocationCheck {
        let cache = self.cache();
        let origin = self.settings.url.as_deref().map(redact_url);
        RevocationCheck {
            check: "ocsp".to_owned(),
            origin: origin.unwrap_or_else(|| "the responders in the certificates".to_owned()),
            revoked: cache.revoked().count() as u64,
            failure: cache.failure(),
            ..RevocationCheck::default()
        }
    }

    /// Sends due requests until cancelled.
    pub(crate) async fn run(&self, clock: &dyn TlsClock) {
        let per_second = self.settings.requests_per_second.unwrap_or(REQUESTS_PER_SECOND);
        let pause = Duration::from_secs(1) / per_second.max(1);
        let questions = futures::stream::unfold((), |()| async move {
            tokio::time::sleep(pause).await;
            Some((self.next_query(clock).await, ()))
        });
        questions
            .for_each_concurrent(REQUESTS_MAX, |question| self.send_query(question, clock))
            .await;
    }

    async fn next_query(&self, clock: &dyn TlsClock) -> StatusQuery {
        loop {
            let next = self.cache().next_query(clock.unix());
            match next {
                Some(question) => return question,
                None => tokio::time::sleep(IDLE).await,
            }
        }
    }

    async fn send_query(&self, question: StatusQuery, clock: &dyn TlsClock) {
        let result = super::query_status(&question.responder, &question.serial, clock).await;
        self.cache().record_response(&question, result.map(|(answer, _)| answer), clock.unix());
    }
}
