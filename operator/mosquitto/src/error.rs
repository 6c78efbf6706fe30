//! Errors of Mosquitto's import and export.

use broker_mosquitto::{ConfErrors, DatabaseError};

/// An import or export error. Each message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Mosquitto's files contain invalid lines.
    #[error(transparent)]
    Lines(#[from] ConfErrors),
    /// `mosquitto.db` can't be read.
    #[error("{path}: {problem}. --without-database imports everything else")]
    Database {
        /// The file.
        path: String,
        /// The cause.
        problem: DatabaseError,
    },
    /// An error that other imports also have.
    #[error(transparent)]
    Migration(#[from] operator_migration::Error),
}

impl Error {
    pub(crate) fn for_file(path: &str) -> impl FnOnce(String) -> Self {
        move |reason| operator_migration::Error::for_file(path)(reason).into()
    }

    pub(crate) fn backup(error: impl ToString) -> Self {
        operator_migration::Error::backup(error).into()
    }

    pub(crate) fn invalid_object(kind: &str, name: &str, reasons: &[impl ToString]) -> Self {
        operator_migration::Error::invalid_object(kind, name, reasons).into()
    }
}
