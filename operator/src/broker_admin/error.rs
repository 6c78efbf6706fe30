//! Errors of the admin API client.

use broker_admin_api::{ErrorBody, Reason};

/// Why a call to a broker's admin API failed. Classify by variant or by [`AdminError::error_body`], never by text.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The connection failed, or the host name does not resolve.
    #[error("cannot connect to the admin API of broker {broker}")]
    Connect {
        /// The broker's name.
        broker: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The TLS handshake failed: wrong CA, wrong name, or untrusted client certificate.
    #[error("the TLS handshake with the admin API of broker {broker} failed")]
    Handshake {
        /// The broker's name.
        broker: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The request timed out; a change may still take effect.
    #[error("broker {broker} did not respond to {path} within {seconds} s")]
    TimedOut {
        /// The broker's name.
        broker: String,
        /// The request path.
        path: String,
        /// The timeout.
        seconds: u64,
    },
    /// The connection was lost, or the response is not HTTP.
    #[error("lost the connection to the admin API of broker {broker}")]
    Http {
        /// The broker's name.
        broker: String,
        /// The cause.
        source: hyper::Error,
    },
    /// The connection closed during a backup, which is also how a broker signals a failure.
    #[error(
        "the backup from broker {broker} ended early (its log output may have the cause, \
         such as a damaged message)"
    )]
    BackupAborted {
        /// The broker's name.
        broker: String,
        /// The cause.
        source: hyper::Error,
    },
    /// The broker rejected the request.
    #[error("broker {broker} refused {path}: {}", body.message)]
    Refused {
        /// The broker's name.
        broker: String,
        /// The request path.
        path: String,
        /// The error response.
        body: Box<ErrorBody>,
    },
    /// The response does not conform to the API.
    #[error("unexpected response from broker {broker} to {path}: {problem}")]
    Unexpected {
        /// The broker's name.
        broker: String,
        /// The request path.
        path: String,
        /// A description of the mismatch.
        problem: String,
    },
    /// The request could not be built.
    #[error("cannot send request {path} to broker {broker}: {problem}")]
    Request {
        /// The broker's name.
        broker: String,
        /// The request path.
        path: String,
        /// The cause.
        problem: String,
    },
}

impl AdminError {
    /// The broker's error response, if any.
    #[must_use]
    pub fn error_body(&self) -> Option<&ErrorBody> {
        match self {
            Self::Refused { body, .. } => Some(body),
            _ => None,
        }
    }

    /// The reason in the broker's error response, if any.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.error_body().map(|body| body.reason)
    }

    /// The error kind as a metric label value.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Connect { .. } => "Connect",
            Self::Handshake { .. } => "Handshake",
            Self::TimedOut { .. } => "TimedOut",
            Self::Http { .. } | Self::BackupAborted { .. } => "Http",
            Self::Refused { .. } => "Refused",
            Self::Unexpected { .. } => "Unexpected",
            Self::Request { .. } => "Request",
        }
    }

    /// Formats the error with its causes.
    #[must_use]
    pub fn with_causes(&self) -> String {
        crate::error_chain::with_causes(self)
    }
}
