//! The hosts that a server's certificate is for. Pure.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

use super::resolver::wildcard_of;

/// In lower case.
pub(super) fn dns_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    names(certificate, |name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    })
}

/// Whether a certificate with the DNS names `own` is for `name`.
pub(super) fn covers(own: &[String], name: &str) -> bool {
    let wildcard = wildcard_of(name);
    own.iter().any(|one| one == name || Some(one) == wildcard.as_ref())
}

/// The DNS names and IP addresses that `old` is for, and `new` is not.
pub(super) fn lost_names(old: &CertificateDer<'_>, new: &CertificateDer<'_>) -> Vec<String> {
    let all = |certificate: &CertificateDer<'_>| {
        [dns_names(certificate), names(certificate, address)].concat()
    };
    let (mut lost, kept) = (all(old), all(new));
    lost.retain(|name| !covers(&kept, name));
    lost
}

fn address(name: &GeneralName<'_>) -> Option<String> {
    let GeneralName::IPAddress(bytes) = name else { return None };
    let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    let address = four.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    address.ok().map(|address| address.to_string())
}

fn names(
    certificate: &CertificateDer<'_>,
    text: fn(&GeneralName<'_>) -> Option<String>,
) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    names.value.general_names.iter().filter_map(text).collect()
}
