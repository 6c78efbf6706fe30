//! Loads the enrolment files, and reloads them on change. If a file is invalid, its last valid
//! version stays active. IO: files only.

use std::path::{Path, PathBuf};

use broker_admin_api::ReloadError;
use broker_config::Enrolment;
use zeroize::Zeroizing;

use super::ca::EnrolmentCa;
use super::tokens::Tokens;
use broker_process::logging::ErrorChain;
use broker_process::text_file::read_text;
use broker_tls::enrolment::{Anchors, Mark, read_pair, track_expiry};
use broker_tls::{TlsError, TlsStore};

/// A file of `[enrolment]` can't be used.
#[derive(Debug, thiserror::Error)]
pub enum EnrolmentFileError {
    /// A PEM file.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The CA can't sign.
    #[error("the enrolment CA in {} {reason}", path.display())]
    Authority {
        /// Its certificate.
        path: PathBuf,
        /// The cause and its remedy.
        reason: String,
    },
    /// The token file.
    #[error("the token file {}: {reason}", path.display())]
    Tokens {
        /// The file.
        path: PathBuf,
        /// The cause and its remedy.
        reason: String,
    },
}

/// Loads a value from files, given the value currently in use.
type Read<T> = fn(&Enrolment, &TlsStore, Option<&T>) -> Result<T, EnrolmentFileError>;

/// A value loaded from watched files.
pub(super) struct Watched<T> {
    /// `None`: the files were never usable.
    pub(super) value: Option<T>,
    paths: Vec<PathBuf>,
    read: Read<T>,
    /// The files' fingerprints at the last load and at the last poll.
    fingerprints: (Mark, Mark),
    error: Option<ReloadError>,
}

impl<T> Watched<T> {
    fn new<'a>(paths: impl IntoIterator<Item = &'a PathBuf>, read: Read<T>) -> Self {
        let paths: Vec<PathBuf> = paths.into_iter().cloned().collect();
        let mark = Mark::of(&paths);
        Self { value: None, paths, read, fingerprints: (mark.clone(), mark), error: None }
    }
}

/// The type-independent interface of [`Watched`].
trait Reload {
    fn read(&mut self, config: &Enrolment, tls: &TlsStore) -> Result<(), EnrolmentFileError>;
    /// Whether the files have changed and since settled, as a pair is not written atomically.
    fn is_due(&mut self) -> bool;
    fn error(&self) -> Option<&ReloadError>;
}

impl<T> Reload for Watched<T> {
    fn read(&mut self, config: &Enrolment, tls: &TlsStore) -> Result<(), EnrolmentFileError> {
        self.fingerprints.0 = self.fingerprints.1.clone();
        let read = (self.read)(config, tls, self.value.as_ref());
        let read = read.map(|value| self.value = Some(value));
        let error = read.as_ref().err();
        let at = tls.clock().unix();
        self.error = error.map(|error| ReloadError { message: ErrorChain(error).to_string(), at });
        read
    }

    fn is_due(&mut self) -> bool {
        let before = std::mem::replace(&mut self.fingerprints.1, Mark::of(&self.paths));
        before == self.fingerprints.1 && before != self.fingerprints.0
    }

    fn error(&self) -> Option<&ReloadError> {
        self.error.as_ref()
    }
}

/// All files. A value is `Some(None)` where the configuration names no file.
pub(super) struct Files {
    pub(super) authority: Watched<EnrolmentCa>,
    pub(super) previous: Watched<Option<Anchors>>,
    pub(super) factory: Watched<Option<Anchors>>,
    pub(super) tokens: Watched<Tokens>,
}

impl Files {
    /// A member of a cluster starts without the files, because their Secret may come later.
    pub(super) fn load(
        config: &Enrolment,
        is_alone: bool,
        tls: &TlsStore,
    ) -> Result<Self, EnrolmentFileError> {
        let factory = config.factory_ca_file.iter().chain(&config.factory_crl_file);
        let mut files = Self {
            authority: Watched::new([&config.ca_certificate, &config.ca_key], |config, tls, _| {
                load_ca(config, tls)
            }),
            previous: Watched::new(&config.previous_ca_file, |config, tls, in_use| {
                load_anchors(
                    config.previous_ca_file.as_deref(),
                    None,
                    tls,
                    in_use.and_then(Option::as_ref),
                )
            }),
            factory: Watched::new(factory, |config, tls, in_use| {
                let (ca, crl) = (&config.factory_ca_file, &config.factory_crl_file);
                load_anchors(ca.as_deref(), crl.as_deref(), tls, in_use.and_then(Option::as_ref))
            }),
            tokens: Watched::new(&config.token_file, |config, _, _| load_tokens(config)),
        };
        for watched in files.all() {
            match watched.read(config, tls) {
                Ok(()) => {}
                Err(error) if is_alone => return Err(error),
                Err(error) => log_error(&error),
            }
        }
        Ok(files)
    }

    /// Reloads the files that have changed.
    pub(super) fn reload(&mut self, config: &Enrolment, tls: &TlsStore) {
        for watched in self.all() {
            if watched.is_due() {
                match watched.read(config, tls) {
                    Ok(()) => tracing::info!("reloaded the enrolment files"),
                    Err(error) => log_error(&error),
                }
            }
        }
    }

    /// Why the latest files could not be applied.
    pub(super) fn error(&self) -> Option<ReloadError> {
        let anchors = || self.factory.error().or_else(|| self.previous.error());
        self.authority.error().or_else(|| self.tokens.error()).or_else(anchors).cloned()
    }

    fn all(&mut self) -> [&mut dyn Reload; 4] {
        [&mut self.authority, &mut self.previous, &mut self.factory, &mut self.tokens]
    }
}

fn log_error(error: &EnrolmentFileError) {
    let error = ErrorChain(error).to_string();
    tracing::error!(error, "cannot reload an enrolment file; the previous one stays in use");
}

fn load_ca(config: &Enrolment, tls: &TlsStore) -> Result<EnrolmentCa, EnrolmentFileError> {
    let path = &config.ca_certificate;
    EnrolmentCa::new(read_pair(path, &config.ca_key)?, tls.clock().unix())
        .inspect(|authority| track_expiry(tls, path, &authority.chain))
        .map_err(|reason| EnrolmentFileError::Authority { path: path.clone(), reason })
}

fn load_anchors(
    ca: Option<&Path>,
    crl: Option<&Path>,
    tls: &TlsStore,
    in_use: Option<&Anchors>,
) -> Result<Option<Anchors>, EnrolmentFileError> {
    Ok(ca.map(|ca| Anchors::read(ca, crl, tls, in_use)).transpose()?)
}

fn load_tokens(config: &Enrolment) -> Result<Tokens, EnrolmentFileError> {
    let Some(path) = &config.token_file else { return Ok(Tokens::default()) };
    let text = read_text(path).map(Zeroizing::new);
    text.and_then(|text| Tokens::parse(&text).map_err(|error| error.to_string()))
        .map_err(|reason| EnrolmentFileError::Tokens { path: path.clone(), reason })
}
