//! TLS support for enrolment: endpoint configuration and file loading. IO: files only.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_certificates::pem::{certificates, private_key};
use broker_certificates::{CertificateFields, ChainError, certified_key, format_date, provider};
use broker_config::ClientCertificates;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::CertifiedKey;

use super::ca_bundle::CaBundle;
use super::ca_reload::TrustDefects;
use super::client_auth::{ClientTrust, key_verifier};
use super::crl::read_crl_file;
use super::error::TlsError;
use super::files::{FilesMark, read};
use super::revocation_checks::RevocationChecker;
use super::store::TlsStore;

/// Builds the endpoint's configuration with the listeners' current certificate.
pub fn server_config(store: &TlsStore, is_tls13_only: bool) -> Option<Arc<ServerConfig>> {
    let listeners = store.listeners();
    let resolver = Arc::clone(&listeners.for_listener(ClientCertificates::None)?.cert_resolver);
    let versions = match is_tls13_only {
        true => &[&rustls::version::TLS13][..],
        false => rustls::DEFAULT_VERSIONS,
    };
    let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(versions);
    let builder = builder.ok()?.with_client_cert_verifier(key_verifier());
    let mut config = builder.with_cert_resolver(resolver);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Some(Arc::new(config))
}

/// CAs whose client certificates are trusted.
pub struct Anchors(ClientTrust, TrustDefects);

impl Anchors {
    /// Reads a CA file and its CRLs. A CRL with a bad signature is an error, because it would lock
    /// out all devices of its CA.
    pub fn read(
        ca_file: &Path,
        crl_file: Option<&Path>,
        store: &TlsStore,
        in_use: Option<&Self>,
    ) -> Result<Self, TlsError> {
        let mut authorities = CaBundle::default();
        authorities.add(ca_file)?;
        let trusted = ClientTrust::of_clients(&authorities.certificates)
            .map_err(|reason| TlsError::Anchor { path: ca_file.to_owned(), reason })?;
        let mut intake = authorities.defects();
        let lists = read_crl_file(crl_file, &mut intake)?;
        intake.reject_new_defects(in_use.map(|in_use| &in_use.1))?;
        let Some(path) = crl_file else {
            authorities.track_expiry(&store.tls_context.expiry);
            return Ok(Self(trusted, intake));
        };
        let trial = RevocationChecker::of_factory(crl_file);
        trial.set_trusted(&authorities.certificates, &lists);
        let mut checks = trial.report(store.clock().unix()).into_iter();
        if let Some(reason) = checks.find_map(|check| check.failure) {
            return Err(TlsError::Pem { path: path.to_owned(), what: "revocation list", reason });
        }
        // The store alerts when a CRL expires or disappears from the file.
        store.factory.set_trusted(&authorities.certificates, &lists);
        authorities.track_expiry(&store.tls_context.expiry);
        Ok(Self(trusted.with_revocation_checker(&store.factory), intake))
    }

    /// Trusts a single CA.
    pub fn of(certificate: &CertificateDer<'static>) -> Result<Self, ChainError> {
        ClientTrust::strict(std::slice::from_ref(certificate))
            .map(|trusted| Self(trusted, TrustDefects::default()))
    }

    /// Whether a client's certificate, followed by its intermediates, is trusted at this Unix second.
    pub fn trusts_chain(&self, chain: &[CertificateDer<'_>], now: i64) -> bool {
        self.0.accepts(chain, now)
    }
}

/// Reads a certificate chain and its private key.
pub fn read_pair(certificate: &Path, key: &Path) -> Result<CertifiedKey, TlsError> {
    let chain = certificates(certificate, &read(certificate)?)?;
    certified_key(chain, private_key(key, &read(key)?)?).map_err(|fault| TlsError::Pair {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        reason: fault.to_string(),
    })
}

/// Registers a file's certificates for expiry monitoring.
pub fn track_expiry(store: &TlsStore, path: &Path, certificates: &[CertificateDer<'_>]) {
    store.tls_context.expiry.track(path, certificates);
}

/// Why a certificate is invalid at this Unix second, as a phrase to append to its name.
pub fn validity_error(certificate: &CertificateDer<'_>, now: i64) -> Option<String> {
    let facts = CertificateFields::parse(certificate)?;
    if facts.not_after < now {
        return Some(format!("expired at {}", format_date(facts.not_after)));
    }
    (facts.not_before > now)
        .then(|| format!("is not valid until {}", format_date(facts.not_before)))
}

/// Whether a certificate may sign others.
pub fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    CertificateFields::parse(certificate).is_some_and(|facts| facts.is_ca())
}

/// A file metadata snapshot, for change detection.
#[derive(Clone, PartialEq, Eq)]
pub struct Mark(FilesMark);

impl Mark {
    /// Takes a snapshot of the files.
    pub fn of(paths: &[PathBuf]) -> Self {
        Self(FilesMark::of(paths))
    }
}
