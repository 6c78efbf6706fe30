//! Signature verification for certificates, CRLs, CSRs and TLS handshakes.
//!
//! Uses ring where possible, and RustCrypto for ECDSA with SHA-512 or on P-521, and for RSA-PSS
//! whose salt and hash lengths differ. MD5, SHA-1 and short RSA keys are rejected.

use std::sync::{Arc, LazyLock};

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rsa::{BoxedUint, Pss};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};
use sha2::{Sha256, Sha384, Sha512};
use x509_parser::asn1_rs::{Any, FromDer as _, Oid};
use x509_parser::oid_registry::{
    OID_NIST_HASH_SHA256, OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512, OID_PKCS1_RSASSAPSS,
};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;

use crate::chain_error::ChainError;
use crate::der::{key_parts, signed_parts};
use crate::key::RSA_BITS;
use crate::parsed::CertificateFields;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The mask generation function of RSA-PSS. Source: RFC 8017 appendix B.2.1.
const MGF1: &str = "1.2.840.113549.1.1.8";

static P256_SHA512: Ecdsa = Ecdsa(alg_id::ECDSA_P256, alg_id::ECDSA_SHA512, &SHA512);
static P384_SHA512: Ecdsa = Ecdsa(alg_id::ECDSA_P384, alg_id::ECDSA_SHA512, &SHA512);
static P521_SHA256: Ecdsa = Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA256, &SHA256);
static P521_SHA384: Ecdsa = Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA384, &SHA384);
static P521_SHA512: Ecdsa = Ecdsa(alg_id::ECDSA_P521, alg_id::ECDSA_SHA512, &SHA512);
/// TLS 1.3 uses only the first. Up to TLS 1.2, a scheme does not specify the curve.
static WITH_SHA512: [Algorithm; 3] = [&P521_SHA512, &P384_SHA512, &P256_SHA512];

/// The crypto provider. This is the only place that selects it.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::clone(&PROVIDER)
}

pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but aws-lc is a much larger build"
    )]
    let mut provider = crypto::ring::default_provider();
    let known = &mut provider.signature_verification_algorithms;
    let others: [Algorithm; 2] = [&P521_SHA256, &P521_SHA384];
    known.all = [known.all, &WITH_SHA512[..], &others[..]].concat().leak();
    // Listed last, so that peers prefer schemes that ring verifies.
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, &WITH_SHA512[..]);
    known.mapping = [known.mapping, &[scheme][..]].concat().leak();
    Arc::new(provider)
});

/// A curve, a signature algorithm and its hash.
#[derive(Debug)]
struct Ecdsa(AlgorithmIdentifier, AlgorithmIdentifier, &'static digest::Algorithm);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.2, message);
        macro_rules! on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(hash.as_ref(), &signature)
                })
            };
        }
        let verdict = match self.0 {
            curve if curve == alg_id::ECDSA_P256 => on!(p256),
            curve if curve == alg_id::ECDSA_P384 => on!(p384),
            _ => on!(p521),
        };
        verdict.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}

/// RSA-PSS with a SHA-2 hash, which MGF1 also uses. Source: RFC 4055 section 3.1.
struct RsaPss {
    hash: &'static digest::Algorithm,
    salt_bytes: usize,
}

impl RsaPss {
    fn parse(algorithm: &[u8]) -> Option<Self> {
        let (parameters, kind) = Oid::from_der(algorithm).ok()?;
        let ([], parameters) = Any::from_der(parameters).ok()? else { return None };
        let parameters = RsaSsaPssParams::try_from(&parameters).ok()?;
        let mask = parameters.mask_gen_algorithm().ok()?;
        let hashes = [
            (OID_NIST_HASH_SHA256, &SHA256),
            (OID_NIST_HASH_SHA384, &SHA384),
            (OID_NIST_HASH_SHA512, &SHA512),
        ];
        let (_, hash) = hashes.into_iter().find(|(id, _)| *id == mask.hash)?;
        let is_usual = kind == OID_PKCS1_RSASSAPSS
            && mask.mgf.to_id_string() == MGF1
            && mask.hash == *parameters.hash_algorithm_oid()
            && parameters.trailer_field() == 1;
        is_usual.then_some(Self { hash, salt_bytes: parameters.salt_length() as usize })
    }

    fn verify(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Option<()> {
        let (_, key) = key_parts(key).filter(|(kind, _)| *kind == &*alg_id::RSA_ENCRYPTION)?;
        let ([], key) = RSAPublicKey::from_der(key).ok()? else { return None };
        let number = |bytes: &[u8]| {
            BoxedUint::from_be_slice_vartime(bytes.strip_prefix(&[0]).unwrap_or(bytes))
        };
        let modulus = number(key.modulus);
        if !RSA_BITS.contains(&(modulus.bit_width() as usize)) {
            return None;
        }
        let key = rsa::PublicKey::new(modulus, key.try_exponent().ok()?.into()).ok()?;
        let (hash, salt) = (digest::digest(self.hash, message), self.salt_bytes);
        let hash = hash.as_ref();
        let verdict = match hash.len() {
            32 => key.verify(Pss::<Sha256>::new_with_salt(salt), hash, signature),
            48 => key.verify(Pss::<Sha384>::new_with_salt(salt), hash, signature),
            _ => key.verify(Pss::<Sha512>::new_with_salt(salt), hash, signature),
        };
        verdict.ok()
    }
}

/// Whether `signed` (a certificate, CRL or CSR) is signed by `key`, a SubjectPublicKeyInfo.
#[must_use]
pub fn is_signed_by(signed: &[u8], key: &[u8]) -> bool {
    let Some((message, algorithm, signature)) = signed_parts(signed) else { return false };
    is_valid_signature(message, algorithm, signature, key)
}

/// Like [`is_signed_by`], for a detached signature. `algorithm` is the content of its
/// AlgorithmIdentifier.
#[must_use]
pub fn is_valid_signature(message: &[u8], algorithm: &[u8], signature: &[u8], key: &[u8]) -> bool {
    let mut known = matching_algorithms(algorithm).peekable();
    if known.peek().is_none() {
        return RsaPss::parse(algorithm)
            .and_then(|pss| pss.verify(key, message, signature))
            .is_some();
    }
    known.any(|known| verify(known, key, message, signature) == Some(true))
}

fn matching_algorithms(algorithm: &[u8]) -> impl Iterator<Item = Algorithm> {
    let all = PROVIDER.signature_verification_algorithms.all.iter().copied();
    all.filter(move |known| known.signature_alg_id().as_ref() == algorithm)
}

/// The name of the signature algorithm of `signed`, if [`is_signed_by`] rejects it.
#[must_use]
pub fn unknown_algorithm(signed: &[u8]) -> Option<String> {
    let (_, algorithm, _) = signed_parts(signed)?;
    let is_known =
        matching_algorithms(algorithm).next().is_some() || RsaPss::parse(algorithm).is_some();
    (!is_known).then(|| algorithm_name(algorithm))
}

/// `algorithm`: the content of an AlgorithmIdentifier.
pub(crate) fn algorithm_name(algorithm: &[u8]) -> String {
    let id = Oid::from_der(algorithm).map(|(_, id)| id.to_id_string()).unwrap_or_default();
    let name = match id.as_str() {
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => "SHA-1",
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224",
        "1.2.840.113549.1.1.10" => "RSA-PSS with unsupported parameters",
        "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.2" => "DSA",
        "1.3.101.113" => "Ed448",
        other => return format!("the algorithm {other:.80}"),
    };
    name.to_owned()
}

/// Verifies the handshake signature that proves possession of the peer's private key.
///
/// # Errors
/// The signature is invalid, or uses a scheme that was not offered.
pub fn verify_handshake(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let offered = &PROVIDER.signature_verification_algorithms;
    let verdict = match is_tls13 {
        true => crypto::verify_tls13_signature(message, certificate, signed, offered),
        false => crypto::verify_tls12_signature(message, certificate, signed, offered),
    };
    let Some(facts) = verdict.is_err().then(|| CertificateFields::parse(certificate)).flatten()
    else {
        return verdict;
    };
    if let Some(kind) = facts.unverifiable_key() {
        return Err(ChainError::Key(kind).into());
    }
    // webpki's result is final for certificates that it can parse.
    if ParsedCertificate::try_from(certificate).is_ok() {
        return verdict;
    }
    let key = facts.key;
    if is_tls13 {
        let key = SubjectPublicKeyInfoDer::from(key);
        return crypto::verify_tls13_signature_with_raw_key(message, &key, signed, offered);
    }
    let mut schemes = offered.mapping.iter();
    let Some((_, algorithms)) = schemes.find(|(scheme, _)| *scheme == signed.scheme) else {
        return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
    };
    // Up to TLS 1.2 the scheme has no curve: use the first algorithm that fits the key type.
    match algorithms.iter().find_map(|known| verify(*known, &key, message, signed.signature())) {
        Some(true) => Ok(HandshakeSignatureValid::assertion()),
        _ => Err(CertificateError::BadSignature.into()),
    }
}

/// Returns `None` if the key type does not match the algorithm.
fn verify(algorithm: Algorithm, key: &[u8], message: &[u8], signature: &[u8]) -> Option<bool> {
    let (kind, key) = key_parts(key)?;
    let is_of_kind = algorithm.public_key_alg_id().as_ref() == kind;
    is_of_kind.then(|| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Implements the handshake signature methods of a rustls verifier. `$refused` is called with the
/// certificate if its signature is invalid.
#[macro_export]
macro_rules! verify_signatures {
    () => {
        $crate::verify_signatures!(|_| ());
    };
    ($refused:expr) => {
        $crate::verify_signatures!(verify_tls12_signature, false, $refused);
        $crate::verify_signatures!(verify_tls13_signature, true, $refused);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            $crate::provider().signature_verification_algorithms.supported_schemes()
        }
    };
    ($method:ident, $is_tls13:literal, $refused:expr) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            $crate::verify_handshake(message, certificate, signed, $is_tls13)
                .inspect_err(|_| $refused(certificate))
        }
    };
}
