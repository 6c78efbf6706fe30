//! Whose certificates the MQTT listeners take.
//!
//! webpki verifies the chain, and the revocation checks follow. It reads no certificates of X.509
//! version 1, and takes no certificate from a client that is marked as an authority's, as those are that
//! `openssl req -x509` makes for a device. Where a broker stands alone, these are verified here, with the files
//! that its user has listed.

mod path;

#[cfg(test)]
mod clients_test;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_config::ClientCertificates;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use self::path::Paths;
use super::checks::Checker;
use super::config::provider;
use super::facts::Facts;
use super::outside::OutsideCa;
use super::refusal::remember;
use super::signature::verify_handshake;

/// Names of authorities that a client is told, to choose its certificate by; in bytes. With more it is told
/// none, and chooses freely, as with Mosquitto.
const HINTS_BYTES_MAX: usize = 16 * 1024;

/// Whom a set of files trusts. The default trusts nobody.
#[derive(Clone, Default)]
pub(super) struct Trusted {
    /// `None`: nobody but those who are listed themselves.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
    /// `None`: webpki decides alone.
    listed: Option<Arc<Listed>>,
    /// One that has run out, or does not hold yet, is judged as of the day that it holds from.
    ignores_dates: bool,
    /// `None`: there are no revocation lists, and no responder is asked.
    checker: Option<Arc<Checker>>,
}

/// What webpki can't judge.
struct Listed {
    /// Certificates that are their own issuers: each is trusted as it stands.
    themselves: HashSet<CertificateDer<'static>>,
    /// Some are no authorities.
    has_devices: bool,
    authorities: Vec<Facts>,
}

impl Trusted {
    /// webpki alone decides, as between brokers.
    ///
    /// # Errors
    /// rustls' own text: there is no authority.
    pub(super) fn strict(certificates: &[CertificateDer<'static>]) -> Result<Self, String> {
        Ok(Self { webpki: Some(webpki(certificates.iter())?), ..Self::default() })
    }

    /// Takes what Mosquitto takes, as far as that is safe.
    ///
    /// # Errors
    /// As [`Trusted::strict`].
    pub(super) fn listed(certificates: &[CertificateDer<'static>]) -> Result<Self, String> {
        let mut themselves = HashSet::new();
        let (mut for_webpki, mut authorities) = (Vec::new(), Vec::new());
        let mut has_devices = false;
        for der in certificates {
            let facts = Facts::of(der);
            if facts.as_ref().is_some_and(Facts::is_self_issued) {
                themselves.insert(der.clone());
            }
            // A device's certificate vouches for the device, and for nobody else.
            if facts.as_ref().is_none_or(Facts::is_authority) {
                for_webpki.push(der);
                authorities.extend(facts);
            } else {
                has_devices = true;
            }
        }
        let webpki =
            (!for_webpki.is_empty()).then(|| webpki(for_webpki.into_iter())).transpose()?;
        let listed = Some(Arc::new(Listed { themselves, has_devices, authorities }));
        Ok(Self { webpki, listed, ..Self::default() })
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
        let now = unix_time(now);
        chain.split_first().is_some_and(|(leaf, sent)| self.verify(leaf, sent, now).is_ok())
    }

    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match self.verify_at(certificate, sent, now) {
            Err(error) if self.ignores_dates && is_about_dates(&error) => {
                let facts = Facts::of(certificate).ok_or(error)?;
                self.verify_at(certificate, sent, unix_time(facts.not_before))?;
            }
            verdict => verdict?,
        }
        let Some(checker) = &self.checker else { return Ok(()) };
        checker.check(certificate, sent, seconds(now)).map_err(Error::from)
    }

    fn verify_at(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        dates: UnixTime,
    ) -> Result<(), Error> {
        let verdict = match &self.webpki {
            None => Err(CertificateError::UnknownIssuer.into()),
            Some(webpki) => webpki.verify_client_cert(certificate, sent, dates).map(drop),
        };
        let Some(listed) = &self.listed else { return verdict };
        verdict.or_else(|error| match listed.judge(certificate, sent, seconds(dates)) {
            None => Err(error),
            Some(verdict) => verdict.map_err(Error::from),
        })
    }

    /// What a listener verifies by. It also accepts the certificates of `outside`.
    pub(super) fn verifier(
        &self,
        asks: ClientCertificates,
        outside: &[Arc<OutsideCa>],
    ) -> Arc<dyn ClientCertVerifier> {
        let is_required = asks == ClientCertificates::Required;
        let hints = self.webpki.as_ref().map_or(&[][..], |webpki| webpki.root_hint_subjects());
        let bytes: usize = hints.iter().map(|name| name.as_ref().len() + 2).sum();
        // A device that is its own issuer finds itself in no list of authorities.
        let has_devices = self.listed.as_ref().is_some_and(|listed| listed.has_devices);
        let has_hints = bytes <= HINTS_BYTES_MAX && !has_devices && outside.is_empty();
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

fn webpki<'a>(
    certificates: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate.clone()).map_err(|error| error.to_string())?;
    }
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
    builder.build().map(|verifier| verifier as _).map_err(|error| error.to_string())
}

fn unix_time(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

impl Listed {
    /// Judges what webpki has refused; `None`: that stands.
    fn judge(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        dates: i64,
    ) -> Option<Result<(), CertificateError>> {
        let is_listed = self.themselves.contains(certificate);
        let facts = Facts::of(certificate)?;
        let is_other_kind = facts.is_version_1 || facts.is_authority();
        (is_listed || is_other_kind).then(|| {
            if facts.not_before > dates {
                return Err(CertificateError::NotValidYet);
            }
            if facts.not_after < dates {
                return Err(CertificateError::Expired);
            }
            if !facts.is_for_clients() {
                return Err(CertificateError::InvalidPurpose);
            }
            if !is_listed {
                Paths::new(&self.authorities, sent, dates).issuer_of(certificate, &facts, 0)?;
            }
            Ok(())
        })
    }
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

    /// The verdict on a handshake's signature; by this module, where webpki can't read the certificate.
    fn proof(
        &self,
        verdict: Result<HandshakeSignatureValid, Error>,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        is_tls13: bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let takes_version_1 = self.trusted.listed.is_some() || !self.outside.is_empty();
        let verdict = verdict.or_else(|error| match Facts::of(certificate) {
            Some(facts) if !self.judges_chain || (facts.is_version_1 && takes_version_1) => {
                verify_handshake(message, &facts.key, signed, is_tls13)
            }
            _ => Err(error),
        });
        verdict.inspect_err(|_| remember(certificate))
    }
}

const fn is_about_dates(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        )
    )
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.trusted.webpki {
            Some(webpki) if self.has_hints => webpki.root_hint_subjects(),
            _ => &[],
        }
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

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = provider().signature_verification_algorithms;
        let verdict = verify_tls12_signature(message, certificate, signed, &known);
        self.proof(verdict, message, certificate, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = provider().signature_verification_algorithms;
        let verdict = verify_tls13_signature(message, certificate, signed, &known);
        self.proof(verdict, message, certificate, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
