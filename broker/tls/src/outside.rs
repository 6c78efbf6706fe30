//! The certificate authorities of sources of identity. IO: files only.
//!
//! A handshake accepts their certificates beside those of the listener's own authority. Afterwards the
//! issuer is found again, so that an outside certificate never names one of the broker's own users.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use broker_admin_api::ReloadError;
use broker_certificates::Facts;
use broker_certificates::name::name_of;
use broker_config::{Authentication, CertificateSource, Config, SourceKind};
use broker_policy::Digest;
use rustls::pki_types::CertificateDer;

use super::authorities::Authorities;
use super::checks::Checker;
use super::clients::Trusted;
use super::crl;
use super::error::TlsError;
use super::expiry::Expiry;
use super::files::FilesMark;
use super::holder::username;
use super::store::report;
use super::surroundings::Surroundings;
use broker_process::sync::lock;

/// The files of one source, and the numbers of the listeners that ask it.
#[derive(Debug, Clone)]
pub(super) struct OutsideFiles {
    name: String,
    source: CertificateSource,
    listeners: Vec<u8>,
}

impl OutsideFiles {
    pub(super) fn of(config: &Config) -> Vec<Self> {
        let sources = config.authentication.iter().filter_map(|source| {
            let SourceKind::Certificates(files) = &source.kind else { return None };
            let listeners = (0u8..).zip(&config.listeners).filter_map(|(number, listener)| {
                (listener.asks(source) && listener.allows(Authentication::X509)).then_some(number)
            });
            Some(Self {
                name: source.name.clone(),
                source: files.clone(),
                listeners: listeners.collect(),
            })
        });
        sources.collect()
    }

    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.source.ca_file).chain(&self.source.crl_file)
    }

    /// Whom the files trust, and the fingerprints of those CAs.
    fn read(
        &self,
        checker: &Arc<Checker>,
        expiry: &Expiry,
    ) -> Result<(Trusted, Vec<String>), TlsError> {
        let mut authorities = Authorities::default();
        authorities.add(&self.source.ca_file)?;
        let mut intake = authorities.intake();
        let lists = crl::read_lists(self.source.crl_file.as_deref(), &mut intake)?;
        let trusted = Trusted::listed(&authorities.certificates)
            .map_err(|reason| TlsError::Anchor { path: self.source.ca_file.clone(), reason })?;
        checker.admit(intake)?;
        checker.trust(&authorities.certificates, &lists);
        authorities.note_in(expiry);
        let fingerprints = authorities.certificates.iter().map(|ca| Digest::of(ca).to_string());
        Ok((trusted.checked_by(checker), fingerprints.collect()))
    }
}

/// The authority of one source, as it is in use.
pub(super) struct OutsideCa {
    files: OutsideFiles,
    pub(super) trusted: ArcSwap<Trusted>,
    fingerprints: Mutex<Vec<String>>,
    pub(super) checker: Arc<Checker>,
    surroundings: Surroundings,
    state: Mutex<(FilesMark, Option<ReloadError>)>,
}

impl OutsideCa {
    /// A member of a cluster starts without the files, because their Secret may come later.
    pub(super) fn load(
        files: OutsideFiles,
        surroundings: &Surroundings,
    ) -> Result<Arc<Self>, TlsError> {
        let mark = FilesMark::of(files.paths());
        let (scope, source) = (format!("source {}", files.name), &files.source);
        let checker = Checker::new(scope, &source.revocation, source.crl_file.as_deref(), None);
        let ((trusted, fingerprints), error) = match files.read(&checker, &surroundings.expiry) {
            Ok(read) => (read, None),
            Err(error) if surroundings.is_alone => return Err(error),
            Err(error) => (Default::default(), Some(report("source", &error, surroundings.now()))),
        };
        Ok(Arc::new(Self {
            files,
            trusted: ArcSwap::from_pointee(trusted),
            fingerprints: Mutex::new(fingerprints),
            checker,
            surroundings: surroundings.clone(),
            state: Mutex::new((mark, error)),
        }))
    }

    /// The fingerprints of the CAs in use, if they come from this file.
    pub(super) fn loaded_from(&self, ca_file: &Path) -> Option<Vec<String>> {
        (self.files.source.ca_file == ca_file).then(|| lock(&self.fingerprints).clone())
    }

    pub(super) fn error(&self) -> Option<ReloadError> {
        lock(&self.state).1.clone()
    }

    /// The state of the files, and whether it differs from the last reading.
    pub(super) fn look(&self) -> (FilesMark, bool) {
        let mark = FilesMark::of(self.files.paths());
        let is_new = mark != lock(&self.state).0;
        (mark, is_new)
    }

    /// As [`super::TlsStore::reload`].
    pub(super) fn reload(&self, force: bool) {
        let (mark, is_new) = self.look();
        if force || is_new {
            let read = self.files.read(&self.checker, &self.surroundings.expiry);
            let read = read.map(|(trusted, fingerprints)| {
                self.trusted.store(Arc::new(trusted));
                *lock(&self.fingerprints) = fingerprints;
                tracing::info!(source = self.files.name, "a source's trust anchors are in use");
            });
            let error = read.err().map(|error| report("source", &error, self.surroundings.now()));
            *lock(&self.state) = (mark, error);
        }
    }

    /// Why [`Self::certify`] has refused a chain; `None` if this CA doesn't vouch for it.
    pub(super) fn refusal(
        &self,
        listener: u8,
        chain: &[CertificateDer<'_>],
        now: i64,
    ) -> Option<String> {
        let leaf = chain.first().filter(|_| self.trusted.load().accepts(chain, now))?;
        let (subject, provider) = (name_of(leaf), &self.files.name);
        Some(match self.files.listeners.contains(&listener) {
            true => format!(
                "the client certificate \"{subject}\" holds no user name for the identity provider \
                 {provider}: compare its names with the provider's identity.field and identity.pattern"
            ),
            false => format!(
                "the client certificate \"{subject}\" belongs to the identity provider {provider}, which \
                 this listener does not ask: allow x509, and check the provider's listeners"
            ),
        })
    }

    /// The certificate as a login, if this authority vouches for it on this listener.
    pub(super) fn certify(
        self: &Arc<Self>,
        listener: u8,
        chain: &[CertificateDer<'static>],
    ) -> Option<Box<OutsideCertificate>> {
        let (trusted, now) = (self.trusted.load_full(), self.surroundings.now());
        let leaf = chain
            .first()
            .filter(|_| self.files.listeners.contains(&listener) && trusted.accepts(chain, now))?;
        let source = &self.files.source;
        Some(Box::new(OutsideCertificate {
            name: username(source.username_from, source.identity.as_ref(), leaf)?,
            expires_at: Facts::of(leaf).and_then(|facts| u64::try_from(facts.not_after + 1).ok()),
            authority: Arc::clone(self),
            verified_by: trusted,
            chain: chain.to_vec(),
        }))
    }
}

/// A verified client certificate of a source of identity.
#[derive(Clone)]
pub struct OutsideCertificate {
    /// The user name.
    pub name: Arc<str>,
    /// The first Unix second at which it is no longer valid.
    pub expires_at: Option<u64>,
    authority: Arc<OutsideCa>,
    verified_by: Arc<Trusted>,
    chain: Vec<CertificateDer<'static>>,
}

impl OutsideCertificate {
    /// The source's name.
    pub fn source(&self) -> &str {
        &self.authority.files.name
    }

    /// Whether it certifies the key with this digest.
    pub fn has_key(&self, key: &Digest) -> bool {
        let leaf = self.chain.first().and_then(Facts::of);
        leaf.is_some_and(|facts| Digest::of(&facts.key) == *key)
    }

    /// Whether its source admits only own users with a pinned key.
    pub fn is_pinned_only(&self) -> bool {
        self.authority.files.source.pinned_only
    }

    /// Verifies the certificate again if the source's files have changed.
    pub fn is_still_trusted(&mut self) -> bool {
        let trusted = self.authority.trusted.load_full();
        let now = self.authority.surroundings.now();
        let holds = Arc::ptr_eq(&trusted, &self.verified_by) || trusted.accepts(&self.chain, now);
        if holds {
            self.verified_by = trusted;
        }
        holds
    }
}

/// Who vouches for a client's certificate. One authority may be both the listener's and a source's.
pub struct Issuers {
    /// Whether the listener's own authority does.
    pub is_own: bool,
    /// The first source that does.
    pub outside: Option<Box<OutsideCertificate>>,
}
