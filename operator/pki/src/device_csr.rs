//! Certificate signing requests (CSRs) from devices that keep their own keys.

use broker_certificates::der::is_der;
use broker_certificates::is_signed_by;
use broker_certificates::name::first_common_name;
use broker_certificates::pem::strip_boms;
use jiff::Timestamp;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SubjectPublicKeyInfo};
use rustls_pki_types::CertificateSigningRequestDer;
use rustls_pki_types::pem::{self, PemObject as _};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::error::X509Error;
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;
use zeroize::Zeroizing;

use crate::chain::public_key_of;
use crate::{Authority, CertificateFacts, LeafRequest, PkiError, SecretData};
use crate::{certificate, leaf};

/// The largest request that is read, in bytes. One for an RSA key of 8192 bits has 3,000.
const REQUEST_BYTES_MAX: usize = 32 * 1024;
/// The smallest RSA key that brokers accept in a handshake, in bits.
const RSA_BITS_MIN: usize = 2048;
const KEYS: &str = "use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 8192 bits, and SHA-256";

/// The key types that the operator can generate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Curve {
    /// ECDSA on P-256.
    P256,
    /// ECDSA on P-384.
    P384,
    /// Ed25519.
    Ed25519,
}

impl Curve {
    fn algorithm(self) -> &'static rcgen::SignatureAlgorithm {
        match self {
            Self::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            Self::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
            Self::Ed25519 => &rcgen::PKCS_ED25519,
        }
    }

    /// Whether a private key in PEM is of this kind.
    #[must_use]
    pub fn matches_key(self, key: &[u8]) -> bool {
        let key = std::str::from_utf8(key).ok().and_then(|pem| KeyPair::from_pem(pem).ok());
        key.is_some_and(|key| key.is_compatible(self.algorithm()))
    }
}

/// A PKCS#10 request with a valid signature, which proves possession of the private key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceRequest {
    der: Vec<u8>,
    public_key: Vec<u8>,
    /// The common name, if the request asks for nothing else.
    only_name: Option<String>,
}

impl DeviceRequest {
    /// Reads a request in PEM or DER, and verifies its signature.
    ///
    /// # Errors
    /// A message with the problem and the remedy.
    pub fn read(content: &[u8]) -> Result<Self, String> {
        let der = decode(content)?;
        let (_, request) = X509CertificationRequest::from_der(&der)
            .map_err(|_| "it is damaged, or is not a PKCS#10 signing request: copy it again")?;
        let info = &request.certification_request_info;
        let is_weak = matches!(info.subject_pki.parsed(), Ok(PublicKey::RSA(key)) if key.key_size() < RSA_BITS_MIN);
        if is_weak || SubjectPublicKeyInfo::from_der(info.subject_pki.raw).is_err() {
            return Err(format!("brokers don't accept its key: {KEYS}"));
        }
        // The second verifier adds SHA-1, which suffices as proof of possession.
        let is_proved = is_signed_by(&der, info.subject_pki.raw);
        let verdict = if is_proved { Ok(()) } else { request.verify_signature() };
        verdict.map_err(|error| match error {
            X509Error::SignatureUnsupportedAlgorithm => {
                format!("its signature algorithm is not supported: {KEYS}")
            }
            _ => "its signature does not match its key: create the request again".to_owned(),
        })?;
        let has_extensions =
            request.requested_extensions().is_some_and(|mut all| all.next().is_some());
        let is_plain = !has_extensions && info.subject.iter_attributes().count() == 1;
        let only_name = first_common_name(&info.subject).filter(|_| is_plain);
        let public_key = info.subject_pki.raw.to_vec();
        Ok(Self { der: der.clone(), public_key, only_name })
    }

    /// Generates a private key for a device, PKCS#8 in PEM.
    ///
    /// # Errors
    /// [`PkiError::Issue`].
    pub fn new_key(curve: Curve) -> Result<Zeroizing<String>, PkiError> {
        let key = KeyPair::generate_for(curve.algorithm());
        let key = key.map_err(|source| PkiError::Issue { what: "device key".into(), source })?;
        Ok(Zeroizing::new(key.serialize_pem()))
    }

    /// The request of a private key for a common name; `None` if the key can't be read.
    #[must_use]
    pub fn from_key(key: &[u8], common_name: &str) -> Option<Self> {
        let key = KeyPair::from_pem(std::str::from_utf8(key).ok()?).ok()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        Self::read(params.serialize_request(&key).ok()?.der()).ok()
    }

    /// The whole request, DER.
    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Its SubjectPublicKeyInfo, DER.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// Whether it asks for this common name, and for no other name or extension.
    #[must_use]
    pub fn requests_only(&self, common_name: &str) -> bool {
        self.only_name.as_deref() == Some(common_name)
    }
}

fn decode(content: &[u8]) -> Result<Vec<u8>, String> {
    if content.len() > REQUEST_BYTES_MAX {
        return Err(format!("it has {} bytes: store only the signing request", content.len()));
    }
    if is_der(content) {
        return Ok(content.to_vec());
    }
    // Windows and Java write another label.
    let text = String::from_utf8_lossy(&strip_boms(content))
        .replace("NEW CERTIFICATE REQUEST-----", "CERTIFICATE REQUEST-----");
    if text.contains("PRIVATE KEY-----") {
        return Err(
            "it contains a private key, which must stay on the device: generate a new key, \
            and store only its signing request"
                .to_owned(),
        );
    }
    match CertificateSigningRequestDer::from_pem_slice(text.as_bytes()) {
        Ok(der) => Ok(der.to_vec()),
        Err(pem::Error::NoItemsFound) => {
            Err("it contains no CERTIFICATE REQUEST: store the output of `openssl req -new`".into())
        }
        Err(_) => Err("its PEM text is truncated or damaged: copy it again".to_owned()),
    }
}

/// Like [`crate::ensure_leaf`], for a CSR. Only its public key is used. Returns `tls.crt` and
/// `ca.crt`, and the parsed certificate.
///
/// # Errors
/// As [`crate::ensure_leaf`].
pub fn ensure_leaf_for_csr(
    existing: Option<&SecretData>,
    authority: &Authority,
    wanted: &LeafRequest,
    request: &DeviceRequest,
    now: Timestamp,
) -> Result<(SecretData, CertificateFacts), PkiError> {
    leaf::validate_request(wanted)?;
    let issuer = authority.trust_anchor_pem(wanted.purpose);
    let failed = |source| {
        let what = format!("{} certificate of {}", wanted.purpose, wanted.common_name);
        PkiError::Issue { what, source }
    };
    let stored = existing.and_then(|data| data.get("tls.crt")).filter(|stored| {
        public_key_of(stored).is_some_and(|key| key == request.public_key)
            && certificate::is_signed_by(stored, issuer.as_bytes()) == Ok(true)
            && CertificateFacts::from_pem(stored).is_ok_and(|facts| {
                leaf::describe_mismatch(&facts, wanted).is_none()
                    && facts.renewal_reason(now).is_none()
            })
    });
    let own = match stored {
        Some(stored) => leaf::first_block(&String::from_utf8_lossy(stored)),
        None => {
            let key = SubjectPublicKeyInfo::from_der(&request.public_key).map_err(failed)?;
            let signer = authority.issuer(wanted.purpose)?;
            leaf::leaf_params(wanted, now)?.signed_by(&key, &signer).map_err(failed)?.pem()
        }
    };
    let facts = CertificateFacts::from_pem(own.as_bytes())
        .map_err(|_| failed(rcgen::Error::CouldNotParseCertificate))?;
    let entries = [
        ("tls.crt", own + &authority.chain_pem(wanted.purpose)),
        ("ca.crt", authority.root_bundle_pem()),
    ];
    Ok((entries.map(|(name, pem)| (name.to_owned(), pem.into_bytes())).into(), facts))
}
