//! Minimal DER helpers that the libraries do not provide.

use x509_parser::asn1_rs::{Any, FromDer as _, Tag};

/// Encodes one DER element.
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

/// Whether a file starts with a SEQUENCE of more than 127 bytes, which text never does.
#[must_use]
pub const fn is_der(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x81..=0x84, ..])
}

/// Returns the signed data, algorithm and signature. Source: RFC 5280 section 4.1.
pub(crate) fn signed_parts(signed: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (inside, []) = parse_sequence(signed)? else { return None };
    let (_, after) = parse_sequence(inside)?;
    let message = &inside[..inside.len() - after.len()];
    let (algorithm, after) = parse_sequence(after)?;
    Some((message, algorithm, parse_bit_string(after)?))
}

/// Returns the key algorithm and the public key. Source: RFC 5280 section 4.1.2.7.
pub(crate) fn key_parts(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (inside, []) = parse_sequence(key)? else { return None };
    let (kind, after) = parse_sequence(inside)?;
    Some((kind, parse_bit_string(after)?))
}

/// Returns the contents of a SEQUENCE and the remaining input.
fn parse_sequence(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (after, element) = Any::from_der(der).ok()?;
    (element.header.tag() == Tag::Sequence).then_some((element.data, after))
}

/// Parses a byte-aligned BIT STRING without trailing data.
fn parse_bit_string(der: &[u8]) -> Option<&[u8]> {
    let ([], element) = Any::from_der(der).ok()? else { return None };
    let is_whole = element.header.tag() == Tag::BitString && element.data.first() == Some(&0);
    is_whole.then(|| &element.data[1..])
}
