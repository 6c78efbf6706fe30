//! Why nothing is imported or exported.

use broker_mosquitto::{DatabaseError, Faults};

/// Why nothing is imported or exported. Each message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Lines of Mosquitto's files are wrong.
    #[error(transparent)]
    Lines(#[from] Faults),
    /// A file is missing or of another kind.
    #[error("{path}: {reason}")]
    File {
        /// The file.
        path: String,
        /// Why it can't be used.
        reason: String,
    },
    /// `mosquitto.db` can't be read.
    #[error("{path}: {problem}. --without-database imports everything else")]
    Database {
        /// The file.
        path: String,
        /// Why.
        problem: DatabaseError,
    },
    /// The authority can't sign the cluster's certificates.
    #[error(
        "the certificate authority can't be used: {reason}. --ca-certificate takes a root, and --ca-key \
         its key as `openssl pkcs8 -topk8 -nocrypt` writes it"
    )]
    Authority {
        /// Why.
        reason: String,
    },
    /// The operator would refuse the manifests.
    #[error("the operator would refuse {object}: {reason}")]
    Refused {
        /// Kind and name.
        object: String,
        /// Why.
        reason: String,
    },
    /// The state can't be read or written.
    #[error("the backup: {reason}")]
    Backup {
        /// Why.
        reason: String,
    },
}

impl Error {
    pub(crate) fn file(path: &str) -> impl FnOnce(String) -> Self {
        move |reason| Self::File { path: path.to_owned(), reason }
    }

    pub(crate) fn backup(error: impl ToString) -> Self {
        Self::Backup { reason: error.to_string() }
    }

    pub(crate) fn refused(kind: &str, name: &str, reasons: &[impl ToString]) -> Self {
        let reasons: Vec<String> = reasons.iter().map(ToString::to_string).collect();
        Self::Refused { object: format!("{kind} {name}"), reason: reasons.join("; ") }
    }
}
