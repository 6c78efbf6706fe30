//! Import and export errors.

/// An import or export error. Each message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file is missing or of another kind.
    #[error("{path}: {reason}")]
    File {
        /// The file.
        path: String,
        /// Why it can't be used.
        reason: String,
    },
    /// The CA cannot sign the cluster's certificates.
    #[error(
        "cannot use the CA: {reason}. --ca-certificate requires a root certificate, and --ca-key \
         its key as written by `openssl pkcs8 -topk8 -nocrypt`"
    )]
    Authority {
        /// The cause.
        reason: String,
    },
    /// The operator would refuse the manifests.
    #[error("the operator would reject {object}: {reason}")]
    Refused {
        /// Kind and name.
        object: String,
        /// The cause.
        reason: String,
    },
    /// The result would allow more than the source.
    #[error(
        "the cluster would allow more than before:\n\n{list}\nNothing was written. To import anyway, add --accept-wider={names}"
    )]
    Wider {
        /// The differences, as Markdown.
        list: String,
        /// Their names, separated by commas.
        names: String,
    },
    /// `--accept-wider` names a difference that does not occur.
    #[error(
        "--accept-wider: this import has no difference named {name:?}. Import without the option to list the names"
    )]
    UnknownWidening {
        /// The name.
        name: String,
    },
    /// The state can't be read or written.
    #[error("the backup: {reason}")]
    Backup {
        /// The cause.
        reason: String,
    },
}

impl Error {
    /// The error for two files of which either could be the one in use.
    #[must_use]
    pub fn ambiguous(one: &str, other: &str) -> Self {
        Self::for_file(one)(format!(
            "{other} could be meant as well: remove one of them from the input"
        ))
    }

    /// Turns a reason into the error of a file.
    pub fn for_file(path: &str) -> impl FnOnce(String) -> Self {
        move |reason| Self::File { path: path.to_owned(), reason }
    }

    /// The error of a backup.
    pub fn backup(error: impl ToString) -> Self {
        Self::Backup { reason: error.to_string() }
    }

    /// The error of an invalid object.
    pub fn invalid_object(kind: &str, name: &str, reasons: &[impl ToString]) -> Self {
        let reasons: Vec<String> = reasons.iter().map(ToString::to_string).collect();
        Self::Refused { object: format!("{kind} {name}"), reason: reasons.join("; ") }
    }
}
