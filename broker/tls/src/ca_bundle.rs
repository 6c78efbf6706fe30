//! Loads CA certificates from files and directories. IO: files only.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use broker_certificates::pem::ca_certificates;
use broker_certificates::{ChainError, is_anchor};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::ca_reload::TrustDefects;
use super::error::TlsError;
use super::expiry::Expiry;
use super::files::read;

/// A deduplicated set of CA certificates.
#[derive(Default)]
pub(super) struct CaBundle {
    /// The file contents, for change detection.
    pub(super) text: Zeroizing<Vec<u8>>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The certificates of each added file or directory.
    by_path: Vec<(PathBuf, Vec<CertificateDer<'static>>)>,
    known: HashSet<CertificateDer<'static>>,
    defects: TrustDefects,
}

impl CaBundle {
    /// Adds the certificates in a file, or in every file of a directory.
    ///
    /// # Errors
    /// The file or directory contains no PEM certificate. Unusable files in a directory are skipped
    /// with a warning.
    pub(super) fn add(&mut self, path: &Path) -> Result<(), TlsError> {
        self.by_path.push((path.to_owned(), Vec::new()));
        if !path.is_dir() {
            let text = read(path)?;
            self.add_unique(ca_certificates(path, &text)?);
            self.defects.check_file_content(path, &text);
            self.text.extend_from_slice(&text);
            return Ok(());
        }
        let mut has_any = false;
        for file in list_files(path)? {
            let Ok(text) = read(&file).inspect_err(|error| log_skipped_file(&file, error)) else {
                continue;
            };
            // CA directories may also contain CRLs or a README.
            if !text.windows(LABEL_END.len()).any(|part| part == LABEL_END) {
                continue;
            }
            match ca_certificates(&file, &text) {
                Ok(mut found) => {
                    found.retain(|der| is_readable(&file, der));
                    has_any |= !found.is_empty();
                    self.add_unique(found);
                }
                Err(error) => log_skipped_file(&file, &error),
            }
            self.text.extend_from_slice(&text);
        }
        match has_any {
            false => Err(TlsError::Pem {
                path: path.to_owned(),
                what: "trust anchor",
                reason: "the directory contains no PEM file with a certificate".to_owned(),
            }),
            true => Ok(()),
        }
    }

    /// Returns the defects of all added files.
    pub(super) fn defects(&self) -> TrustDefects {
        let mut defects = self.defects.clone();
        if let Some((path, _)) = self.by_path.first() {
            defects.check_trusted(path, &self.certificates);
        }
        defects
    }

    /// Registers the certificates for expiry monitoring.
    pub(super) fn track_expiry(&self, expiry: &Expiry) {
        for (path, certificates) in &self.by_path {
            expiry.track(path, certificates);
        }
    }

    /// Deduplicates: an OpenSSL CA directory lists most certificates twice.
    fn add_unique(&mut self, found: impl IntoIterator<Item = CertificateDer<'static>>) {
        for certificate in found {
            if let Some((_, of_path)) = self.by_path.last_mut() {
                of_path.push(certificate.clone());
            }
            if self.known.insert(certificate.clone()) {
                self.certificates.push(certificate);
            }
        }
    }
}

const LABEL_END: &[u8] = b"CERTIFICATE-----";

/// Lists the files, sorted by name.
fn list_files(dir: &Path) -> Result<Vec<PathBuf>, TlsError> {
    let failed = |source| TlsError::Read { path: dir.to_owned(), source };
    let entries = std::fs::read_dir(dir).map_err(failed)?;
    let paths: Result<Vec<_>, _> = entries.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut paths = paths.map_err(failed)?;
    paths.retain(|path| path.is_file());
    paths.sort();
    Ok(paths)
}

fn is_readable(file: &Path, certificate: &CertificateDer<'static>) -> bool {
    let is_readable = is_anchor(certificate);
    if !is_readable {
        log_skipped_file(
            file,
            &TlsError::Anchor { path: file.to_owned(), reason: ChainError::Unreadable },
        );
    }
    is_readable
}

fn log_skipped_file(file: &Path, error: &dyn std::error::Error) {
    let error = broker_process::logging::ErrorChain(error).to_string();
    tracing::warn!(file = %file.display(), error, "skipped a file in a CA directory");
}
