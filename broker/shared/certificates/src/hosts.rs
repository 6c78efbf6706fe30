//! Hostname matching for server certificates.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

use crate::chain_error::ChainError;
use crate::name::common_names;

/// The DNS names of its subjectAltName, in lower case.
#[must_use]
pub fn dns_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    alt_names(certificate, |name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    })
}

/// The DNS names, and then the IP addresses.
#[must_use]
pub fn all_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    [dns_names(certificate), alt_names(certificate, ip_address)].concat()
}

/// The single-label wildcard that matches a name. Source: RFC 6125 section 6.4.3.
#[must_use]
pub fn wildcard_of(name: &str) -> Option<String> {
    name.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}

/// Whether the DNS names `own` match `name`. All must be in lower case.
#[must_use]
pub fn matches_name(own: &[String], name: &str) -> bool {
    let wildcard = wildcard_of(name);
    own.iter().any(|one| one == name || Some(one) == wildcard.as_ref())
}

/// The DNS names and IP addresses covered by `old` but not by `new`.
#[must_use]
pub fn lost_names(old: &CertificateDer<'_>, new: &CertificateDer<'_>) -> Vec<String> {
    let (mut lost, kept) = (all_names(old), all_names(new));
    lost.retain(|name| !matches_name(&kept, name));
    lost
}

/// Checks that a certificate is valid for `host`. The common name is used only if the certificate
/// has no other hostname. Source: RFC 6125 section 6.4.4.
pub(crate) fn check_host(
    certificate: &CertificateDer<'_>,
    host: &ServerName<'_>,
    takes_common_name: bool,
) -> Result<(), ChainError> {
    let (mut dns, mut addresses) = (dns_names(certificate), alt_names(certificate, ip_address));
    let falls_back = takes_common_name && dns.is_empty() && addresses.is_empty();
    for name in common_names(certificate).into_iter().flatten().filter(|_| falls_back) {
        match name.parse::<IpAddr>() {
            Ok(address) => addresses.push(address.to_string()),
            Err(_) => dns.push(name.to_ascii_lowercase()),
        }
    }
    let wanted = host.to_str().trim_end_matches('.').to_ascii_lowercase();
    let is_named = match host {
        // No wildcard covers a whole top-level domain.
        ServerName::DnsName(_) if wanted.matches('.').count() < 2 => dns.contains(&wanted),
        ServerName::DnsName(_) => matches_name(&dns, &wanted),
        _ => addresses.contains(&wanted),
    };
    if is_named {
        Ok(())
    } else {
        Err(ChainError::host_mismatch(&wanted, &[dns, addresses].concat()))
    }
}

fn ip_address(name: &GeneralName<'_>) -> Option<String> {
    let GeneralName::IPAddress(bytes) = name else { return None };
    let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    let address = four.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    address.ok().map(|address| address.to_string())
}

/// The entries of its subjectAltName that `text` selects, in order.
#[must_use]
pub fn alt_names(
    certificate: &CertificateDer<'_>,
    text: fn(&GeneralName<'_>) -> Option<String>,
) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    names.value.general_names.iter().filter_map(text).collect()
}
