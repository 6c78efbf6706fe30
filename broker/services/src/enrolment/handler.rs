//! Handles one EST request: verifies, authorises, signs and logs. IO: the clock and logging.

use std::net::IpAddr;
use std::sync::Arc;

use broker_admin_api::EnrolmentCas;
use broker_config::Enrolment;
use broker_policy::Digest;
use broker_revocation::{KeyId, SpentToken};
use rcgen::PublicKeyData as _;
use rustls::pki_types::CertificateDer;

use super::ca::{EnrolmentCa, Issued};
use super::files::{Files, Watched};
use super::pkcs7::certs_only;
use super::refusal::Refusal;
use super::registrar::{Applicant, Grant, Now, Operation, PresentedCert, Registrar};
use super::report;
use super::request::Request;
use super::single_use::TokenUse;
use super::tokens::Tokens;
use broker_cluster::inter_thread::ReadinessGate;
use broker_cluster::records::Records;
use broker_process::logging::LogRateLimit;
use broker_tls::enrolment::{Anchors, validity_error};
use broker_tls::{TlsStore, client_name};

static REFUSALS: LogRateLimit = LogRateLimit::new("more enrolments were refused");

const NO_FILES: Refusal = Refusal::Unavailable("an enrolment file is missing or invalid");

/// The other end of a connection.
pub(super) struct Peer {
    pub(super) address: IpAddr,
    /// Its certificate and intermediates. The handshake proved only possession of the key.
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// The state needed to handle requests.
pub(super) struct Handler {
    config: Enrolment,
    files: Files,
    registrar: Registrar,
    tls: Arc<TlsStore>,
    gate: ReadinessGate,
    records: Option<Records>,
}

impl Handler {
    pub(super) fn new(
        config: Enrolment,
        files: Files,
        tls: Arc<TlsStore>,
        gate: ReadinessGate,
        records: Option<Records>,
    ) -> Self {
        let registrar = Registrar::new(config.names.clone(), &config.limits);
        let handler = Self { config, files, registrar, tls, gate, records };
        handler.update_report();
        handler
    }

    /// Reads the files that have changed.
    pub(super) fn reload(&mut self) {
        self.files.reload(&self.config, &self.tls);
        self.update_report();
    }

    fn update_report(&self) {
        let end = self.files.authority.value.as_ref().map_or(0, |authority| authority.not_after);
        report::update(|report| {
            report.ca_not_after = u64::try_from(end).unwrap_or(0);
            report.cas = self.active_cas();
            report.tracked = self.registrar.tracked_count() as u64;
            report.reload_error = self.files.error();
        });
    }

    fn active_cas(&self) -> Option<EnrolmentCas> {
        let issuing = Digest::of(self.files.authority.value.as_ref()?.chain.first()?).to_string();
        let trusted = self.config.previous_ca_file.as_ref().map(|file| self.tls.provider_cas(file));
        Some(EnrolmentCas { issuing, trusted: trusted.unwrap_or_default() })
    }

    /// Whether to wrap the response's lines. OpenSSL and libest require it. strongSwan cannot parse
    /// them, and sends no `User-Agent`.
    pub(super) fn should_wrap_lines(&self, has_user_agent: bool) -> bool {
        self.config.line_breaks.unwrap_or(has_user_agent)
    }

    /// The response body for `cacerts`.
    pub(super) fn ca_certificates(&self) -> Result<String, Refusal> {
        Ok(certs_only(&self.files.authority.value.as_ref().ok_or(NO_FILES)?.chain))
    }

    /// Authorises a `simpleenroll` or `simplereenroll` request, and signs the certificate.
    pub(super) fn enrol(
        &mut self,
        operation: Operation,
        peer: &Peer,
        token: Option<&[u8]>,
        body: &[u8],
    ) -> Result<Signed, Refusal> {
        let clock = self.tls.clock();
        let now = Now { unix: clock.unix(), monotonic: clock.steady() };
        // A broker that has not caught up may not know of a revocation.
        if !self.gate.is_open() {
            return Err(Refusal::Unavailable("it is starting, stopping or without a quorum"));
        }
        let authority = self.files.authority.value.as_ref().ok_or(NO_FILES)?;
        if authority.not_after <= now.unix {
            return Err(Refusal::Unavailable("its enrolment CA has expired"));
        }
        let certificate = self.verify(authority, &peer.chain, now.unix)?;
        let none = Tokens::default();
        let tokens = match (&self.files.tokens.value, &certificate) {
            (Some(tokens), _) => tokens,
            (None, PresentedCert::Nothing | PresentedCert::Refused(_)) if token.is_some() => {
                return Err(NO_FILES);
            }
            (None, _) => &none,
        };
        let requester = Applicant { address: peer.address, token, certificate };
        let grant = self.registrar.authenticate(operation, requester, tokens, now)?;
        let Request { name, key } = Request::read(body)?;
        let public_key = key.subject_public_key_info();
        if self.tls.revoked().snapshot().has_key(KeyId::of(&public_key)) {
            return Err(Refusal::RevokedKey);
        }
        let mut used = None;
        if let Grant::Token { single_use: Some(token), .. } = &grant {
            let token = SpentToken::new(token, &name, &public_key, now.unix);
            used = Some(TokenUse::begin(self.records.as_ref(), token)?);
        }
        self.registrar.authorize_name(&grant, &name, now)?;
        let issued = authority.issue(&name, &key, self.config.lifetime_seconds, now.unix);
        let issued = issued.map_err(|_| Refusal::Unavailable("its enrolment CA cannot sign"))?;
        let chain = [std::slice::from_ref(&issued.certificate), &authority.chain].concat();
        if self.tls.identifies_built_in_user(&chain) {
            return Err(Refusal::Unavailable(
                "a listener's client_ca trusts the enrolment CA, so a device could impersonate any \
                 user. Use a separate CA for enrolment",
            ));
        }
        Ok(Signed { issued, name, grant, used })
    }

    fn verify(
        &self,
        authority: &EnrolmentCa,
        chain: &[CertificateDer<'static>],
        now: i64,
    ) -> Result<PresentedCert, Refusal> {
        let Some(leaf) = chain.first() else { return Ok(PresentedCert::Nothing) };
        let Files { previous, factory, .. } = &self.files;
        let accepts = |file: &Watched<Option<Anchors>>| {
            file.value.iter().flatten().any(|anchors| anchors.trusts_chain(chain, now))
        };
        let refused = |reason: &str| Ok(PresentedCert::Refused(reason.to_owned()));
        let kind: fn(Arc<str>) -> PresentedCert =
            if authority.anchors.trusts_chain(chain, now) || accepts(previous) {
                PresentedCert::Enrolled
            } else if accepts(factory) {
                PresentedCert::Factory
            } else if let Some(reason) = validity_error(leaf, now) {
                return refused(&reason);
            } else if previous.value.is_none() || factory.value.is_none() {
                return Err(NO_FILES);
            } else {
                return refused(
                    "is not from a trusted CA, or is revoked, or its CA has no current CRL",
                );
            };
        let listed = self.tls.revoked().snapshot();
        if listed.is_chain_revoked(chain) {
            return refused("is revoked");
        }
        if KeyId::of_certificate(leaf).is_some_and(|key| listed.has_key(key)) {
            return refused("has a revoked key");
        }
        match client_name(leaf) {
            Some(name) => Ok(kind(name)),
            None => refused("has no usable common name"),
        }
    }
}

/// A signed certificate not yet returned to the device.
pub(super) struct Signed {
    issued: Issued,
    name: Arc<str>,
    grant: Grant,
    used: Option<TokenUse>,
}

impl Signed {
    /// Returns the response body, after committing the use of any single-use token.
    pub(super) async fn commit_and_encode(self, peer: &Peer) -> Result<String, Refusal> {
        let Self { issued, name, grant, used } = self;
        if let Some(used) = used {
            used.commit().await?;
        }
        let (by, token_line) = match grant {
            Grant::Token { line, .. } => ("token", Some(line)),
            Grant::Factory(_) => ("factory", None),
            Grant::Renewal(_) => ("renewal", None),
        };
        report::update(|report| match grant {
            Grant::Renewal(_) => report.renewed += 1,
            _ => report.enrolled += 1,
        });
        tracing::info!(
            name = &*name,
            serial = issued.serial,
            not_after = issued.not_after,
            by,
            token_line,
            address = %peer.address,
            "a device has enrolled"
        );
        Ok(certs_only(&[issued.certificate]))
    }
}

/// Counts and logs a refused request for a certificate.
pub(super) fn record_refusal(peer: &Peer, refusal: &Refusal) {
    // Many clients send their token only after an authentication challenge.
    if *refusal == Refusal::NoCredentials {
        return;
    }
    report::update(|report| match refusal {
        Refusal::NameLimit(_) | Refusal::AddressLimit(_) | Refusal::Busy(_) => report.limited += 1,
        Refusal::Unavailable(_) => report.unavailable += 1,
        _ => report.refused += 1,
    });
    if REFUSALS.allows_line() {
        let certificate = peer.chain.first().and_then(client_name);
        let (address, certificate) = (peer.address, certificate.as_deref());
        tracing::warn!(%address, certificate, reason = %refusal, "enrolment refused");
    }
}
