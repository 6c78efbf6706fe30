//! Decides whether reloaded CA and CRL files may replace the active ones. Pure.
//!
//! Startup accepts any readable content. A reload must not introduce new defects, but a defect
//! present since startup does not block CRL updates.

use std::path::{Path, PathBuf};

use broker_certificates::CertificateFields;
use broker_certificates::pem::find_malformed;
use rustls::pki_types::CertificateDer;

use super::error::TlsError;

/// The defects found in one load of CA and CRL files.
#[derive(Debug, Clone, Default)]
pub(super) struct TrustDefects {
    /// Partly unreadable files, each with a remedy.
    damaged: Vec<(PathBuf, String)>,
    /// Files that contain no CA certificate.
    without_authority: Vec<PathBuf>,
}

impl TrustDefects {
    /// Checks a file's content for damage.
    pub(super) fn check_file_content(&mut self, path: &Path, text: &[u8]) {
        self.damaged.extend(find_malformed(text).map(|damage| (path.to_owned(), damage)));
    }

    /// Checks the certificates trusted for one purpose. `path` represents their files.
    pub(super) fn check_trusted(&mut self, path: &Path, certificates: &[CertificateDer<'_>]) {
        if !certificates
            .iter()
            .any(|der| CertificateFields::parse(der).is_none_or(|one| one.is_ca()))
        {
            self.without_authority.push(path.to_owned());
        }
    }

    /// Compares the defects with those of the active files, if any.
    ///
    /// # Errors
    /// There is a new defect, so the active files must be kept.
    pub(super) fn reject_new_defects(&self, in_use: Option<&Self>) -> Result<(), TlsError> {
        let Some(in_use) = in_use else { return Ok(()) };
        let was_whole = |path: &Path| in_use.damaged.iter().all(|(old, _)| old != path);
        if let Some((path, reason)) = self.damaged.iter().find(|(path, _)| was_whole(path)) {
            return Err(TlsError::Worse { path: path.clone(), reason: reason.clone() });
        }
        match self.without_authority.iter().find(|path| !in_use.without_authority.contains(path)) {
            None => Ok(()),
            Some(path) => Err(TlsError::Worse {
                path: path.clone(),
                reason: "no longer contains a CA: add a certificate with CA:TRUE and keyCertSign, \
                    or restart the broker if it should trust no CA"
                    .to_owned(),
            }),
        }
    }
}
