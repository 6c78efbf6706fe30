//! Whose certificates the MQTT listeners take.
//!
//! [`Trust`] verifies the chain, and the revocation checks follow.

#[cfg(test)]
mod clients_test;

use std::fmt;
use std::sync::Arc;

use broker_certificates::{Facts, Fault, Purpose, Trust, unix_seconds, verify_signatures};
use broker_config::ClientCertificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error};

use super::checks::Checker;
use super::outside::OutsideCa;
use super::refusal::remember;

/// Names of authorities that a client is told, to choose its certificate by; in bytes. With more it is told
/// none, and chooses freely, as with Mosquitto.
const HINTS_BYTES_MAX: usize = 16 * 1024;

/// Whom a set of files trusts. The default trusts nobody.
#[derive(Clone, Default)]
pub(super) struct Trusted {
    trust: Arc<Trust>,
    /// One that has run out, or does not hold yet, is judged as of the day that it holds from.
    ignores_dates: bool,
    /// `None`: there are no revocation lists, and no responder is asked.
    checker: Option<Arc<Checker>>,
}

impl Trusted {
    /// As [`Trust::strict`].
    pub(super) fn strict(certificates: &[CertificateDer<'static>]) -> Result<Self, Fault> {
        Ok(Self { trust: Trust::strict(certificates)?.into(), ..Self::default() })
    }

    /// As [`Trust::of_clients`].
    pub(super) fn listed(certificates: &[CertificateDer<'static>]) -> Result<Self, Fault> {
        Ok(Self { trust: Trust::of_clients(certificates)?.into(), ..Self::default() })
    }

    /// Takes no certificate that `checker` knows as revoked.
    pub(super) fn checked_by(self, checker: &Arc<Checker>) -> Self {
        Self { checker: checker.checks_clients().then(|| Arc::clone(checker)), ..self }
    }

    /// Takes certificates that have run out too, or do not hold yet.
    pub(super) fn whatever_their_dates(self, ignores_dates: bool) -> Self {
        Self { ignores_dates, ..self }
    }

    /// Whether a client's certificate, followed by its intermediates, is trusted at this Unix second.
    pub(super) fn accepts(&self, chain: &[CertificateDer<'_>], now: i64) -> bool {
        chain.split_first().is_some_and(|(leaf, sent)| self.verify(leaf, sent, now).is_ok())
    }

    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: i64,
    ) -> Result<(), Error> {
        let verify_at = |now| self.trust.verify(certificate, sent, Purpose::Client, now);
        match verify_at(now) {
            Err(fault @ (Fault::Expired | Fault::NotValidYet)) if self.ignores_dates => {
                verify_at(Facts::of(certificate).ok_or(fault)?.not_before)?;
            }
            verdict => verdict?,
        }
        let Some(checker) = &self.checker else { return Ok(()) };
        checker.check(certificate, sent, now).map_err(Error::from)
    }

    /// What a listener verifies by. It also accepts the certificates of `outside`.
    pub(super) fn verifier(
        &self,
        asks: ClientCertificates,
        outside: &[Arc<OutsideCa>],
    ) -> Arc<dyn ClientCertVerifier> {
        let is_required = asks == ClientCertificates::Required;
        let bytes: usize = self.trust.hints().iter().map(|name| name.as_ref().len() + 2).sum();
        let has_hints = bytes <= HINTS_BYTES_MAX && outside.is_empty();
        Arc::new(Verifier {
            trusted: self.clone(),
            outside: outside.to_vec(),
            is_required,
            has_hints,
            judges_chain: true,
        })
    }
}

/// Verifies only that a client has the key of its certificate. Enrolment judges the chain with the
/// request: it can explain a refusal, and a device with an expired certificate can still use a token.
pub(super) fn key_verifier() -> Arc<dyn ClientCertVerifier> {
    Arc::new(Verifier {
        trusted: Trusted::default(),
        outside: Vec::new(),
        is_required: false,
        has_hints: false,
        judges_chain: false,
    })
}

/// Verifies clients' certificates, and remembers whose it refuses.
struct Verifier {
    trusted: Trusted,
    outside: Vec<Arc<OutsideCa>>,
    is_required: bool,
    has_hints: bool,
    /// `false`: any certificate passes whose key the client has.
    judges_chain: bool,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").field("is_required", &self.is_required).finish_non_exhaustive()
    }
}

impl Verifier {
    /// The first authority that knows the issuer gives the reason for a refusal.
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if !self.judges_chain {
            return Ok(());
        }
        let now = unix_seconds(now);
        let Err(mut reason) = self.trusted.verify(certificate, sent, now) else { return Ok(()) };
        for authority in &self.outside {
            match authority.trusted.load().verify(certificate, sent, now) {
                Ok(()) => return Ok(()),
                Err(error) if reason == Error::from(CertificateError::UnknownIssuer) => {
                    reason = error
                }
                Err(_) => {}
            }
        }
        Err(reason)
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        if self.has_hints { self.trusted.trust.hints() } else { &[] }
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.verify(end_entity, intermediates, now) {
            Ok(()) => Ok(ClientCertVerified::assertion()),
            Err(error) => {
                remember(end_entity);
                Err(error)
            }
        }
    }

    verify_signatures!(remember);
}
