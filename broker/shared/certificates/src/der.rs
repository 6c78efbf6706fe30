//! The little DER that the libraries leave out.

use x509_parser::asn1_rs::{Any, FromDer as _, Tag};

/// One element.
#[must_use]
pub fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut der = vec![tag];
    if content.len() < 0x80 {
        der.push(content.len() as u8);
    } else {
        let length = content.len().to_be_bytes();
        let length = &length[content.len().leading_zeros() as usize / 8..];
        der.push(0x80 | length.len() as u8);
        der.extend_from_slice(length);
    }
    der.extend_from_slice(content);
    der
}

/// Whether a file begins with a SEQUENCE of more than 127 bytes, as no text does.
#[must_use]
pub const fn is_der(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x81..=0x84, ..])
}

/// What is signed, by which algorithm, and the signature. Source: RFC 5280 section 4.1.
pub(crate) fn signed_parts(signed: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (inside, []) = sequence(signed)? else { return None };
    let (_, after) = sequence(inside)?;
    let message = &inside[..inside.len() - after.len()];
    let (algorithm, after) = sequence(after)?;
    Some((message, algorithm, bits(after)?))
}

/// The kind of a key, and the key. Source: RFC 5280 section 4.1.2.7.
pub(crate) fn key_parts(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (inside, []) = sequence(key)? else { return None };
    let (kind, after) = sequence(inside)?;
    Some((kind, bits(after)?))
}

/// What a SEQUENCE holds, and what follows it.
fn sequence(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (after, element) = Any::from_der(der).ok()?;
    (element.header.tag() == Tag::Sequence).then_some((element.data, after))
}

/// A BIT STRING of whole bytes, with nothing behind it.
fn bits(der: &[u8]) -> Option<&[u8]> {
    let ([], element) = Any::from_der(der).ok()? else { return None };
    let is_whole = element.header.tag() == Tag::BitString && element.data.first() == Some(&0);
    is_whole.then(|| &element.data[1..])
}
