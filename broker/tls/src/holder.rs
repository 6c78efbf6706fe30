//! The name in a verified certificate. Pure.

use std::sync::Arc;

use broker_certificates::name::{common_name, subject_name};
use broker_config::CertificateUsername;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The user name in this part of a certificate.
pub fn username(part: CertificateUsername, certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    match part {
        CertificateUsername::CommonName => common_name(certificate),
        CertificateUsername::Subject => subject_name(certificate),
    }
}

/// From when on a certificate is valid, in Unix seconds; 0 of one that can't be read.
#[must_use]
pub fn valid_from(certificate: &CertificateDer<'_>) -> u64 {
    let parsed = X509Certificate::from_der(certificate);
    let seconds = parsed.map_or(0, |(_, parsed)| parsed.validity().not_before.timestamp());
    u64::try_from(seconds).unwrap_or(0)
}

/// The digest of a certificate's public key, as a client record pins it.
pub(super) fn key_digest(certificate: &CertificateDer<'_>) -> Option<broker_policy::Digest> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(broker_policy::Digest::of(certificate.public_key().raw))
}

/// End of a certificate's validity, Unix seconds.
pub(super) fn not_after(certificate: &CertificateDer<'_>) -> Option<i64> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate.validity().not_after.timestamp())
}
