//! OCSP stapling: fetches responses for server certificates in the background. IO: network.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_admin_api::RevocationCheck;
use broker_certificates::name::printable_subject;
use broker_certificates::{CertificateFields, is_signed_by};
use broker_config::OcspStapling;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::message::{Responder, Status, VerifiedResponse};
use crate::clock::TlsClock;
use crate::revocation_checks::{delay_after_failure, delay_after_success};
use broker_process::poison_free_lock::lock;

/// Maximum refresh interval.
const REFRESH_SECONDS: u32 = 86_400;
/// Polling interval for due requests.
const IDLE: Duration = Duration::from_millis(500);

/// One certificate's cached response and refresh time. Pure.
#[derive(Debug)]
pub(super) struct State<T> {
    response: Option<(VerifiedResponse, T)>,
    pub(super) due: i64,
    failures: u32,
    failure: Option<String>,
}

impl<T> State<T> {
    pub(super) const fn new() -> Self {
        Self { response: None, due: i64::MIN, failures: 0, failure: None }
    }

    /// The response to staple, if it is `good` and has not expired.
    pub(super) fn response_to_staple(&self, now: i64) -> Option<&T> {
        let (answer, stapled) = self.response.as_ref()?;
        (answer.status == Status::Good && now <= answer.valid_until).then_some(stapled)
    }

    /// Records a request's result.
    pub(super) fn record_response(
        &mut self,
        result: Result<(VerifiedResponse, T), String>,
        now: i64,
    ) {
        let since = self.response.as_ref().map_or(i64::MIN, |(held, _)| held.this_update);
        self.failure = match result {
            Err(failure) => Some(failure),
            Ok((answer, _)) if answer.this_update < since => {
                Some("the response is older than the previous one: check the responder".to_owned())
            }
            Ok((answer, _)) if answer.status == Status::Unknown => {
                Some("the responder does not know the certificate: check the URL".to_owned())
            }
            Ok((answer, stapled)) => {
                self.response = Some((answer, stapled));
                let is_revoked = answer.status == Status::Revoked;
                is_revoked.then(|| "the server's certificate is revoked: replace it".to_owned())
            }
        };
        self.failures = if self.failure.is_some() { self.failures.saturating_add(1) } else { 0 };
        let end = self.response.as_ref().map(|(answer, _)| answer.valid_until);
        let wait = match self.failures {
            0 => delay_after_success(end, REFRESH_SECONDS, now),
            failures => delay_after_failure(failures),
        };
        self.due = now.saturating_add(wait.into());
    }
}

/// The stapling state of one server certificate.
struct Staple {
    identity: Arc<CertifiedKey>,
    name: String,
    /// The responder and serial number, or why no request is possible.
    query: Result<(Responder, Vec<u8>), &'static str>,
    state: Mutex<State<Arc<CertifiedKey>>>,
}

/// The staples of one set of server certificates.
pub(crate) struct Stapler {
    settings: OcspStapling,
    staples: ArcSwap<Vec<Arc<Staple>>>,
}

impl std::fmt::Debug for Stapler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stapler").finish_non_exhaustive()
    }
}

const NO_ISSUER: &str = "the issuer certificate is missing: append it to the certificate file, or \
    add it to server_issuers";
const NO_RESPONDER: &str = "the certificate specifies no responder: set a responder URL";

impl Stapler {
    pub(crate) fn new(settings: &OcspStapling) -> Self {
        Self { settings: settings.clone(), staples: ArcSwap::default() }
    }

    /// Sets the served certificates; unchanged ones keep their staples. `known` supplies issuers
    /// that are missing from a chain.
    pub(crate) fn set_certificates(
        &self,
        identities: &[Arc<CertifiedKey>],
        known: &[CertificateDer<'static>],
    ) {
        let before = self.staples.load();
        let staples = identities.iter().filter_map(|identity| {
            let leaf = identity.cert.first()?;
            let query = self.build_query(leaf, identity.cert.iter().chain(known));
            let is_same =
                |old: &&Arc<Staple>| old.identity.cert == identity.cert && old.query == query;
            let old = before.iter().find(is_same).cloned();
            let (identity, state) = (Arc::clone(identity), Mutex::new(State::new()));
            Some(old.unwrap_or_else(|| {
                Arc::new(Staple { identity, name: printable_subject(leaf), query, state })
            }))
        });
        let mut staples: Vec<_> = staples.collect();
        // A missing responder is an error only if no certificate has one.
        let has_none = |staple: &Arc<Staple>| staple.query == Err(NO_RESPONDER);
        if !staples.iter().all(has_none) {
            staples.retain(|staple| !has_none(staple));
        }
        self.staples.store(Arc::new(staples));
    }

    fn build_query<'a>(
        &self,
        leaf: &CertificateDer<'_>,
        others: impl Iterator<Item = &'a CertificateDer<'static>>,
    ) -> Result<(Responder, Vec<u8>), &'static str> {
        let facts = CertificateFields::parse(leaf).ok_or("cannot parse the certificate")?;
        let mut others = others.filter_map(CertificateFields::parse);
        let issuer = others.find(|one| one.subject == facts.issuer && is_signed_by(leaf, &one.key));
        let OcspStapling { url, url_from_certificate } = &self.settings;
        let named = issuer.as_ref().unwrap_or(&facts);
        let responder = Responder::of(leaf, named, url.as_deref(), *url_from_certificate);
        let responder = responder.ok_or(NO_RESPONDER)?;
        issuer.map(|_| (responder, facts.serial)).ok_or(NO_ISSUER)
    }

    /// Attaches the current staple, if any, to the certificate.
    pub(crate) fn staple(&self, identity: Arc<CertifiedKey>, now: i64) -> Arc<CertifiedKey> {
        let staples = self.staples.load();
        let staple = staples.iter().find(|staple| staple.identity.cert == identity.cert);
        let stapled =
            staple.and_then(|staple| lock(&staple.state).response_to_staple(now).cloned());
        stapled.unwrap_or(identity)
    }

    pub(crate) fn report(&self, now: i64) -> Vec<RevocationCheck> {
        let report = |staple: &Arc<Staple>| {
            let state = lock(&staple.state);
            let failure = staple.query.as_ref().err().map(|reason| (*reason).to_owned());
            let failure = failure.or_else(|| state.failure.clone());
            let held = state.response.as_ref().map(|(answer, _)| *answer);
            let is_stapled = state.response_to_staple(now).is_some();
            let stale = "no OCSP response is stapled: clients that require one cannot connect";
            RevocationCheck {
                check: "staple".to_owned(),
                origin: staple.name.clone(),
                revoked: held.is_some_and(|answer| answer.status == Status::Revoked).into(),
                next_update: held.filter(|_| is_stapled).map(|answer| answer.valid_until),
                stale: (!is_stapled && failure.is_some()).then(|| stale.to_owned()),
                failure,
                ..RevocationCheck::default()
            }
        };
        self.staples.load().iter().map(report).collect()
    }

    /// Refreshes the staples until cancelled.
    pub(crate) async fn run(&self, clock: &dyn TlsClock) {
        loop {
            let staples = self.staples.load_full();
            for staple in staples.iter() {
                let Ok((responder, serial)) = &staple.query else { continue };
                let is_due = lock(&staple.state).due <= clock.unix();
                if is_due {
                    let asked = super::query_status(responder, serial, clock).await;
                    let result = asked.map(|(answer, response)| {
                        let identity = CertifiedKey::clone(&staple.identity);
                        (answer, Arc::new(CertifiedKey { ocsp: Some(response), ..identity }))
                    });
                    lock(&staple.state).record_response(result, clock.unix());
                }
            }
            tokio::time::sleep(IDLE).await;
        }
    }
}
