//! Validates the CAs, CRLs and keys in user-provided Secrets before they are copied to brokers.
//! Pure.
//!
//! Each error message is appended to the entry's name, and includes the remedy.

use broker_certificates::pem::{self, is_complete, strip_boms};
use broker_certificates::{CertificateFields, Purpose};
use jiff::Timestamp;
use rustls_pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::prelude::CertificateRevocationList;

use crate::certificate::parse;
use crate::chain::{check_dates, check_key};
use crate::issue_outcome::SecretData;

const DAMAGED: &str = "is truncated or damaged: write the whole file again";

fn certificates(content: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    check_pem(content)?;
    let all = pem::parse_blocks(&strip_boms(content)).map_err(|_| DAMAGED)?;
    let all: Vec<_> = all.into_iter().map(|(der, _)| der).collect();
    if all.is_empty() {
        return Err("contains no PEM certificate: provide one");
    }
    // A large bundle may have an odd certificate that the parser refuses.
    let is_whole = all.iter().all(|der| Any::from_der(der).is_ok());
    if is_whole && all.iter().any(|der| parse(der).is_ok()) { Ok(all) } else { Err(DAMAGED) }
}

/// Checks that no PEM block is truncated.
///
/// # Errors
/// A message to append to the entry's name.
pub fn check_pem(content: &[u8]) -> Result<(), &'static str> {
    if is_complete(&strip_boms(content)) { Ok(()) } else { Err(DAMAGED) }
}

/// Checks that a PEM text contains complete certificates, including a CA if the text that it
/// `replaces` had one.
///
/// # Errors
/// A message to append to the entry's name.
pub fn check_certificates(content: &[u8], replaces: Option<&[u8]>) -> Result<(), &'static str> {
    let has_ca = |all: &[CertificateDer<'static>]| {
        all.iter().filter_map(CertificateFields::parse).any(|ca| ca.is_ca())
    };
    let had_ca = || replaces.is_some_and(|old| certificates(old).is_ok_and(|old| has_ca(&old)));
    if !has_ca(&certificates(content)?) && had_ca() {
        return Err("no longer contains a CA: add a certificate with CA:TRUE and keyCertSign");
    }
    Ok(())
}

/// Checks that PEM or DER contains complete CRLs.
///
/// # Errors
/// A message to append to the entry's name.
pub fn check_revocation_lists(content: &[u8]) -> Result<(), &'static str> {
    check_pem(content)?;
    let lists = pem::parse_crls(&strip_boms(content)).ok_or(DAMAGED)?;
    if lists.is_empty() {
        return Err("contains no CRL in PEM or DER: provide one");
    }
    let is_list = |der: &Vec<u8>| CertificateRevocationList::from_der(der).is_ok();
    if lists.iter().all(is_list) { Ok(()) } else { Err(DAMAGED) }
}

/// Checks that brokers can enrol devices with `tls.crt` and `tls.key` at `now`.
///
/// # Errors
/// A message with the invalid entry and the remedy.
pub fn check_enrolment_ca(data: &SecretData, now: Timestamp) -> Result<(), String> {
    let entry = |name: &str| data.get(name).map_or(&[][..], Vec::as_slice);
    let chain = certificates(entry("tls.crt")).map_err(|problem| format!("tls.crt {problem}"))?;
    check_key(&chain, entry("tls.key"))?;
    let own = chain.first().and_then(|der| parse(der).ok().zip(CertificateFields::parse(der)));
    let (own, facts) = own.ok_or_else(|| format!("tls.crt {DAMAGED}"))?;
    check_dates("the CA", &facts, now)?;
    let mut attributes: Vec<_> =
        own.subject().iter_attributes().map(|part| part.attr_type().as_bytes()).collect();
    attributes.sort_unstable();
    let problem = if !facts.is_ca() {
        "is not a CA: have it issued with CA:TRUE and the key usage keyCertSign"
    } else if !facts.eku_allows(Purpose::Client) {
        "is for another purpose: have it issued with the extended key usage clientAuth, or with none"
    } else if attributes.windows(2).any(|pair| pair[0] == pair[1]) {
        "has a subject that brokers can't copy: use one in which no attribute repeats"
    } else {
        return Ok(());
    };
    Err(format!("the certificate in tls.crt {problem}"))
}
