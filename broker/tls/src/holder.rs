//! Whom a verified certificate names, and since when. Pure.

use std::sync::Arc;

use broker_certificates::Facts;
use broker_certificates::name::{common_name, subject_name};
use broker_config::CertificateUsername;
use rustls::pki_types::CertificateDer;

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
    Facts::of(certificate).and_then(|facts| facts.not_before.try_into().ok()).unwrap_or(0)
}
