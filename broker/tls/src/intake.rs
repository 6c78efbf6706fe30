//! Whether a new reading of authorities and their lists replaces the one in use. Pure.
//!
//! A start has nothing to keep, and takes what can be read. A reload brings no fault that the files in
//! use don't have. So a fault that was there at the start keeps no new list out.

use std::path::{Path, PathBuf};

use broker_certificates::Facts;
use broker_certificates::pem::damage;
use rustls::pki_types::CertificateDer;

use super::error::TlsError;

/// The faults of one reading.
#[derive(Debug, Clone, Default)]
pub(super) struct Intake {
    /// Files of which a part can't be read, and what to do.
    damaged: Vec<(PathBuf, String)>,
    /// Files whose certificates vouch for nobody else.
    without_authority: Vec<PathBuf>,
}

impl Intake {
    /// Looks at what a file holds.
    pub(super) fn note_text(&mut self, path: &Path, text: &[u8]) {
        self.damaged.extend(damage(text).map(|damage| (path.to_owned(), damage)));
    }

    /// Looks at all certificates that are trusted for one purpose. `path` stands for their files.
    pub(super) fn note_trusted(&mut self, path: &Path, certificates: &[CertificateDer<'_>]) {
        if !certificates.iter().any(|der| Facts::of(der).is_none_or(|one| one.is_authority())) {
            self.without_authority.push(path.to_owned());
        }
    }

    /// Compares it with the reading in use, if there is one.
    ///
    /// # Errors
    /// That one is to stay.
    pub(super) fn check(&self, in_use: Option<&Self>) -> Result<(), TlsError> {
        let Some(in_use) = in_use else { return Ok(()) };
        let was_whole = |path: &Path| in_use.damaged.iter().all(|(old, _)| old != path);
        if let Some((path, reason)) = self.damaged.iter().find(|(path, _)| was_whole(path)) {
            return Err(TlsError::Worse { path: path.clone(), reason: reason.clone() });
        }
        match self.without_authority.iter().find(|path| !in_use.without_authority.contains(path)) {
            None => Ok(()),
            Some(path) => Err(TlsError::Worse {
                path: path.clone(),
                reason: "holds no CA any more: put a certificate with CA:TRUE and keyCertSign there, or \
                         restart the broker if it is to trust no CA"
                    .to_owned(),
            }),
        }
    }
}
