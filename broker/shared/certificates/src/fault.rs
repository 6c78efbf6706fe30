//! Why a chain is refused.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::key::USABLE;
use crate::signature::algorithm_name;
use crate::words::spelled;

/// Why a chain is refused. Its text follows "the certificate", and says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// It is no certificate, or has an extension twice or damaged.
    #[error("or one above it is damaged: issue it again")]
    Unreadable,
    /// It or an issuer has ended.
    #[error("or one above it has expired: renew it, or set the clock")]
    Expired,
    /// It or an issuer has not begun.
    #[error("or one above it is not valid yet: check the clocks")]
    NotValidYet,
    /// Its usages, or those of an issuer, exclude this one.
    #[error(
        "or one above it is for another purpose: it needs the key usage digitalSignature, and the \
         extended key usage serverAuth for a server or clientAuth for a client"
    )]
    Purpose,
    /// No issuer of its name is trusted.
    #[error(
        "does not lead to a trusted CA: add its CA to the CA file, or the certificate itself if it is \
         self-signed, and have the intermediates sent with it"
    )]
    UnknownIssuer,
    /// A trusted CA has its issuer's name, but not byte for byte.
    #[error(
        "names its CA in another string type or case than the CA's own certificate does: trust the \
         edition of that certificate which issued it, or issue it again"
    )]
    IssuerSpelling,
    /// An issuer of its name is trusted, and has another key.
    #[error(
        "is not signed by the trusted CA of its issuer's name, or its holder has another key: trust the \
         right CA, or issue it again"
    )]
    BadSignature,
    /// The name of an algorithm that is unsafe or unknown.
    #[error(
        "or one above it is signed with {0}, which is not accepted: issue it again with SHA-256, \
         SHA-384 or SHA-512"
    )]
    Algorithm(String),
    /// What the key is, which is unsafe or unknown.
    #[error("or one above it has a key that is {0}: {USABLE}")]
    Key(String),
    /// The name of the extension, where it is known.
    #[error(
        "or one above it has the critical extension {}, which can't be verified: issue it again \
         without the mark `critical`",
        .0.as_deref().unwrap_or("of another kind than usages, names and constraints")
    )]
    CriticalExtension(Option<String>),
    /// An authority's certificate is shown as a client's or a server's.
    #[error("is an authority's (CA:TRUE): issue one with basicConstraints CA:FALSE")]
    Authority,
    /// Its issuer is no authority.
    #[error("is signed by a certificate that is no CA: that one needs CA:TRUE and keyCertSign")]
    IssuerNoAuthority,
    /// An issuer allows fewer CAs below it.
    #[error("has more CAs above it than the path length of one of them allows: issue it higher up")]
    PathLength,
    /// An issuer may not vouch for one of its names.
    #[error(
        "has a name that the name constraints of its CA forbid, or they are constraints on directory \
         names or URIs, which can't be verified: change the name or the constraints"
    )]
    NameConstraints,
    /// Only webpki verifies name constraints, and it can't read this chain.
    #[error(
        "can't be held against the name constraints of its CA: issue it as X.509 version 3 with a \
         subjectAltName, and without a critical certificatePolicies or RSA-PSS in its chain"
    )]
    UncheckedConstraints,
    /// The search for a path has reached its limit.
    #[error("comes with too many other certificates: send only its own intermediates")]
    TooComplex,
    /// Only a library that verifies with webpki alone says so.
    #[error(
        "is of X.509 version 1, which this driver can't read: issue it again with a subjectAltName"
    )]
    Version1,
    /// It names no host at all.
    #[error("names no host: issue it again with a subjectAltName")]
    NoHost,
    /// It is for other hosts.
    #[error(
        "is not valid for name \"{wanted}\", but for {named}: connect to such a name, or add this one \
         to its subjectAltName"
    )]
    OtherHost {
        /// The host that was asked for.
        wanted: String,
        /// The first of its hosts.
        named: String,
    },
    /// Any other cause, in words.
    #[error("is refused: {0}")]
    Other(String),
}

/// Most hosts of a certificate that a message names.
const HOSTS_MAX: usize = 5;

impl Fault {
    pub(crate) fn other_host(wanted: &str, named: &[String]) -> Self {
        let first = named.iter().take(HOSTS_MAX).map(|host| format!("{:.80}", host.escape_debug()));
        match first.collect::<Vec<_>>().join(", ") {
            named if named.is_empty() => Self::NoHost,
            named => Self::OtherHost { wanted: wanted.to_owned(), named },
        }
    }

    fn of_webpki(error: &webpki::Error) -> Self {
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
            other => Self::Other(spelled(other)),
        }
    }
}

impl From<&CertificateError> for Fault {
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
                Self::Key("of a kind that can't verify its signature".to_owned())
            }
            E::NotValidForNameContext { expected, presented } => {
                // webpki writes `DnsName("host")` and `IpAddress(address)`.
                let bare = |name: &String| {
                    let inside = name.split_once('(').map_or(name.as_str(), |(_, rest)| rest);
                    inside.trim_matches(['"', ')']).to_owned()
                };
                Self::other_host(
                    &expected.to_str(),
                    &presented.iter().map(bare).collect::<Vec<_>>(),
                )
            }
            E::Other(OtherError(inner)) => match inner.downcast_ref::<webpki::Error>() {
                Some(error) => Self::of_webpki(error),
                None => inner.downcast_ref().cloned().unwrap_or(Self::Other(inner.to_string())),
            },
            other => Self::Other(spelled(other)),
        }
    }
}

impl From<rustls::Error> for Fault {
    fn from(error: rustls::Error) -> Self {
        match &error {
            rustls::Error::InvalidCertificate(error) => error.into(),
            other => Self::Other(spelled(other)),
        }
    }
}

/// rustls chooses the alert by the error, so its own errors stand where it has one.
impl From<Fault> for rustls::Error {
    fn from(fault: Fault) -> Self {
        Self::InvalidCertificate(match fault {
            Fault::Unreadable => CertificateError::BadEncoding,
            Fault::Expired => CertificateError::Expired,
            Fault::NotValidYet => CertificateError::NotValidYet,
            Fault::Purpose => CertificateError::InvalidPurpose,
            Fault::UnknownIssuer => CertificateError::UnknownIssuer,
            Fault::BadSignature => CertificateError::BadSignature,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}
