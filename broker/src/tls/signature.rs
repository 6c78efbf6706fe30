//! Signatures of certificates, of revocation lists and of handshakes, where webpki can't read the certificate
//! whose key they are by. Pure.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved};
use x509_parser::asn1_rs::{Any, FromDer as _, Tag};

use super::config::provider;

/// Whether `signed`, a certificate or a revocation list, is signed by `key`, a SubjectPublicKeyInfo. Only by
/// algorithms that rustls holds safe.
pub(super) fn is_signed_by(signed: &[u8], key: &[u8]) -> bool {
    let Some((message, algorithm, signature)) = parts(signed) else { return false };
    is_signature(message, algorithm, signature, key)
}

/// Whether `signed` is signed by an algorithm that [`is_signed_by`] can verify.
pub(super) fn has_known_algorithm(signed: &[u8]) -> bool {
    let all = provider().signature_verification_algorithms.all;
    parts(signed).is_some_and(|(_, algorithm, _)| {
        all.iter().any(|known| known.signature_alg_id().as_ref() == algorithm)
    })
}

/// As [`is_signed_by`], for the parts of something signed. `algorithm`: the content of its AlgorithmIdentifier.
pub(super) fn is_signature(message: &[u8], algorithm: &[u8], signature: &[u8], key: &[u8]) -> bool {
    let algorithms = provider().signature_verification_algorithms.all;
    let of_this_kind = |known: &&&dyn SignatureVerificationAlgorithm| {
        known.signature_alg_id().as_ref() == algorithm
    };
    algorithms
        .iter()
        .filter(of_this_kind)
        .any(|known| verify(*known, key, message, signature) == Some(true))
}

/// Verifies what a client has signed to prove that it has the key.
///
/// # Errors
/// It has not, or signs in a way that was not offered.
pub(super) fn verify_handshake(
    message: &[u8],
    key: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let offered = provider().signature_verification_algorithms;
    if is_tls13 {
        let key = SubjectPublicKeyInfoDer::from(key);
        return verify_tls13_signature_with_raw_key(message, &key, signed, &offered);
    }
    let mut schemes = offered.mapping.iter();
    let Some((_, algorithms)) = schemes.find(|(scheme, _)| *scheme == signed.scheme) else {
        return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
    };
    // Up to TLS 1.2 the scheme leaves the curve open: the first algorithm of the key's kind decides.
    let mut verdicts =
        algorithms.iter().filter_map(|known| verify(*known, key, message, signed.signature()));
    match verdicts.next() {
        Some(true) => Ok(HandshakeSignatureValid::assertion()),
        _ => Err(CertificateError::BadSignature.into()),
    }
}

/// `None`: the key is of another kind.
fn verify(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Option<bool> {
    let (kind, key) = key_parts(key)?;
    let is_of_kind = algorithm.public_key_alg_id().as_ref() == kind;
    is_of_kind.then(|| algorithm.verify_signature(key, message, signature).is_ok())
}

/// What is signed, by which algorithm, and the signature. Source: RFC 5280 section 4.1.
fn parts(signed: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (inside, []) = sequence(signed)? else { return None };
    let (_, after) = sequence(inside)?;
    let message = &inside[..inside.len() - after.len()];
    let (algorithm, after) = sequence(after)?;
    Some((message, algorithm, bits(after)?))
}

/// The kind of a key, and the key. Source: RFC 5280 section 4.1.2.7.
fn key_parts(key: &[u8]) -> Option<(&[u8], &[u8])> {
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
