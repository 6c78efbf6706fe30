//! Certificate chain verification errors.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::key::USABLE;
use crate::signature::algorithm_name;
use crate::tls_errors::variant_to_words;

/// A chain verification error. Its message follows "the certificate" and includes a remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// The certificate cannot be parsed, or has a duplicate or malformed extension.
    #[error("or one of its issuers is malformed: reissue it")]
    Unreadable,
    /// The certificate or an issuer has expired.
    #[error("or one of its issuers has expired: renew it, or correct the clock")]
    Expired,
    /// The certificate or an issuer is not valid yet.
    #[error("or one of its issuers is not valid yet: check the clocks")]
    NotValidYet,
    /// The key usages of the certificate or an issuer exclude this purpose.
    #[error(
        "or one of its issuers is for another purpose: it needs the key usage digitalSignature, \
         and the extended key usage serverAuth for a server or clientAuth for a client"
    )]
    Purpose,
    /// No trusted CA matches the issuer name.
    #[error(
        "does not chain to a trusted CA: add its CA to the CA file, or the certificate itself if \
         it is self-signed, and make sure that its intermediates are sent"
    )]
    UnknownIssuer,
    /// A trusted CA matches the issuer name, but not byte for byte.
    #[error(
        "has an issuer name that differs from the CA's subject in string type or case: trust the \
         version of the CA certificate that issued it, or reissue it"
    )]
    IssuerSpelling,
    /// A trusted CA matches the issuer name, but has a different key.
    #[error(
        "is not signed by the trusted CA with its issuer name, or was presented with the wrong \
         private key: trust the correct CA, or reissue it"
    )]
    BadSignature,
    /// The named signature algorithm is insecure or unsupported.
    #[error(
        "or one of its issuers is signed with {0}, which is not accepted: reissue it with SHA-256, \
         SHA-384 or SHA-512"
    )]
    Algorithm(String),
    /// The described key is insecure or unsupported.
    #[error("or one of its issuers has a key that is {0}: {USABLE}")]
    Key(String),
    /// An unsupported critical extension, with its name if known.
    #[error(
        "or one of its issuers has the critical extension {}, which is not supported: reissue it \
         without the `critical` flag",
        .0.as_deref().unwrap_or("of an unknown type (not a key usage, name or constraint)")
    )]
    CriticalExtension(Option<String>),
    /// A CA certificate was presented as a client or server certificate.
    #[error("is a CA certificate (CA:TRUE): issue one with basicConstraints CA:FALSE")]
    Authority,
    /// The issuer is not a CA.
    #[error("is signed by a non-CA certificate: the issuer needs CA:TRUE and keyCertSign")]
    IssuerNoAuthority,
    /// An issuer's path length constraint is exceeded.
    #[error("has a chain that exceeds a CA's path length limit: issue it closer to the root")]
    PathLength,
    /// A name violates an issuer's name constraints.
    #[error(
        "violates the name constraints of its CA, or they constrain directory names or URIs, which \
         is not supported: change the name or the constraints"
    )]
    NameConstraints,
    /// Only webpki verifies name constraints, and it can't read this chain.
    #[error(
        "cannot be checked against the name constraints of its CA: issue it as X.509 version 3 \
         with a subjectAltName, and without a critical certificatePolicies or RSA-PSS in its chain"
    )]
    UncheckedConstraints,
    /// Path building reached its limit.
    #[error("was sent with too many other certificates: send only its own intermediates")]
    TooComplex,
    /// X.509 version 1. Reported only by libraries that verify with webpki alone.
    #[error(
        "is X.509 version 1, which this driver does not support: reissue it with a subjectAltName"
    )]
    Version1,
    /// The certificate contains no hostname.
    #[error("contains no hostname: reissue it with a subjectAltName")]
    NoHost,
    /// The hostname does not match.
    #[error(
        "is not valid for name \"{wanted}\", only for {named}: connect to a listed name, or add \
         this one to its subjectAltName"
    )]
    OtherHost {
        /// The requested host.
        wanted: String,
        /// The first few hosts in the certificate.
        named: String,
    },
    /// Any other cause, as text.
    #[error("was rejected: {0}")]
    Other(String),
}

/// The maximum number of hosts listed in a message.
const HOSTS_MAX: usize = 5;

impl ChainError {
    pub(crate) fn host_mismatch(wanted: &str, named: &[String]) -> Self {
        let first = named.iter().take(HOSTS_MAX).map(|host| format!("{:.80}", host.escape_debug()));
        match first.collect::<Vec<_>>().join(", ") {
            named if named.is_empty() => Self::NoHost,
            named => Self::OtherHost { wanted: wanted.to_owned(), named },
        }
    }

    fn from_webpki(error: &webpki::Error) -> Self {
        use webpki::Error as E;
        match error {
            E::UnsupportedCertVersion => Self::Version1,
            E::UnsupportedCriticalExtension => Self::CriticalExtension(None),
            E::CaUsedAsEndEntity => Self::Authority,
            E::EndEntityUsedAsCa => Self::IssuerNoAuthority,
            E::PathLenConstraintViolated => Self::PathLength,
            E::NameConstraintViolation => Self::NameConstraints,
            E::EmptyEkuExtension => Self::Purpose,
            E::ExtensionValueInvalid | E::MalformedExtensions | E::SignatureAlgorithmMismatch => {
                Self::Unreadable
            }
            E::MaximumNameConstraintComparisonsExceeded
            | E::MaximumPathBuildCallsExceeded
            | E::MaximumPathDepthExceeded
            | E::MaximumSignatureChecksExceeded => Self::TooComplex,
            other => Self::Other(variant_to_words(other)),
        }
    }
}

impl From<&CertificateError> for ChainError {
    fn from(error: &CertificateError) -> Self {
        use CertificateError as E;
        match error {
            E::BadEncoding => Self::Unreadable,
            E::Expired | E::ExpiredContext { .. } => Self::Expired,
            E::NotValidYet | E::NotValidYetContext { .. } => Self::NotValidYet,
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => Self::Purpose,
            E::UnknownIssuer => Self::UnknownIssuer,
            E::BadSignature => Self::BadSignature,
            E::UnhandledCriticalExtension => Self::CriticalExtension(None),
            E::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
                Self::Algorithm(algorithm_name(signature_algorithm_id))
            }
            E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                Self::Key("of the wrong type for the signature algorithm".to_owned())
            }
            E::NotValidForNameContext { expected, presented } => {
                // webpki writes `DnsName("host")` and `IpAddress(address)`.
                let bare = |name: &String| {
                    let inside = name.split_once('(').map_or(name.as_str(), |(_, rest)| rest);
                    inside.trim_matches(['"', ')']).to_owned()
                };
                Self::host_mismatch(
                    &expected.to_str(),
                    &presented.iter().map(bare).collect::<Vec<_>>(),
                )
            }
            E::Other(OtherError(inner)) => match inner.downcast_ref::<webpki::Error>() {
                Some(error) => Self::from_webpki(error),
                None => inner.downcast_ref().cloned().unwrap_or(Self::Other(inner.to_string())),
            },
            other => Self::Other(variant_to_words(other)),
        }
    }
}

impl From<rustls::Error> for ChainError {
    fn from(error: rustls::Error) -> Self {
        match &error {
            rustls::Error::InvalidCertificate(error) => error.into(),
            other => Self::Other(variant_to_words(other)),
        }
    }
}

/// rustls derives the alert from the error, so its own variants are used where they exist.
impl From<ChainError> for rustls::Error {
    fn from(fault: ChainError) -> Self {
        Self::InvalidCertificate(match fault {
            ChainError::Unreadable => CertificateError::BadEncoding,
            ChainError::Expired => CertificateError::Expired,
            ChainError::NotValidYet => CertificateError::NotValidYet,
            ChainError::Purpose => CertificateError::InvalidPurpose,
            ChainError::UnknownIssuer => CertificateError::UnknownIssuer,
            ChainError::BadSignature => CertificateError::BadSignature,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}
