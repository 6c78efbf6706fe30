//! Which keys can be used, and whether a key belongs to a chain.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::facts::Facts;
use crate::signature::PROVIDER;

/// What a key must be.
pub const USABLE: &str = "use RSA of 2048 to 8192 bits, ECDSA on P-256 or P-384, or Ed25519";

/// Shortest and longest usable RSA keys, in bits.
pub(crate) const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The one kind of key whose signatures are verified, but not made.
pub(crate) const P521: &str = "ECDSA on P-521";

/// Why a chain can't be shown with a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PairFault {
    /// Nothing can be signed with the key. The text says what it is.
    #[error("the key is {0}, which can't be used: {USABLE}")]
    Unusable(String),
    /// The key belongs to the certificate with this number, counted from 1.
    #[error(
        "the key is that of certificate {0} in the file: put that one first, and those of its issuers \
         behind it"
    )]
    Misplaced(usize),
    /// The key belongs to none of the certificates.
    #[error(
        "the key is that of another certificate: write the certificate together with the key that it \
         was issued for"
    )]
    Foreign,
}

/// A chain with the key of its first certificate.
///
/// # Errors
/// Why they can't be used together.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, PairFault> {
    let key = PROVIDER.key_provider.load_private_key(key).map_err(|_| {
        let kind = chain.first().and_then(unusable_key);
        PairFault::Unusable(kind.unwrap_or_else(|| "damaged, or of an unusual kind or size".into()))
    })?;
    let certified = CertifiedKey::new(chain, key);
    let public = match certified.keys_match() {
        Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => return Ok(certified),
        // What webpki can't read may be shown all the same.
        Err(_) => certified.key.public_key(),
    };
    let fits = |certificate: &CertificateDer<'static>| match (Facts::of(certificate), &public) {
        (Some(facts), Some(public)) => facts.key == public.as_ref(),
        _ => false,
    };
    match certified.cert.iter().position(fits) {
        Some(0) => Ok(certified),
        Some(at) => Err(PairFault::Misplaced(at + 1)),
        None => Err(PairFault::Foreign),
    }
}

/// What the key of a certificate is, where rustls can't sign with that kind, or it is too short to be safe.
pub fn unusable_key(certificate: &CertificateDer<'_>) -> Option<String> {
    unusable(&Facts::of(certificate)?.key)
}

/// The same of a SubjectPublicKeyInfo.
pub(crate) fn unusable(key: &[u8]) -> Option<String> {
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
                None => Some("ECDSA on a curve without a name".to_owned()),
            }
        }
        "1.2.840.113549.1.1.10" => Some("RSA-PSS".to_owned()),
        "1.3.101.112" => None,
        "1.3.101.113" => Some("Ed448".to_owned()),
        "1.2.840.10040.4.1" => Some("DSA".to_owned()),
        other => Some(format!("of the kind {other:.80}")),
    }
}
