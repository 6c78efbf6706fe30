//! Extracts the validity periods of all certificates in a Secret entry, from any issuer. Pure.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_certificates::name::{first_common_name, printable};
use broker_certificates::pem::strip_boms;
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::asn1_rs::{Any, FromDer as _, Header, Tag};
use x509_parser::time::ASN1Time;

use crate::certificate::parse;

/// Maximum length of a name in messages.
const NAME_LENGTH_MAX: usize = 80;

/// The number of leading CRL lines that contain its dates, allowing for a long issuer name.
const LIST_HEAD_LINES: usize = 32;

/// When a certificate is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateDates {
    /// The common name, or else the whole subject; shortened, and on one line.
    pub name: String,
    /// A digest of subject and key. A certificate that was signed again keeps it.
    pub identity: String,
    /// Whether it may sign others.
    pub is_authority: bool,
    /// Start of the validity.
    pub not_before: Timestamp,
    /// End of the validity.
    pub not_after: Timestamp,
}

/// Parses PEM certificates, or one DER certificate. Keys and damaged blocks are skipped.
#[must_use]
pub fn certificate_dates(content: &[u8]) -> Vec<CertificateDates> {
    let text = strip_boms(content);
    let blocks = CertificateDer::pem_slice_iter(&text).filter_map(Result::ok);
    let found: Vec<_> = blocks.filter_map(|der| parse_dates(&der)).collect();
    if found.is_empty() {
        parse_dates(&content.to_vec().into()).into_iter().collect()
    } else {
        found
    }
}

fn parse_dates(der: &CertificateDer<'static>) -> Option<CertificateDates> {
    let parsed = parse(der).ok()?;
    let subject = parsed.subject();
    let name = first_common_name(subject).unwrap_or_else(|| printable(subject));
    let identity = [subject.as_raw(), parsed.public_key().raw].concat();
    // "No expiry" is 9999-12-31 (RFC 5280 section 4.1.2.5), a day beyond the timestamp range.
    let not_after = Timestamp::from_second(parsed.validity().not_after.timestamp());
    Some(CertificateDates {
        name: name.chars().filter(|c| !c.is_control()).take(NAME_LENGTH_MAX).collect(),
        identity: HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, &identity).as_ref()),
        is_authority: parsed.is_ca(),
        not_before: Timestamp::from_second(parsed.validity().not_before.timestamp()).ok()?,
        not_after: not_after.unwrap_or(Timestamp::MAX),
    })
}

/// `thisUpdate` and `nextUpdate` of each revocation list that begins in this PEM text. It reads only
/// the start of a list, which may have megabytes or be cut into parts.
#[must_use]
pub fn revocation_list_dates(text: &str) -> Vec<(Timestamp, Timestamp)> {
    pem_crl_headers(text).filter_map(|head| Some((head.this_update, head.next_update?))).collect()
}

/// `nextUpdate` of the newest revocation list of each issuer in PEM text, or of the one in DER.
#[must_use]
pub fn next_updates(content: &[u8]) -> Vec<Timestamp> {
    let mut heads: Vec<_> = pem_crl_headers(&String::from_utf8_lossy(content)).collect();
    heads.extend(parse_crl_header(content));
    heads.sort_by_key(|head| head.this_update);
    let mut newest = BTreeMap::new();
    newest.extend(heads.into_iter().map(|head| (head.issuer, head.next_update)));
    newest.into_values().flatten().collect()
}

/// The start of a revocation list.
struct CrlHeader {
    issuer: Vec<u8>,
    this_update: Timestamp,
    next_update: Option<Timestamp>,
}

fn pem_crl_headers(text: &str) -> impl Iterator<Item = CrlHeader> {
    text.split("-----BEGIN X509 CRL-----").skip(1).filter_map(|block| {
        let lines = block.split_ascii_whitespace().take_while(|line| !line.starts_with('-'));
        parse_crl_header(&STANDARD.decode(lines.take(LIST_HEAD_LINES).collect::<String>()).ok()?)
    })
}

/// Spec: RFC 5280 section 5.1.
fn parse_crl_header(der: &[u8]) -> Option<CrlHeader> {
    let (signed, _) = Header::from_der(der).ok()?;
    let (fields, _) = Header::from_der(signed).ok()?;
    // The version and the algorithm come first. Version 1 has the algorithm alone.
    let (mut fields, first) = Any::from_der(fields).ok()?;
    if first.tag() == Tag::Integer {
        fields = Any::from_der(fields).ok()?.0;
    }
    let (fields, issuer) = Any::from_der(fields).ok()?;
    let (fields, start) = ASN1Time::from_der(fields).ok()?;
    let time = |time: ASN1Time| Timestamp::from_second(time.timestamp()).ok();
    let next_update = ASN1Time::from_der(fields).ok().and_then(|(_, end)| time(end));
    Some(CrlHeader { issuer: issuer.data.to_vec(), this_update: time(start)?, next_update })
}
