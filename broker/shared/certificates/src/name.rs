//! Names in certificates, lists and requests, in every string type.

use std::borrow::Cow;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _, X509Certificate, X509Name};

/// Longest name in a message, in characters.
const PRINTED_MAX: usize = 200;

/// Longest common name, in bytes. Source: RFC 5280 appendix A.1, ub-common-name, in characters of
/// up to four bytes.
const COMMON_NAME_BYTES_MAX: usize = 256;

/// The value of a part of a name; `None`: it is no text.
#[must_use]
pub fn text<'a>(attribute: &AttributeTypeAndValue<'a>) -> Option<Cow<'a, str>> {
    let value = attribute.attr_value();
    let characters = |width: usize| {
        let number = |unit: &[u8]| unit.iter().fold(0, |all, byte| all << 8 | u32::from(*byte));
        let units = value.data.chunks(width);
        units.map(|unit| char::from_u32(number(unit)).filter(|_| unit.len() == width)).collect()
    };
    let decoded: Option<String> = match value.tag() {
        // OpenSSL reads and writes T61String as Latin-1.
        Tag::T61String | Tag::VisibleString => characters(1),
        Tag::BmpString => characters(2),
        Tag::UniversalString => characters(4),
        _ => return attribute.as_str().ok().map(Cow::Borrowed),
    };
    decoded.map(Cow::Owned)
}

/// The first common name of a name.
#[must_use]
pub fn first_common_name(name: &X509Name<'_>) -> Option<String> {
    name.iter_common_name().next().and_then(text).map(Cow::into_owned)
}

/// A name for a message, whoever wrote it: `O=Works, CN=pump`. It is short, and on one line.
#[must_use]
pub fn printable(name: &X509Name<'_>) -> String {
    let part = |attribute: &AttributeTypeAndValue<'_>| {
        let kind = attribute.attr_type().to_id_string();
        format!("{}={}", short_name(&kind).unwrap_or(&kind), text(attribute).unwrap_or("?".into()))
    };
    let all = name.iter_attributes().map(part).collect::<Vec<_>>().join(", ");
    match all.is_empty() {
        true => "(no name)".to_owned(),
        false => format!("{all:.PRINTED_MAX$}").replace(char::is_control, "?"),
    }
}

/// The same of a name in DER.
#[must_use]
pub fn printable_der(name: &[u8]) -> String {
    X509Name::from_der(name).map_or_else(|_| UNREADABLE.to_owned(), |(_, name)| printable(&name))
}

/// The same of a certificate's subject.
#[must_use]
pub fn name_of(certificate: &CertificateDer<'_>) -> String {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map_or_else(|_| UNREADABLE.to_owned(), |(_, parsed)| printable(parsed.subject()))
}

const UNREADABLE: &str = "(it can't be read)";

/// The common name of a certificate's subject: the user name of a client that presents it.
///
/// `None` when there is none, when there are several (which is meant?), when it is empty or too
/// long, or when it is no text that a user name may be.
#[must_use]
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let mut names = certificate.subject().iter_common_name();
    let name = text(names.next()?)?;
    let is_usable = names.next().is_none()
        && !name.is_empty()
        && name.len() <= COMMON_NAME_BYTES_MAX
        && !name.chars().any(char::is_control);
    is_usable.then(|| Arc::from(name))
}

/// The subject of a certificate as RFC 2253 writes it, last part first, which is how Mosquitto names a
/// client by it: `CN=pump,OU=field,O=Works`.
///
/// `None` when a part is of a kind without a short name here, or no text, or when the whole is empty or
/// too long.
#[must_use]
pub fn subject_name(certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let parts: Vec<_> = certificate.subject().iter_rdn().collect();
    let mut name = String::new();
    for (at, part) in parts.into_iter().rev().enumerate() {
        for (nth, attribute) in part.iter().enumerate() {
            match (at, nth) {
                (0, 0) => {}
                (_, 0) => name.push(','),
                _ => name.push('+'),
            }
            name.push_str(short_name(&attribute.attr_type().to_id_string())?);
            name.push('=');
            escape(&text(attribute)?, &mut name);
        }
    }
    let is_usable = !name.is_empty() && name.len() <= SUBJECT_BYTES_MAX;
    is_usable.then(|| Arc::from(name))
}

/// Longest subject that is a user name, in bytes.
const SUBJECT_BYTES_MAX: usize = 4 * 1024;

fn short_name(id: &str) -> Option<&'static str> {
    SHORT_NAMES.iter().find(|(known, _)| *known == id).map(|(_, short)| *short)
}

/// Kinds of parts of a name, as OpenSSL calls them.
const SHORT_NAMES: [(&str, &str); 25] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "street"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "title"),
    ("2.5.4.13", "description"),
    ("2.5.4.15", "businessCategory"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.41", "name"),
    ("2.5.4.42", "GN"),
    ("2.5.4.43", "initials"),
    ("2.5.4.44", "generationQualifier"),
    ("2.5.4.46", "dnQualifier"),
    ("2.5.4.65", "pseudonym"),
    ("2.5.4.97", "organizationIdentifier"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("1.2.840.113549.1.9.1", "emailAddress"),
    ("1.2.840.113549.1.9.2", "unstructuredName"),
    ("1.2.840.113549.1.9.8", "unstructuredAddress"),
];

/// As OpenSSL does it: what RFC 2253 gives a meaning is escaped, and each byte that is no printable
/// ASCII is written as two digits.
fn escape(value: &str, into: &mut String) {
    let last = value.len().saturating_sub(1);
    for (at, byte) in value.bytes().enumerate() {
        let is_outer_space = byte == b' ' && (at == 0 || at == last);
        match byte {
            b',' | b'+' | b'"' | b'\\' | b'<' | b'>' | b';' => into.push('\\'),
            b'#' if at == 0 => into.push('\\'),
            _ if is_outer_space => into.push('\\'),
            b' '..=b'~' => {}
            _ => {
                into.push_str(&format!("\\{byte:02X}"));
                continue;
            }
        }
        into.push(char::from(byte));
    }
}
