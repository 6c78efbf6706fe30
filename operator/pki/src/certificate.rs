//! Parses stored PEM certificates and keys. Pure.

use broker_certificates::hosts::all_names;
use broker_certificates::name::first_common_name;
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use rcgen::{CertificateParams, KeyPair, PublicKeyData, SerialNumber};
use ring::rand::SecureRandom as _;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::X509Certificate;
use zeroize::Zeroizing;

use crate::IssueReason;
use crate::error::PkiError;

/// A certificate chain and the key of its first certificate, both as PEM.
///
/// `Debug` shows no key. The key's memory is wiped when it is dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPairPem {
    /// The certificate, followed by the intermediates that lead to its trust anchor.
    pub certificate: String,
    /// The private key, PKCS#8.
    pub key: Zeroizing<String>,
}

impl std::fmt::Debug for KeyPairPem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyPairPem")
            .field("certificate", &self.certificate)
            .field("key", &"redacted")
            .finish()
    }
}

/// 2026-01-01. A clock that shows an earlier date is unset, and must not replace good certificates.
const EARLIEST_DATE: Timestamp = Timestamp::constant(1_767_225_600, 0);

/// The certificate fields that the operator compares and reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The subject's common name; empty when it has none.
    pub common_name: String,
    /// The subject alternative names (DNS names lower-cased, IP addresses), sorted.
    pub names: Vec<String>,
    /// Start of the validity.
    pub not_before: Timestamp,
    /// End of the validity.
    pub not_after: Timestamp,
    /// The serial number as lower-case hexadecimal digits.
    pub serial_number: String,
    /// SHA-256 of the DER form, as lower-case hexadecimal digits.
    pub fingerprint: String,
}

impl CertificateFacts {
    /// Reads the first certificate of a PEM text.
    ///
    /// # Errors
    /// A description of the parse error.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let der = first_certificate(pem)?;
        let parsed = parse(&der)?;
        let mut names = all_names(&der);
        names.sort();
        names.dedup();
        Ok(Self {
            common_name: first_common_name(parsed.subject()).unwrap_or_default(),
            names,
            not_before: timestamp(parsed.validity().not_before.timestamp())?,
            not_after: timestamp(parsed.validity().not_after.timestamp())?,
            serial_number: HEXLOWER.encode(parsed.raw_serial()),
            fingerprint: HEXLOWER
                .encode(ring::digest::digest(&ring::digest::SHA256, &der).as_ref()),
        })
    }

    /// When this certificate is due for renewal ([`crate::renew_at`]).
    #[must_use]
    pub fn renew_at(&self) -> Timestamp {
        crate::renew_at(self.not_before, self.not_after, self.serial_number.as_bytes())
    }

    /// Why this certificate's dates call for a new one, if they do.
    #[must_use]
    pub fn renewal_reason(&self, now: Timestamp) -> Option<IssueReason> {
        let Self { not_before, not_after, .. } = *self;
        if (EARLIEST_DATE..not_before).contains(&now) {
            return Some(IssueReason::NotYetValid { not_before });
        }
        (now >= self.renew_at()).then_some(IssueReason::RenewalDue { not_after })
    }
}

/// Reads a stored pair and checks that the key matches the certificate.
///
/// # Errors
/// A description of the problem.
pub(crate) fn read_pair(certificate: &[u8], key: &[u8]) -> Result<(KeyPairPem, KeyPair), String> {
    let chain = std::str::from_utf8(certificate).map_err(|_| "the certificate is not text")?;
    let key = Zeroizing::new(
        std::str::from_utf8(key).map_err(|_| "the key is not text".to_owned())?.to_owned(),
    );
    let der = first_certificate(certificate)?;
    let parsed = parse(&der)?;
    let pair = KeyPair::from_pem(&key)
        .map_err(|_| "the key is not a readable PEM private key (PKCS#8)".to_owned())?;
    if parsed.public_key().raw != pair.subject_public_key_info() {
        return Err("the key does not belong to the certificate".to_owned());
    }
    Ok((KeyPairPem { certificate: chain.to_owned(), key }, pair))
}

/// Whether the first certificate of `pem` was signed by the first certificate of `issuer`. SHA-1
/// counts here, because old roots sign themselves with it, and nobody relies on that signature.
pub(crate) fn is_signed_by(pem: &[u8], issuer: &[u8]) -> Result<bool, String> {
    let (leaf_der, issuer_der) = (first_certificate(pem)?, first_certificate(issuer)?);
    let (leaf, issuer) = (parse(&leaf_der)?, parse(&issuer_der)?);
    let key = issuer.public_key();
    Ok(leaf.issuer() == issuer.subject()
        && (broker_certificates::is_signed_by(&leaf_der, key.raw)
            || leaf.verify_signature(Some(key)).is_ok()))
}

/// Splits PEM text after each certificate.
fn pem_blocks(pem: &str) -> impl Iterator<Item = &str> {
    pem.split_inclusive("-----END CERTIFICATE-----")
}

/// A bundle without its expired certificates.
#[must_use]
pub fn without_expired(bundle: &str, now: Timestamp) -> String {
    let is_expired =
        |pem: &str| CertificateFacts::from_pem(pem.as_bytes()).is_ok_and(|it| it.not_after <= now);
    pem_blocks(bundle).filter(|it| !is_expired(it)).collect()
}

/// Appends the intermediates that `chain` lacks from `bundle`, apart from expired ones.
#[must_use]
pub fn with_intermediates(chain: &str, bundle: &str, now: Timestamp) -> String {
    let signs =
        |issuer: &str, pem: &str| is_signed_by(pem.as_bytes(), issuer.as_bytes()) == Ok(true);
    let bundle = without_expired(bundle, now);
    let mut rest = Vec::from_iter(pem_blocks(&bundle).filter(|it| !signs(it, it)));
    let mut last =
        pem_blocks(chain).filter(|it| it.contains("BEGIN CERT")).last().unwrap_or_default();
    let mut chain = chain.to_owned();
    while let Some(at) = rest.iter().position(|issuer| signs(issuer, last)) {
        last = rest.remove(at);
        chain = format!("{}\n{}\n", chain.trim_end(), last.trim());
    }
    chain
}

/// The certificates of a bundle that chain to a self-signed one in it, in their order.
#[must_use]
pub fn with_complete_chains(bundle: &str) -> String {
    let all = Vec::from_iter(pem_blocks(bundle));
    let signs = |issuer: usize, at: usize| {
        is_signed_by(all[at].as_bytes(), all[issuer].as_bytes()) == Ok(true)
    };
    let (mut issuers, mut rest): (Vec<_>, Vec<_>) = (0..all.len()).partition(|at| signs(*at, *at));
    while let Some(issuer) = issuers.pop() {
        issuers.extend(rest.extract_if(.., |at| signs(issuer, *at)));
    }
    let is_kept = |(at, part): &(usize, &&str)| !rest.contains(at) || part.trim().is_empty();
    all.iter().enumerate().filter(is_kept).map(|(_, part)| *part).collect()
}

/// Whether the first certificate of `pem` may sign others.
pub(crate) fn is_ca(pem: &[u8]) -> Result<bool, String> {
    let der = first_certificate(pem)?;
    Ok(parse(&der)?.is_ca())
}

pub(crate) fn first_certificate(pem: &[u8]) -> Result<CertificateDer<'static>, String> {
    CertificateDer::pem_slice_iter(pem)
        .next()
        .ok_or_else(|| "it contains no PEM certificate".to_owned())?
        .map_err(|_| "the PEM text is damaged".to_owned())
}

pub(crate) fn parse<'a>(der: &'a CertificateDer<'static>) -> Result<X509Certificate<'a>, String> {
    x509_parser::parse_x509_certificate(der)
        .map(|(_, certificate)| certificate)
        .map_err(|_| "the certificate is damaged".to_owned())
}

fn timestamp(seconds: i64) -> Result<Timestamp, String> {
    Timestamp::from_second(seconds).map_err(|_| "its validity is out of bounds".to_owned())
}

/// A random serial number of 127 bits: positive, and new even where a key is signed again.
pub(crate) fn random_serial_number() -> Result<SerialNumber, PkiError> {
    let mut bytes = [0_u8; 16];
    ring::rand::SystemRandom::new().fill(&mut bytes).map_err(|_| PkiError::Issue {
        what: "serial number".to_owned(),
        source: rcgen::Error::RingUnspecified,
    })?;
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

/// Sets the validity of `params`: from five minutes before `now`, for clocks that are a little
/// behind, to `now + lifetime`.
pub(crate) fn set_validity(
    params: &mut CertificateParams,
    now: Timestamp,
    lifetime: std::time::Duration,
) -> Result<(), PkiError> {
    const BACKDATED: std::time::Duration = std::time::Duration::from_secs(300);
    /// 9999-12-31T23:59:59Z, the last moment that X.509 can express.
    const LAST: u64 = 253_402_300_799;
    let out_of_bounds = || PkiError::TimeOutOfBounds { at: now };
    let seconds = u64::try_from(now.as_second()).map_err(|_| out_of_bounds())?;
    let end = seconds.checked_add(lifetime.as_secs()).filter(|end| *end <= LAST);
    let end = end.ok_or_else(out_of_bounds)?;
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before =
        epoch + std::time::Duration::from_secs(seconds.saturating_sub(BACKDATED.as_secs()));
    params.not_after = epoch + std::time::Duration::from_secs(end);
    Ok(())
}
