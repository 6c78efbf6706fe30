//! Supported key types, and matching a private key to a chain.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::parsed::CertificateFields;
use crate::signature::PROVIDER;

/// Advice that lists the supported key types.
pub const USABLE: &str = "use RSA of 2048 to 8192 bits, ECDSA on P-256 or P-384, or Ed25519";

/// Shortest and longest usable RSA keys, in bits.
pub(crate) const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The only key type supported for verification but not for signing.
pub(crate) const P521: &str = "ECDSA on P-521";

/// The reason why a chain and a private key cannot be used together.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyPairError {
    /// The described key cannot be used for signing.
    #[error("the key is {0} and cannot be used: {USABLE}")]
    Unusable(String),
    /// The key belongs to the certificate with this number, counted from 1.
    #[error(
        "the key belongs to certificate {0} in the file: put that certificate first, followed by \
         its issuers"
    )]
    Misplaced(usize),
    /// The key belongs to none of the certificates.
    #[error(
        "the key does not match the certificate: provide the certificate together with the key \
         that it was issued for"
    )]
    Foreign,
}

/// Pairs a chain with the private key of its leaf.
///
/// # Errors
/// The key is unusable or does not match.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, KeyPairError> {
    let key = PROVIDER.key_provider.load_private_key(key).map_err(|_| {
        let kind = chain.first().and_then(key_problem);
        KeyPairError::Unusable(
            kind.unwrap_or_else(|| "malformed or of an unsupported type or size".into()),
        )
    })?;
    let certified = CertifiedKey::new(chain, key);
    let public = match certified.keys_match() {
        Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => return Ok(certified),
        // A certificate that webpki cannot parse may still be presented.
        Err(_) => certified.key.public_key(),
    };
    let fits = |certificate: &CertificateDer<'static>| match (
        CertificateFields::parse(certificate),
        &public,
    ) {
        (Some(facts), Some(public)) => facts.key == public.as_ref(),
        _ => false,
    };
    match certified.cert.iter().position(fits) {
        Some(0) => Ok(certified),
        Some(at) => Err(KeyPairError::Misplaced(at + 1)),
        None => Err(KeyPairError::Foreign),
    }
}

/// Describes a certificate's key if rustls cannot sign with it or it is insecurely short.
pub fn key_problem(certificate: &CertificateDer<'_>) -> Option<String> {
    spki_problem(&CertificateFields::parse(certificate)?.key)
}

/// Describes the key in a SubjectPublicKeyInfo if it is unusable.
pub(crate) fn spki_problem(key: &[u8]) -> Option<String> {
    let (_, key) = SubjectPublicKeyInfo::from_der(key).ok()?;
    let kind = key.algorithm.algorithm.to_id_string();
    match kind.as_str() {
        "1.2.840.113549.1.1.1" => match key.parsed() {
            Ok(PublicKey::RSA(rsa)) if !RSA_BITS.contains(&rsa.key_size()) => {
                Some(format!("RSA of {} bits", rsa.key_size()))
            }
            _ => None,
        },
        "1.2.840.10045.2.1" => {
            let curve = key.algorithm.parameters.as_ref().and_then(|any| any.as_oid().ok());
            match curve.map(|curve| curve.to_id_string()).as_deref() {
                Some("1.2.840.10045.3.1.7" | "1.3.132.0.34") => None,
                Some("1.3.132.0.35") => Some(P521.to_owned()),
                Some("1.3.132.0.10") => Some("ECDSA on secp256k1".to_owned()),
                Some(other) => Some(format!("ECDSA on the curve {other:.80}")),
                None => Some("ECDSA on an unnamed curve".to_owned()),
            }
        }
        "1.2.840.113549.1.1.10" => Some("RSA-PSS".to_owned()),
        "1.3.101.112" => None,
        "1.3.101.113" => Some("Ed448".to_owned()),
        "1.2.840.10040.4.1" => Some("DSA".to_owned()),
        other => Some(format!("of type {other:.80}")),
    }
}
