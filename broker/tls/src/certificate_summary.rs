//! Certificate summaries and search for the admin API. Pure.

use broker_admin_api::CertificateSummary;
use broker_certificates::CertificateFields;
use broker_certificates::name::printable_der;
use broker_revocation::{CertificateId, IssuerId, Serial};
use x509_parser::asn1_rs::{Any, Class, FromDer as _};
use x509_parser::certificate::Validity;

use crate::revoked::RevokedSnapshot;

/// Summarises a certificate, including whether it is revoked.
#[must_use]
pub fn summary(facts: &CertificateFields, listed: &RevokedSnapshot) -> CertificateSummary {
    let issuer = IssuerId::of_name(&facts.issuer);
    CertificateSummary {
        subject: printable_der(&facts.subject),
        issuer: printable_der(&facts.issuer),
        issuer_id: issuer.to_string(),
        serial: hexadecimal(&facts.serial),
        not_before: facts.not_before,
        not_after: facts.not_after,
        is_revoked: listed.contains(CertificateId::new(Some(issuer), &facts.serial)),
    }
}

fn hexadecimal(serial: &[u8]) -> String {
    Serial::from_bytes(serial).map(String::from).unwrap_or_default()
}

/// The searchable fields of a certificate. Parsing is zero-copy, because a search scans the
/// certificates of all connections.
#[derive(Debug, Clone, Copy)]
pub struct SearchFields<'a> {
    /// Expiry, in Unix seconds.
    pub not_after: i64,
    serial: &'a [u8],
    /// Subject and issuer in DER.
    names: [&'a [u8]; 2],
}

impl<'a> SearchFields<'a> {
    /// Reads the first fields of a certificate in DER. Source: RFC 5280 section 4.1.
    #[must_use]
    pub fn of(certificate: &'a [u8]) -> Option<Self> {
        let (_, whole) = Any::from_der(certificate).ok()?;
        let (_, signed) = Any::from_der(whole.data).ok()?;
        let (mut rest, mut serial) = Any::from_der(signed.data).ok()?;
        if serial.class() == Class::ContextSpecific {
            // That was the version.
            (rest, serial) = Any::from_der(rest).ok()?;
        }
        let (rest, _algorithm) = Any::from_der(rest).ok()?;
        let (rest, issuer) = Any::from_der(rest).ok()?;
        let (rest, validity) = Validity::from_der(rest).ok()?;
        let (_, subject) = Any::from_der(rest).ok()?;
        let not_after = validity.not_after.timestamp();
        Some(Self { not_after, serial: serial.data, names: [subject.data, issuer.data] })
    }

    /// Whether the subject, issuer or serial number contains this text.
    #[must_use]
    pub fn contains(&self, text: &str) -> bool {
        let is_in = |name: &&[u8]| {
            name.windows(text.len()).any(|part| part == text.as_bytes())
                || !text.is_ascii() && has_characters(name, text, 1)
                || name.contains(&0x1E) && has_characters(name, text, 2)
                || name.contains(&0x1C) && has_characters(name, text, 4)
        };
        let is_number = || text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':');
        text.is_empty()
            || self.names.iter().any(is_in)
            || is_number() && hexadecimal(self.serial).contains(&serial_digits(text))
    }
}

/// Searches characters of `width` bytes: T61String, BMPString (tag 0x1E) or UniversalString (0x1C).
fn has_characters(name: &[u8], text: &str, width: usize) -> bool {
    let number = |unit: &[u8]| unit.iter().fold(0, |all, byte| all << 8 | u32::from(*byte));
    let mut parts = name.windows(text.chars().count() * width);
    parts.any(|part| part.chunks(width).map(number).eq(text.chars().map(u32::from)))
}

impl<'a> From<&'a CertificateFields> for SearchFields<'a> {
    fn from(facts: &'a CertificateFields) -> Self {
        let names = [&facts.subject[..], &facts.issuer];
        Self { not_after: facts.not_after, serial: &facts.serial, names }
    }
}

/// Normalises a partial serial number to the admin API's format: lower case, without colons.
#[must_use]
pub fn serial_digits(text: &str) -> String {
    text.replace(':', "").to_ascii_lowercase()
}
