//! Why a device gets no certificate, in words for the person who set it up. Pure.

use std::sync::Arc;
use std::time::Duration;

/// When a device should ask again after trouble on the broker's side.
const UNAVAILABLE_RETRY: Duration = Duration::from_secs(10);

/// A request that is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The path is not served.
    #[error("this port serves cacerts, simpleenroll and simplereenroll below /.well-known/est/")]
    NotFound,
    /// The path takes this other method.
    #[error("use {0} for this path")]
    Method(&'static str),
    /// The body has more than this many bytes.
    #[error("the body is longer than {0} bytes: send one certificate request")]
    TooLong(usize),
    /// The certificate request can't be used, for this reason.
    #[error("{0}")]
    BadRequest(&'static str),
    /// There is neither a token nor a certificate.
    #[error(
        "send a token as the password of HTTP Basic authentication, or connect with a factory \
         certificate"
    )]
    NoCredentials,
    /// The token is not in the file.
    #[error("the token is not known: check it, or ask for a new one")]
    UnknownToken,
    /// The token has expired.
    #[error("the token has expired: ask for a new one")]
    ExpiredToken,
    /// The token enrols only one device, and has done so.
    #[error("the token works only once, and has been used: ask for a new one")]
    SpentToken,
    /// The key of the request is on the list.
    #[error("the key of this request is revoked: make a new key, and a request for it")]
    RevokedKey,
    /// The client certificate is refused, for a reason that follows its name.
    #[error(
        "the client certificate {0}: use simpleenroll with a token or a valid factory certificate"
    )]
    Certificate(String),
    /// Re-enrolment came without a certificate of the enrolment CA.
    #[error("simplereenroll needs the certificate that is to be renewed as the client certificate")]
    NotEnrolled,
    /// The client certificate has this other name.
    #[error("the client certificate may ask only for its own name: use the common name {0:?}")]
    NotOwnName(Arc<str>),
    /// The token is bound to this other pattern.
    #[error("the token may ask only for {0:?}: use such a common name")]
    NotTokenName(Arc<str>),
    /// No pattern of the configuration matches the name.
    #[error("this name is not issued here: use one that the enrolment's list of names allows")]
    NameNotAllowed,
    /// The name has had its certificates for now.
    #[error("this name has had too many certificates: keep the last one, or try again later")]
    NameLimit(Duration),
    /// The address has sent too many wrong tokens.
    #[error("too many wrong tokens came from this address: try again later")]
    AddressLimit(Duration),
    /// The broker signs as fast as it may.
    #[error("many devices are enrolling: try again later")]
    Busy(Duration),
    /// The broker can't issue, for this reason.
    #[error("this broker can't issue certificates now: {0}")]
    Unavailable(&'static str),
}

impl Refusal {
    /// The HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::BadRequest(_) => 400,
            Self::NoCredentials | Self::UnknownToken | Self::ExpiredToken | Self::SpentToken => 401,
            Self::Certificate(_)
            | Self::RevokedKey
            | Self::NotEnrolled
            | Self::NotOwnName(_)
            | Self::NotTokenName(_)
            | Self::NameNotAllowed => 403,
            Self::NotFound => 404,
            Self::Method(_) => 405,
            Self::TooLong(_) => 413,
            Self::NameLimit(_) | Self::AddressLimit(_) => 429,
            Self::Busy(_) | Self::Unavailable(_) => 503,
        }
    }

    /// The value of `Retry-After`, in seconds; `None`: waiting doesn't help.
    #[must_use]
    pub fn retry_after(&self) -> Option<u64> {
        let wait = match self {
            Self::NameLimit(wait) | Self::AddressLimit(wait) | Self::Busy(wait) => *wait,
            Self::Unavailable(_) => UNAVAILABLE_RETRY,
            _ => return None,
        };
        Some(wait.as_secs() + u64::from(wait.subsec_nanos() > 0))
    }
}
