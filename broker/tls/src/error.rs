//! Errors from loading TLS files.

use std::path::PathBuf;

use broker_certificates::ChainError;
use broker_certificates::pem::PemFileError;

/// A set of TLS files can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file can't be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A file exceeds the size limit.
    #[error("{} is longer than {max} bytes: is it a PEM file?", path.display())]
    TooLong {
        /// The file.
        path: PathBuf,
        /// The limit in bytes.
        max: u64,
    },
    /// A file lacks the expected PEM content.
    #[error("{} contains no usable {what}: {reason}", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// `certificate`, `private key` or `trust anchor`.
        what: &'static str,
        /// The parse error.
        reason: String,
    },
    /// The certificate and key do not match, or the crypto provider does not support them.
    #[error("{} and {} can't be used together: {reason}", certificate.display(), key.display())]
    Pair {
        /// The chain.
        certificate: PathBuf,
        /// The key.
        key: PathBuf,
        /// The rustls error.
        reason: String,
    },
    /// A certificate parses, but clients or peers would reject it.
    #[error("the certificate in {} {reason}", path.display())]
    Unfit {
        /// The file.
        path: PathBuf,
        /// The cause and remedy.
        reason: String,
    },
    /// A file has a defect that the active version does not have.
    #[error("{} {reason}", path.display())]
    Worse {
        /// The file.
        path: PathBuf,
        /// The defect and remedy.
        reason: String,
    },
    /// No verifier can be built from the trust anchors.
    #[error("{} can't be used to verify certificates: a certificate in it {reason}", path.display())]
    Anchor {
        /// The file.
        path: PathBuf,
        /// The defect of the offending anchor.
        reason: ChainError,
    },
    /// The random source or the ticket cipher failed.
    #[error("cannot create the session ticket key: {reason}")]
    Tickets {
        /// The rustls error.
        reason: String,
    },
}

impl From<PemFileError> for TlsError {
    fn from(PemFileError { path, what, reason }: PemFileError) -> Self {
        Self::Pem { path, what, reason }
    }
}
