//! Trust stores and certificate chain verification.
//!
//! webpki verifies first. Unlike OpenSSL, it supports neither X.509 version 1 nor critical
//! certificatePolicies, and only one RSA-PSS salt length. Such chains fall back to [`crate::fallback_verifier`].

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DistinguishedName, RootCertStore};

use crate::chain_error::ChainError;
use crate::fallback_verifier::PathBuilder;
use crate::hosts::check_host;
use crate::name::printable_der;
use crate::parsed::{CertificateFields, Purpose};
use crate::signature::{PROVIDER, provider};

/// A trust store built from a certificate file. The default is empty.
#[derive(Debug, Default)]
pub struct Trust {
    /// `None`: there is no anchor.
    webpki: Option<(Arc<RootCertStore>, Arc<dyn ClientCertVerifier>)>,
    authorities: Vec<CertificateFields>,
    /// The CA names in lower case, used to explain a rejection.
    lowercase_names: HashSet<String>,
    /// Self-issued certificates, each trusted by exact match.
    self_issued: HashSet<CertificateDer<'static>>,
    /// Some of the listed certificates are not CAs.
    has_devices: bool,
    /// Accept client certificates with CA:TRUE, as `openssl req -x509` creates them.
    allows_ca_leaf: bool,
    /// Fall back to the common name if a server certificate has no other hostname.
    allows_common_name: bool,
}

/// Whether a certificate can be read as a trust anchor.
#[must_use]
pub fn is_anchor(certificate: &CertificateDer<'_>) -> bool {
    webpki::anchor_from_trusted_cert(certificate).is_ok()
}

impl Trust {
    /// Trusts certificates issued by these CAs, but no CA as a leaf. For peers and public CAs.
    ///
    /// # Errors
    /// A certificate is not a valid [anchor](is_anchor).
    pub fn strict(certificates: &[CertificateDer<'_>]) -> Result<Self, ChainError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates {
            roots.add(certificate.clone())?;
        }
        let authorities = certificates
            .iter()
            .filter_map(CertificateFields::parse)
            .filter(CertificateFields::is_ca);
        let authorities: Vec<_> = authorities.collect();
        let lowercase_names = authorities.iter().map(|one| lowercase_name(&one.subject)).collect();
        Ok(Self { authorities, lowercase_names, ..Self::from_anchors(roots.roots) })
    }

    /// Trusts anchors without certificates, such as Mozilla's. Only webpki verifies.
    #[must_use]
    pub fn from_anchors(roots: Vec<TrustAnchor<'static>>) -> Self {
        let roots = Arc::new(RootCertStore { roots });
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        Self { webpki: clients.build().ok().map(|clients| (roots, clients)), ..Self::default() }
    }

    /// Accepts the same clients as Mosquitto, where that is safe. A listed device certificate is
    /// trusted for that device only, never as an issuer.
    ///
    /// # Errors
    /// As [`Trust::strict`].
    pub fn for_clients(certificates: &[CertificateDer<'static>]) -> Result<Self, ChainError> {
        let mut authorities = certificates.to_vec();
        authorities.retain(|der| CertificateFields::parse(der).is_none_or(|facts| facts.is_ca()));
        Ok(Self {
            self_issued: self_issued(certificates),
            has_devices: authorities.len() < certificates.len(),
            allows_ca_leaf: true,
            ..Self::strict(&authorities)?
        })
    }

    /// Accepts the same servers as OpenSSL with a custom CA file, where that is safe. Skips
    /// certificates that are not valid [anchors](is_anchor).
    #[must_use]
    pub fn for_servers(certificates: &[CertificateDer<'static>]) -> Self {
        let anchors: Vec<_> = certificates.iter().filter(|der| is_anchor(der)).cloned().collect();
        let strict = Self::strict(&anchors).unwrap_or_default();
        Self { self_issued: self_issued(certificates), allows_common_name: true, ..strict }
    }

    /// The CA name hints from which a client selects its certificate. Empty if a self-issued device
    /// certificate is listed, since it would match no hint.
    #[must_use]
    pub fn ca_name_hints(&self) -> &[DistinguishedName] {
        match &self.webpki {
            Some((_, clients)) if !self.has_devices => clients.root_hint_subjects(),
            _ => &[],
        }
    }

    /// Verifies a certificate with the `sent` intermediates. The caller checks revocation.
    ///
    /// # Errors
    /// The certificate is rejected.
    pub fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), ChainError> {
        let Err(fault) = self.verify_with_webpki(certificate, sent, purpose, now) else {
            return Ok(());
        };
        let is_final = matches!(
            fault,
            ChainError::Expired
                | ChainError::NotValidYet
                | ChainError::Purpose
                | ChainError::PathLength
                | ChainError::NameConstraints
                | ChainError::TooComplex
        );
        if is_final { Err(fault) } else { self.verify_any(certificate, sent, purpose, now) }
    }

    /// Like [`Trust::verify`], for a server with this hostname.
    ///
    /// # Errors
    /// The certificate is rejected.
    pub fn verify_host(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: i64,
    ) -> Result<(), ChainError> {
        self.verify(certificate, sent, Purpose::Server, now)?;
        let parsed = ParsedCertificate::try_from(certificate);
        if parsed.and_then(|parsed| verify_server_name(&parsed, host)).is_ok() {
            return Ok(());
        }
        check_host(certificate, host, self.allows_common_name)?;
        // webpki ignores the common name, so it has not applied name constraints to it.
        self.verify_any(certificate, sent, Purpose::Server, now)
    }

    fn verify_with_webpki(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), ChainError> {
        let (roots, clients) = self.webpki.as_ref().ok_or(ChainError::UnknownIssuer)?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.try_into().unwrap_or(0)));
        Ok(match purpose {
            Purpose::Client => clients.verify_client_cert(certificate, sent, now).map(drop),
            Purpose::Server => ParsedCertificate::try_from(certificate).and_then(|parsed| {
                let known = PROVIDER.signature_verification_algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, sent, now, known)
            }),
        }?)
    }

    fn verify_any(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), ChainError> {
        let facts = CertificateFields::parse(certificate).ok_or(ChainError::Unreadable)?;
        facts.check_dates(now)?;
        if !self.self_issued.contains(certificate) {
            let sent: Vec<_> =
                sent.iter().filter_map(|der| Some((der, CertificateFields::parse(der)?))).collect();
            let paths = PathBuilder { trusted: &self.authorities, sent: &sent, purpose, now };
            let is_misspelled = |one: &CertificateFields| {
                self.lowercase_names.contains(&lowercase_name(&one.issuer))
                    && self.authorities.iter().all(|known| known.subject != one.issuer)
            };
            paths.verify(certificate, &facts).map_err(|fault| {
                let mut all = sent.iter().map(|(_, one)| one).chain([&facts]);
                match fault {
                    ChainError::UnknownIssuer if all.any(is_misspelled) => {
                        ChainError::IssuerSpelling
                    }
                    fault => fault,
                }
            })?;
            if facts.has_any_ca_marker() && !self.allows_ca_leaf {
                return Err(ChainError::Authority);
            }
        }
        facts.check_as_leaf(purpose)
    }
}

fn self_issued(certificates: &[CertificateDer<'static>]) -> HashSet<CertificateDer<'static>> {
    let is_own = |der: &&CertificateDer<'_>| {
        CertificateFields::parse(der).is_some_and(|one| one.is_self_issued())
    };
    certificates.iter().filter(is_own).cloned().collect()
}

fn lowercase_name(name: &[u8]) -> String {
    printable_der(name).to_lowercase()
}
