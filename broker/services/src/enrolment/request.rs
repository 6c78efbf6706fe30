//! Parses a PKCS #10 certificate request, using only its public key and common name. Pure.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use broker_certificates::der::is_der;
use broker_certificates::is_signed_by;
use broker_certificates::name::text;
use rcgen::SubjectPublicKeyInfo;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer as _;

use super::refusal::Refusal;

/// Source: RFC 5280 appendix A.1, ub-common-name.
const NAME_CHARACTERS_MAX: usize = 64;

const NO_REQUEST: Refusal = Refusal::BadRequest(
    "the body is not a PKCS #10 certificate request: send the output of `openssl req -new`, as PEM \
     or base64-encoded DER",
);
const NOT_BASE64: Refusal = Refusal::BadRequest(
    "the body is not base64: send the output of `openssl req -new -outform DER | base64`",
);
const PRIVATE_KEY: Refusal = Refusal::BadRequest(
    "the body contains a private key, which must stay on the device: generate a new key, and send \
     only the certificate request",
);
const NOT_PROVED: Refusal = Refusal::BadRequest(
    "cannot verify the request's signature: sign it with its own key, using SHA-256, SHA-384 or \
     SHA-512. The key must be RSA of 2048 to 8192 bits, ECDSA on P-256 or P-384, or Ed25519",
);
const NO_NAME: Refusal = Refusal::BadRequest(
    "the request's subject needs exactly one common name, as in `-subj /CN=pump-17`",
);
const BAD_NAME: Refusal = Refusal::BadRequest(
    "the common name needs 1 to 64 characters, without + # / * or control characters, without a \
     space at either end and without $ at the start",
);

/// A request with verified proof of possession of the private key.
pub(super) struct Request {
    pub(super) name: Arc<str>,
    pub(super) key: SubjectPublicKeyInfo,
}

impl Request {
    /// Reads the body of an HTTP request.
    pub(super) fn read(body: &[u8]) -> Result<Self, Refusal> {
        let der = der_of(body)?;
        let Ok(([], request)) = X509CertificationRequest::from_der(&der) else {
            return Err(NO_REQUEST);
        };
        let info = &request.certification_request_info;
        if !is_signed_by(&der, info.subject_pki.raw) {
            return Err(NOT_PROVED);
        }
        let key = SubjectPublicKeyInfo::from_der(info.subject_pki.raw).map_err(|_| NOT_PROVED)?;
        let mut names = info.subject.iter_common_name();
        let (Some(name), None) = (names.next(), names.next()) else { return Err(NO_NAME) };
        let name = text(name).filter(|name| is_valid_name(name)).ok_or(BAD_NAME)?;
        Ok(Self { name: name.into(), key })
    }
}

/// The name replaces `%u` in ACL topics, where `+ # /` would disable the rule, even a Deny rule,
/// and a leading `$` would reach the broker's own topics.
fn is_valid_name(name: &str) -> bool {
    (1..=NAME_CHARACTERS_MAX).contains(&name.chars().count())
        && name.trim() == name
        && !name.starts_with('$')
        && !name.contains(|c: char| c.is_control() || "+#/*".contains(c))
}

/// EST sends base64 (RFC 8951 section 3). People also send PEM and DER, and `curl -d` drops newlines.
fn der_of(body: &[u8]) -> Result<Vec<u8>, Refusal> {
    if is_der(body) {
        return Ok(body.to_vec());
    }
    let text = std::str::from_utf8(body).map_err(|_| NOT_BASE64)?.trim_start_matches('\u{feff}');
    if text.contains("PRIVATE KEY-----") {
        return Err(PRIVATE_KEY);
    }
    let base64 = match text.split_once("CERTIFICATE REQUEST-----") {
        Some((_, rest)) => rest.split_once("-----END").ok_or(NO_REQUEST)?.0,
        None if text.contains("-----BEGIN") => return Err(NO_REQUEST),
        None => text,
    };
    let base64: String = base64.split_ascii_whitespace().collect();
    STANDARD_NO_PAD.decode(base64.trim_end_matches('=')).map_err(|_| NOT_BASE64)
}
