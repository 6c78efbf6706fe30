//! Client certificate verification for MQTT listeners.
//!
//! [`Trust`] verifies the chain, and the revocation checks follow.

#[cfg(test)]
mod clients_test;

use std::fmt;
use std::sync::Arc;

use broker_certificates::{
    CertificateFields, ChainError, Purpose, Trust, unix_seconds, verify_signatures,
};
use broker_config::ClientCertificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error};

use super::handshake_failure::store_rejected_certificate;
use super::identity_provider_cas::ExternalCa;
use super::revocation_checks::RevocationChecker;

/// Maximum bytes of CA names sent as certificate selection hints. Above it none are sent and the
/// client chooses freely, as with Mosquitto.
const HINTS_BYTES_MAX: usize = 16 * 1024;

/// Trust settings for client certificates. The default rejects all of them.
#[derive(Clone, Default)]
pub(super) struct ClientTrust {
    trust: Arc<Trust>,
    /// Verifies an expired or not yet valid certificate as of its `notBefore` date.
    ignores_dates: bool,
    /// `None` if neither CRLs nor OCSP are configured.
    checker: Option<Arc<RevocationChecker>>,
}

impl ClientTrust {
    /// As [`Trust::strict`].
    pub(super) fn strict(certificates: &[CertificateDer<'static>]) -> Result<Self, ChainError> {
        Ok(Self { trust: Trust::strict(certificates)?.into(), ..Self::default() })
    }

    /// As [`Trust::for_clients`].
    pub(super) fn of_clients(certificates: &[CertificateDer<'static>]) -> Result<Self, ChainError> {
        Ok(Self { trust: Trust::for_clients(certificates)?.into(), ..Self::default() })
    }

    /// Rejects certificates that `checker` reports as revoked.
    pub(super) fn with_revocation_checker(self, checker: &Arc<RevocationChecker>) -> Self {
        Self { checker: checker.checks_clients().then(|| Arc::clone(checker)), ..self }
    }

    /// Also accepts expired and not yet valid certificates.
    pub(super) fn ignoring_dates(self, ignores_dates: bool) -> Self {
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
            Err(fault @ (ChainError::Expired | ChainError::NotValidYet)) if self.ignores_dates => {
                verify_at(CertificateFields::parse(certificate).ok_or(fault)?.not_before)?;
            }
            verdict => verdict?,
        }
        let Some(checker) = &self.checker else { return Ok(()) };
        checker.check(certificate, sent, now).map_err(Error::from)
    }

    /// Builds a listener's verifier, which also trusts the identity provider CAs in `outside`.
    pub(super) fn verifier(
        &self,
        asks: ClientCertificates,
        outside: &[Arc<ExternalCa>],
    ) -> Arc<dyn ClientCertVerifier> {
        let is_required = asks == ClientCertificates::Required;
        let bytes: usize =
            self.trust.ca_name_hints().iter().map(|name| name.as_ref().len() + 2).sum();
        let has_hints = bytes <= HINTS_BYTES_MAX && outside.is_empty();
        Arc::new(Verifier {
            trusted: self.clone(),
            external_cas: outside.to_vec(),
            is_required,
            has_hints,
            evaluates_chain: true,
        })
    }
}

/// Verifies only possession of the private key. Enrolment validates the chain per request, so that
/// it can explain a rejection, and a device with an expired certificate can still use a token.
pub(super) fn key_verifier() -> Arc<dyn ClientCertVerifier> {
    Arc::new(Verifier {
        trusted: ClientTrust::default(),
        external_cas: Vec::new(),
        is_required: false,
        has_hints: false,
        evaluates_chain: false,
    })
}

/// Verifies client certificates, and records a rejected one for logging.
struct Verifier {
    trusted: ClientTrust,
    external_cas: Vec<Arc<ExternalCa>>,
    is_required: bool,
    has_hints: bool,
    /// If `false`, only possession of the private key is verified.
    evaluates_chain: bool,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").field("is_required", &self.is_required).finish_non_exhaustive()
    }
}

impl Verifier {
    /// The rejection reason comes from the first trust store that contains the issuer.
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if !self.evaluates_chain {
            return Ok(());
        }
        let now = unix_seconds(now);
        let Err(mut reason) = self.trusted.verify(certificate, sent, now) else { return Ok(()) };
        for authority in &self.external_cas {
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
        if self.has_hints { self.trusted.trust.ca_name_hints() } else { &[] }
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
                store_rejected_certificate(end_entity);
                Err(error)
            }
        }
    }

    verify_signatures!(store_rejected_certificate);
}
