//! X.509 names in certificates, CRLs and CSRs, in every ASN.1 string type.

use std::borrow::Cow;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _, X509Certificate, X509Name};

/// Longest name in a message, in characters.
const PRINTED_MAX: usize = 200;

/// Longest common name, in bytes. Source: RFC 5280 appendix A.1, ub-common-name, in characters of
/// up to four bytes.
const COMMON_NAME_BYTES_MAX: usize = 256;

/// The value of a name attribute; `None` if it is not text.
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
        Tag::PrintableString | Tag::Ia5String if attribute.as_str().is_err() => characters(1),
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

/// Formats an untrusted name as one short line for messages: `O=Works, CN=pump`.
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

/// Formats a DER-encoded name for messages.
#[must_use]
pub fn printable_der(name: &[u8]) -> String {
    X509Name::from_der(name).map_or_else(|_| UNREADABLE.to_owned(), |(_, name)| printable(&name))
}

/// Formats a certificate's subject for messages.
#[must_use]
pub fn printable_subject(certificate: &CertificateDer<'_>) -> String {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map_or_else(|_| UNREADABLE.to_owned(), |(_, parsed)| printable(parsed.subject()))
}

const UNREADABLE: &str = "(unreadable)";

/// The subject's Common Names, in order. An entry is `None` if it is empty, too long or not
/// printable.
#[must_use]
pub fn common_names(certificate: &CertificateDer<'_>) -> Vec<Option<Arc<str>>> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let is_usable = |name: &Cow<'_, str>| {
        (1..=COMMON_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
    };
    let names = certificate.subject().iter_common_name();
    names.map(|name| text(name).filter(is_usable).map(Arc::from)).collect()
}

/// The first of the [`common_names`], which Mosquitto uses as the username.
#[must_use]
pub fn client_name(certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    common_names(certificate).into_iter().next()?
}

/// The [`common_names`] joined with commas, as in EMQX; `None` if one of them is unusable.
#[must_use]
pub fn joined_common_names(certificate: &CertificateDer<'_>) -> Option<String> {
    let names: Vec<_> = common_names(certificate).into_iter().collect::<Option<_>>()?;
    Some(names.join(","))
}

/// The only one of the [`common_names`]; `None` if there are several. Brokers and administrators
/// need an unambiguous name.
#[must_use]
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    let [name] = <[_; 1]>::try_from(common_names(certificate)).ok()?;
    name
}

/// The subject in RFC 2253 format, last RDN first, as Mosquitto uses it for usernames:
/// `CN=pump,OU=field,O=Works`. `None` if it is empty or too long.
#[must_use]
pub fn subject_name(certificate: &CertificateDer<'_>) -> Option<Arc<str>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let mut parts = Vec::new();
    for part in certificate.subject().iter_rdn() {
        // OpenSSL also reverses a multi-valued RDN. RFC 2253 allows any order, and existing ACLs
        // and sessions depend on this one.
        parts.push(part.iter().map(rfc_2253).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    let name = parts.join(",");
    (1..=SUBJECT_BYTES_MAX).contains(&name.len()).then(|| Arc::from(name))
}

/// A value that is not text, or has an unknown type, is written as DER in hexadecimal.
/// Spec: RFC 2253 section 2.4.
fn rfc_2253(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let id = attribute.attr_type().to_id_string();
    let short = short_name(&id);
    let mut written = format!("{}=", short.unwrap_or(&id));
    if let Some(value) = short.and(text(attribute)) {
        escape(&value, &mut written);
    } else {
        let der = attribute.attr_value().to_der_vec().ok()?;
        written.push('#');
        written.extend(der.iter().map(|byte| format!("{byte:02X}")));
    }
    Some(written)
}

/// The maximum length of a subject used as a username, in bytes.
const SUBJECT_BYTES_MAX: usize = 4 * 1024;

fn short_name(id: &str) -> Option<&'static str> {
    let (parent, number) = id.rsplit_once('.')?;
    let (_, names) = SHORT_NAMES.iter().find(|(known, _)| *known == parent)?;
    names.split(' ').find_map(|entry| entry.strip_prefix(number)?.strip_prefix('='))
}

/// OpenSSL's names of attribute types: a parent OID, and `number=name` for each type below it.
pub(crate) const SHORT_NAMES: [(&str, &str); 4] = [
    (
        "2.5.4",
        "3=CN 4=SN 5=serialNumber 6=C 7=L 8=ST 9=street 10=O 11=OU 12=title 13=description \
         15=businessCategory 16=postalAddress 17=postalCode 18=postOfficeBox \
         19=physicalDeliveryOfficeName 20=telephoneNumber 23=facsimileTelephoneNumber \
         26=registeredAddress 32=owner 41=name 42=GN 43=initials 44=generationQualifier \
         45=x500UniqueIdentifier 46=dnQualifier 51=houseIdentifier 54=dmdName 65=pseudonym 72=role \
         97=organizationIdentifier 100=dnsName",
    ),
    (
        "0.9.2342.19200300.100.1",
        "1=UID 3=mail 4=info 6=roomNumber 8=userClass 9=host 25=DC 44=uid 48=buildingName",
    ),
    ("1.2.840.113549.1.9", "1=emailAddress 2=unstructuredName 8=unstructuredAddress"),
    ("1.3.6.1.4.1.311.60.2.1", "1=jurisdictionL 2=jurisdictionST 3=jurisdictionC"),
];

/// Escapes like OpenSSL: RFC 2253 special characters get a backslash, and bytes outside printable
/// ASCII become two hex digits.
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
