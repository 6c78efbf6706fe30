//! The CAs of certificate-based identity providers. IO: files only.
//!
//! A handshake trusts them in addition to the listener's CA. The issuer is determined again
//! afterwards, so that an external certificate cannot impersonate a built-in user.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use broker_admin_api::ReloadError;
use broker_certificates::CertificateFields;
use broker_certificates::name::printable_subject;
use broker_config::{Authentication, CertificateSource, Config, ProviderKind};
use broker_policy::Digest;
use rustls::pki_types::CertificateDer;

use super::ca_bundle::CaBundle;
use super::client_auth::ClientTrust;
use super::client_identity::username;
use super::context::TlsContext;
use super::crl;
use super::error::TlsError;
use super::expiry::Expiry;
use super::files::FilesMark;
use super::revocation_checks::RevocationChecker;
use super::store::log_error;
use broker_process::poison_free_lock::lock;

/// One provider's files, and the indices of the listeners that use it.
#[derive(Debug, Clone)]
pub(super) struct ExternalCaFiles {
    name: String,
    provider: CertificateSource,
    listeners: Vec<u8>,
}

impl ExternalCaFiles {
    pub(super) fn of(config: &Config) -> Vec<Self> {
        let sources = config.authentication.iter().filter_map(|source| {
            let ProviderKind::Certificates(files) = &source.kind else { return None };
            let listeners = (0u8..).zip(&config.listeners).filter_map(|(number, listener)| {
                (listener.uses_provider(source) && listener.allows(Authentication::X509))
                    .then_some(number)
            });
            Some(Self {
                name: source.name.clone(),
                provider: files.clone(),
                listeners: listeners.collect(),
            })
        });
        sources.collect()
    }

    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.provider.ca_file).chain(&self.provider.crl_file)
    }

    /// Reads the trusted CAs and their fingerprints.
    fn read(
        &self,
        checker: &Arc<RevocationChecker>,
        expiry: &Expiry,
    ) -> Result<(ClientTrust, Vec<String>), TlsError> {
        let mut authorities = CaBundle::default();
        authorities.add(&self.provider.ca_file)?;
        let mut intake = authorities.defects();
        let lists = crl::read_crl_file(self.provider.crl_file.as_deref(), &mut intake)?;
        let trusted = ClientTrust::of_clients(&authorities.certificates)
            .map_err(|reason| TlsError::Anchor { path: self.provider.ca_file.clone(), reason })?;
        checker.check_and_record_defects(intake)?;
        checker.set_trusted(&authorities.certificates, &lists);
        authorities.track_expiry(expiry);
        let fingerprints = authorities.certificates.iter().map(|ca| Digest::of(ca).to_string());
        Ok((trusted.with_revocation_checker(checker), fingerprints.collect()))
    }
}

/// One provider's active CA.
pub(super) struct ExternalCa {
    files: ExternalCaFiles,
    pub(super) trusted: ArcSwap<ClientTrust>,
    fingerprints: Mutex<Vec<String>>,
    pub(super) checker: Arc<RevocationChecker>,
    tls_context: TlsContext,
    state: Mutex<(FilesMark, Option<ReloadError>)>,
}

impl ExternalCa {
    /// A cluster member can start without the files, because their Secret may be created later.
    pub(super) fn load(
        files: ExternalCaFiles,
        tls_context: &TlsContext,
    ) -> Result<Arc<Self>, TlsError> {
        let mark = FilesMark::of(files.paths());
        let (scope, source) = (format!("source {}", files.name), &files.provider);
        let checker =
            RevocationChecker::new(scope, &source.revocation, source.crl_file.as_deref(), None);
        let ((trusted, fingerprints), error) = match files.read(&checker, &tls_context.expiry) {
            Ok(read) => (read, None),
            Err(error) if tls_context.is_standalone => return Err(error),
            Err(error) => {
                (Default::default(), Some(log_error("source", &error, tls_context.now())))
            }
        };
        Ok(Arc::new(Self {
            files,
            trusted: ArcSwap::from_pointee(trusted),
            fingerprints: Mutex::new(fingerprints),
            checker,
            tls_context: tls_context.clone(),
            state: Mutex::new((mark, error)),
        }))
    }

    /// The fingerprints of the CAs in use, if they come from this file.
    pub(super) fn fingerprints_from(&self, ca_file: &Path) -> Option<Vec<String>> {
        (self.files.provider.ca_file == ca_file).then(|| lock(&self.fingerprints).clone())
    }

    pub(super) fn error(&self) -> Option<ReloadError> {
        lock(&self.state).1.clone()
    }

    /// Returns a snapshot of the files, and whether they changed since the last load.
    pub(super) fn poll_files(&self) -> (FilesMark, bool) {
        let mark = FilesMark::of(self.files.paths());
        let is_new = mark != lock(&self.state).0;
        (mark, is_new)
    }

    /// As [`super::TlsStore::reload`].
    pub(super) fn reload(&self, force: bool) {
        let (mark, is_new) = self.poll_files();
        if force || is_new {
            let read = self.files.read(&self.checker, &self.tls_context.expiry);
            let read = read.map(|(trusted, fingerprints)| {
                self.trusted.store(Arc::new(trusted));
                *lock(&self.fingerprints) = fingerprints;
                tracing::info!(
                    source = self.files.name,
                    "loaded an identity provider's trust anchors"
                );
            });
            let error = read.err().map(|error| log_error("source", &error, self.tls_context.now()));
            *lock(&self.state) = (mark, error);
        }
    }

    /// Why [`Self::authenticate_chain`] rejected a chain; `None` if this CA does not trust it.
    pub(super) fn rejection_reason(
        &self,
        listener: u8,
        chain: &[CertificateDer<'_>],
        now: i64,
    ) -> Option<String> {
        let leaf = chain.first().filter(|_| self.trusted.load().accepts(chain, now))?;
        let (subject, provider) = (printable_subject(leaf), &self.files.name);
        Some(match self.files.listeners.contains(&listener) {
            true => format!(
                "the client certificate \"{subject}\" contains no username for the identity \
                 provider {provider}: compare its names with the provider's identity.field and \
                 identity.pattern"
            ),
            false => format!(
                "the client certificate \"{subject}\" belongs to the identity provider {provider}, \
                 which this listener does not use: allow x509, and check the provider's listeners"
            ),
        })
    }

    /// Returns the certificate's identity, if this CA accepts it on this listener.
    pub(super) fn authenticate_chain(
        self: &Arc<Self>,
        listener: u8,
        chain: &[CertificateDer<'static>],
    ) -> Option<Box<ExternalCertificate>> {
        let (trusted, now) = (self.trusted.load_full(), self.tls_context.now());
        let leaf = chain
            .first()
            .filter(|_| self.files.listeners.contains(&listener) && trusted.accepts(chain, now))?;
        let source = &self.files.provider;
        Some(Box::new(ExternalCertificate {
            name: username(source.username_from, source.identity.as_ref(), leaf)?,
            expires_at: CertificateFields::parse(leaf)
                .and_then(|facts| u64::try_from(facts.not_after + 1).ok()),
            authority: Arc::clone(self),
            verified_by: trusted,
            chain: chain.to_vec(),
        }))
    }
}

/// A client certificate verified by an identity provider's CA.
#[derive(Clone)]
pub struct ExternalCertificate {
    /// The username.
    pub name: Arc<str>,
    /// The first Unix second at which it is no longer valid.
    pub expires_at: Option<u64>,
    authority: Arc<ExternalCa>,
    verified_by: Arc<ClientTrust>,
    chain: Vec<CertificateDer<'static>>,
}

impl ExternalCertificate {
    /// The provider name.
    pub fn provider_name(&self) -> &str {
        &self.authority.files.name
    }

    /// Whether it certifies the key with this digest.
    pub fn has_key(&self, key: &Digest) -> bool {
        let leaf = self.chain.first().and_then(CertificateFields::parse);
        leaf.is_some_and(|facts| Digest::of(&facts.key) == *key)
    }

    /// Whether the provider accepts only built-in users with a pinned key.
    pub fn is_pinned_only(&self) -> bool {
        self.authority.files.provider.pinned_only
    }

    /// Reverifies the certificate if the provider's files have changed.
    pub fn is_still_trusted(&mut self) -> bool {
        let trusted = self.authority.trusted.load_full();
        let now = self.authority.tls_context.now();
        let holds = Arc::ptr_eq(&trusted, &self.verified_by) || trusted.accepts(&self.chain, now);
        if holds {
            self.verified_by = trusted;
        }
        holds
    }
}

/// The CAs that accept a client certificate. A listener and a provider may share a CA.
pub struct Issuers {
    /// Whether the listener's CA accepts it.
    pub is_listener_ca: bool,
    /// The first provider that accepts it.
    pub external: Option<Box<ExternalCertificate>>,
}
