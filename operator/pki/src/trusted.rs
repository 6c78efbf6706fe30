//! Checks the CAs, revocation lists and keys of users' Secrets before brokers get a copy. Pure.
//!
//! Each error follows the name of the entry, and says what to do.

use jiff::Timestamp;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::prelude::{CertificateRevocationList, X509Certificate, X509Version};

use crate::certificate::parse;
use crate::chain::{check_dates, check_key};
use crate::ensure::SecretData;

const DAMAGED: &str = "is cut off or damaged: write the whole file again";
const BEGIN: &str = "-----BEGIN ";

/// A PEM text without byte-order marks, and with OpenSSL's other labels for certificates replaced.
/// The parser would pass over a block that is cut off, so this looks at the edges.
pub(crate) fn whole(content: &[u8]) -> Result<String, &'static str> {
    let text = String::from_utf8_lossy(content).replace('\u{feff}', "");
    let lines = || text.split(['\r', '\n']).map(str::trim_end).filter(|line| !line.is_empty());
    let is_edge = |line: &&str| line.starts_with(BEGIN) || line.starts_with("-----END ");
    let edges: Vec<_> = lines().filter(is_edge).collect();
    let is_block = |pair: &[&str]| {
        matches!(pair, [begin, end] if begin.starts_with(BEGIN)
            && end.ends_with("-----")
            && !end.contains(BEGIN))
    };
    // A whole line of dashes is somebody's ornament.
    let is_cut =
        |line: &str| BEGIN.starts_with(line) && (line.contains('B') || text.ends_with('-'));
    if !edges.chunks(2).all(is_block) || lines().any(is_cut) {
        return Err(DAMAGED);
    }
    let labels = ["TRUSTED CERTIFICATE-----", "X509 CERTIFICATE-----"];
    Ok(labels.iter().fold(text, |text, label| text.replace(label, "CERTIFICATE-----")))
}

fn certificates(content: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let text = whole(content)?;
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|_| DAMAGED)?;
    if all.is_empty() {
        return Err("holds no certificate in PEM: write one");
    }
    // A large bundle may have an odd certificate that the parser refuses.
    let is_whole = all.iter().all(|der| Any::from_der(der).is_ok());
    if is_whole && all.iter().any(|der| parse(der).is_ok()) { Ok(all) } else { Err(DAMAGED) }
}

/// As brokers see it: a root of X.509 version 1 has no extensions.
fn is_authority(ca: &X509Certificate<'_>) -> bool {
    if ca.version() == X509Version::V1 {
        return ca.subject() == ca.issuer();
    }
    let may_sign = ca.key_usage().ok().flatten().map(|usage| usage.value.key_cert_sign());
    let is_ca = ca.basic_constraints().ok().flatten().map(|basic| basic.value.ca);
    may_sign != Some(false) && is_ca.unwrap_or(may_sign.is_some())
}

/// Checks that no block of a PEM text is cut off.
///
/// # Errors
/// Words that follow the name of the entry.
pub fn check_pem(content: &[u8]) -> Result<(), &'static str> {
    whole(content).map(|text| drop(zeroize::Zeroizing::new(text)))
}

/// Checks that a PEM text holds whole certificates. If those that it `replaces` have a CA among
/// them, it must have one too.
///
/// # Errors
/// Words that follow the name of the entry.
pub fn check_certificates(content: &[u8], replaces: Option<&[u8]>) -> Result<(), &'static str> {
    let has_ca = |all: &[CertificateDer<'static>]| {
        all.iter().any(|der| parse(der).is_ok_and(|ca| is_authority(&ca)))
    };
    let had_ca = || replaces.is_some_and(|old| certificates(old).is_ok_and(|old| has_ca(&old)));
    if !has_ca(&certificates(content)?) && had_ca() {
        return Err("holds no CA any more: put a certificate with CA:TRUE and keyCertSign there");
    }
    Ok(())
}

/// Checks that PEM or DER holds whole revocation lists.
///
/// # Errors
/// Words that follow the name of the entry.
pub fn check_revocation_lists(content: &[u8]) -> Result<(), &'static str> {
    let is_list = |der: &[u8]| CertificateRevocationList::from_der(der).is_ok();
    if matches!(content, [0x30, 0x81..=0x84, ..]) {
        return if is_list(content) { Ok(()) } else { Err(DAMAGED) };
    }
    let text = whole(content)?;
    let mut lists = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).peekable();
    if lists.peek().is_none() {
        return Err("holds no CRL in PEM or DER: write one");
    }
    if lists.all(|list| list.is_ok_and(|der| is_list(&der))) { Ok(()) } else { Err(DAMAGED) }
}

/// Checks that brokers can enrol devices with `tls.crt` and `tls.key` at `now`.
///
/// # Errors
/// Which entry is wrong and what to do, in words.
pub fn check_enrolment_ca(data: &SecretData, now: Timestamp) -> Result<(), String> {
    let entry = |name: &str| data.get(name).map_or(&[][..], Vec::as_slice);
    let chain = certificates(entry("tls.crt")).map_err(|problem| format!("tls.crt {problem}"))?;
    check_key(&chain, crate::chain::without_bom(entry("tls.key")))?;
    let own = chain.first().and_then(|der| parse(der).ok());
    let own = own.ok_or_else(|| format!("tls.crt {DAMAGED}"))?;
    check_dates("the CA", &own, now)?;
    let mut attributes: Vec<_> =
        own.subject().iter_attributes().map(|part| part.attr_type().as_bytes()).collect();
    attributes.sort_unstable();
    let problem = if !is_authority(&own) {
        "is not a CA: have it issued with CA:TRUE and the key usage keyCertSign"
    } else if own.extended_key_usage().ok().flatten().is_some_and(|it| !it.value.client_auth) {
        "is for another purpose: have it issued with the extended key usage clientAuth, or with none"
    } else if attributes.windows(2).any(|pair| pair[0] == pair[1]) {
        "has a subject that brokers can't copy: use one in which no attribute repeats"
    } else {
        return Ok(());
    };
    Err(format!("the certificate in tls.crt {problem}"))
}
