//! Enrolment errors, with their HTTP statuses and user-facing messages. Pure.

use std::sync::Arc;
use std::time::Duration;

/// The retry delay suggested after a broker-side failure.
const UNAVAILABLE_RETRY: Duration = Duration::from_secs(10);

/// Why a request is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The path is not served.
    #[error("this port serves cacerts, simpleenroll and simplereenroll below /.well-known/est/")]
    NotFound,
    /// The path requires this HTTP method.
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
    #[error("unknown token: check it, or request a new one")]
    UnknownToken,
    /// The token has expired.
    #[error("the token has expired: ask for a new one")]
    ExpiredToken,
    /// The single-use token has already been used.
    #[error("the single-use token has already been used: ask for a new one")]
    SpentToken,
    /// The request's key is revoked.
    #[error("the key of this request is revoked: generate a new key and certificate request")]
    RevokedKey,
    /// The client certificate is rejected. The text follows "the client certificate".
    #[error(
        "the client certificate {0}: use simpleenroll with a token or a valid factory certificate"
    )]
    Certificate(String),
    /// Re-enrolment came without a certificate of the enrolment CA.
    #[error("simplereenroll requires the certificate being renewed as the client certificate")]
    NotEnrolled,
    /// The requested name differs from this name in the client certificate.
    #[error("the client certificate may request only its own name: use the common name {0:?}")]
    NotOwnName(Arc<str>),
    /// The requested name does not match this pattern of the token.
    #[error("the token is valid only for {0:?}: use a matching common name")]
    NotTokenName(Arc<str>),
    /// No pattern of the configuration matches the name.
    #[error("this common name is not allowed: use one that matches the configured enrolment names")]
    NameNotAllowed,
    /// The per-name rate limit is reached.
    #[error(
        "too many certificates were issued for this name: keep the last one, or try again later"
    )]
    NameLimit(Duration),
    /// The address has sent too many wrong tokens.
    #[error("too many invalid tokens from this address: try again later")]
    AddressLimit(Duration),
    /// The broker's signing rate limit is reached.
    #[error("many devices are enrolling: try again later")]
    Busy(Duration),
    /// The broker can't issue, for this reason.
    #[error("this broker cannot issue certificates now: {0}")]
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
