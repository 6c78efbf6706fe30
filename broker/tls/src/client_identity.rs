//! Extracts the username and validity start from a verified client certificate. Pure.

use std::sync::Arc;

use broker_certificates::CertificateFields;
use broker_certificates::hosts::{alt_names, dns_names};
use broker_certificates::name::{client_name, common_names, joined_common_names, subject_name};
use broker_config::{CertificateField, CertificateIdentity, CertificateUsername};
use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

/// Maximum bytes of a username from a Subject Alternative Name: the SPIFFE ID limit.
const NAME_BYTES_MAX: usize = 2_048;

/// Extracts the username. `identity` overrides `part`, and never falls back to it.
pub fn username(
    part: CertificateUsername,
    identity: Option<&CertificateIdentity>,
    certificate: &CertificateDer<'_>,
) -> Option<Arc<str>> {
    match (identity, part) {
        (Some(identity), _) => select(identity, certificate),
        (None, CertificateUsername::CommonName) => client_name(certificate),
        (None, CertificateUsername::Subject) => subject_name(certificate),
    }
}

fn select(identity: &CertificateIdentity, certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    let pattern = normalized(identity.field, identity.pattern.as_deref().unwrap_or("*"));
    let (prefix, suffix) = pattern.split_once('*')?;
    let names = candidates(identity.field, certificate);
    let name = names.iter().find_map(|name| name.strip_prefix(prefix)?.strip_suffix(suffix))?;
    let is_usable = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    is_usable.then(|| name.into())
}

fn candidates(field: CertificateField, certificate: &CertificateDer<'_>) -> Vec<String> {
    // An unusable Common Name keeps its position, so that the next one is not used instead.
    let common =
        || common_names(certificate).into_iter().map(|it| it.unwrap_or_default().to_string());
    match field {
        CertificateField::CommonName => common().collect(),
        CertificateField::LastCommonName => common().rev().collect(),
        CertificateField::AllCommonNames => Vec::from_iter(joined_common_names(certificate)),
        // A wildcard identifies no single client.
        CertificateField::Dns => {
            dns_names(certificate).into_iter().filter(|name| !name.contains('*')).collect()
        }
        CertificateField::Email => alt_names(certificate, |name| match name {
            GeneralName::RFC822Name(email) => Some(normalized(CertificateField::Email, email)),
            _ => None,
        }),
        CertificateField::Uri => {
            let mut uris = alt_names(certificate, |name| match name {
                GeneralName::URI(uri) => Some((*uri).to_owned()),
                _ => None,
            });
            // A SPIFFE ID is valid only as the certificate's single URI.
            let is_single = uris.len() == 1;
            uris.retain(|uri| is_single || !uri.starts_with("spiffe://"));
            uris
        }
    }
}

/// Domain names are case-insensitive, and usernames are not. Spec: RFC 5280 sections 7.2 and 7.5.
fn normalized(field: CertificateField, name: &str) -> String {
    match (field, name.rsplit_once('@')) {
        (CertificateField::Dns, _) => name.to_ascii_lowercase(),
        (CertificateField::Email, Some((local, domain))) => {
            format!("{local}@{}", domain.to_ascii_lowercase())
        }
        _ => name.to_owned(),
    }
}

/// Returns `notBefore` in Unix seconds, or 0 if the certificate cannot be parsed.
#[must_use]
pub fn valid_from(certificate: &CertificateDer<'_>) -> u64 {
    CertificateFields::parse(certificate)
        .and_then(|facts| facts.not_before.try_into().ok())
        .unwrap_or(0)
}
