//! Revocation checks for external CAs: CRLs, OCSP and OCSP stapling.
//!
//! Handshakes read only in-memory state. Background tasks fetch updates and pass revocations to the
//! registry that closes live connections.

mod download;
mod run;
mod schedule;

#[cfg(test)]
mod checks_test;

use std::path::Path;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use broker_admin_api::RevocationCheck;
use broker_certificates::{CertificateFields, is_signed_by};
use broker_config::{OcspStapling, RevocationChecks, TlsPaths};
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

pub(super) use self::download::{fetch, redact_url};
pub use self::run::start;
pub(super) use self::schedule::{delay_after_failure, delay_after_success};
use super::ca_reload::TrustDefects;
use super::crl::{Crl, CrlStore};
use super::error::TlsError;
use super::ocsp::{OcspClient, OcspCounts, Stapler};
use broker_process::poison_free_lock::lock;

/// Maximum client-sent certificates that share the issuer's name.
const NAMESAKES_MAX: usize = 8;

/// Revocation state for one set of TLS files or one identity provider. It survives reloads.
pub(super) struct RevocationChecker {
    /// `tls`, `listener NAME`, `source NAME` or `enrolment`.
    pub(super) scope: String,
    pub(super) settings: RevocationChecks,
    authorities: ArcSwap<Vec<CertificateFields>>,
    /// Defects of the active files; `None` if they never loaded.
    defects: Mutex<Option<TrustDefects>>,
    crls: Option<ArcSwap<CrlStore>>,
    ocsp_client: Option<Arc<OcspClient>>,
    pub(super) stapler: Option<Arc<Stapler>>,
}

impl RevocationChecker {
    /// `file` is the CRL file, whose content is supplied through [`Self::set_trusted`].
    pub(super) fn new(
        scope: String,
        settings: &RevocationChecks,
        file: Option<&Path>,
        stapling: Option<&OcspStapling>,
    ) -> Arc<Self> {
        Arc::new(Self {
            scope,
            settings: settings.clone(),
            authorities: ArcSwap::default(),
            defects: Mutex::default(),
            crls: CrlStore::new(settings, file).map(ArcSwap::from_pointee),
            ocsp_client: settings.ocsp.as_ref().map(|ocsp| Arc::new(OcspClient::new(ocsp))),
            stapler: stapling.map(|stapling| Arc::new(Stapler::new(stapling))),
        })
    }

    /// Creates the checker for listener TLS files.
    pub(super) fn of_files(scope: String, files: &TlsPaths) -> Arc<Self> {
        let (file, stapling) = (files.client_crl.as_deref(), files.ocsp_stapling.as_ref());
        Self::new(scope, &files.client_revocation, file, stapling)
    }

    /// Creates the checker for the factory certificates that enrolment accepts.
    pub(super) fn of_factory(file: Option<&Path>) -> Arc<Self> {
        Self::new("enrolment".to_owned(), &RevocationChecks::default(), file, None)
    }

    /// Whether client certificates are checked for revocation.
    pub(super) const fn checks_clients(&self) -> bool {
        self.crls.is_some() || self.ocsp_client.is_some()
    }

    /// Records the defects of newly loaded files.
    ///
    /// # Errors
    /// They have a defect that the active files lack. The active files are kept.
    pub(super) fn check_and_record_defects(&self, intake: TrustDefects) -> Result<(), TlsError> {
        let mut in_use = lock(&self.defects);
        intake.reject_new_defects(in_use.as_ref())?;
        *in_use = Some(intake);
        Ok(())
    }

    /// Sets the trusted certificates and the file's CRLs.
    pub(super) fn set_trusted(&self, certificates: &[CertificateDer<'static>], lists: &[Arc<Crl>]) {
        if self.checks_clients() {
            let authorities: Vec<CertificateFields> =
                certificates.iter().filter_map(CertificateFields::parse).collect();
            self.update_crls(|held| held.set_file_crls(lists.to_vec(), &authorities));
            self.authorities.store(Arc::new(authorities));
        }
    }

    pub(super) fn authorities(&self) -> Arc<Vec<CertificateFields>> {
        self.authorities.load_full()
    }

    pub(super) fn crls(&self) -> Option<Arc<CrlStore>> {
        self.crls.as_ref().map(ArcSwap::load_full)
    }

    /// `change` may be called more than once.
    pub(super) fn update_crls(&self, change: impl Fn(&mut CrlStore)) {
        let Some(lists) = &self.crls else { return };
        lists.rcu(|before| {
            let mut held = CrlStore::clone(before);
            change(&mut held);
            held
        });
    }

    /// Checks a certificate with a verified chain, and registers it for OCSP.
    ///
    /// # Errors
    /// It is revoked, or a required CRL is missing or stale.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: i64,
    ) -> Result<(), CertificateError> {
        let facts = CertificateFields::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let issuer = issuer_of(certificate, &facts, &self.authorities.load(), sent);
        let issuer = issuer.ok_or(CertificateError::UnknownRevocationStatus)?;
        if let Some(lists) = &self.crls {
            lists.load().check(certificate, &facts.serial, &issuer, now)?;
        }
        match self
            .ocsp_client
            .as_ref()
            .is_some_and(|requester| requester.track(certificate, &facts, &issuer))
        {
            true => Err(CertificateError::Revoked),
            false => Ok(()),
        }
    }

    /// The state of each file, URL, responder and staple.
    pub(super) fn report(&self, now: i64) -> Vec<RevocationCheck> {
        let lists = self.crls().map(|held| held.report(&self.authorities.load(), now));
        let asked = self.ocsp_client.as_deref().map(OcspClient::report);
        let stapled = self.stapler.as_ref().map(|stapler| stapler.report(now));
        let all = lists.into_iter().flatten().chain(asked).chain(stapled.into_iter().flatten());
        all.map(|check| RevocationCheck { scope: self.scope.clone(), ..check }).collect()
    }

    /// Returns OCSP statistics for client certificates.
    pub(super) fn ocsp_counts(&self, now: i64) -> Option<(String, OcspCounts)> {
        Some((self.scope.clone(), self.ocsp_client.as_ref()?.cache().counts(now)))
    }
}

/// Finds a verified certificate's issuer among the trusted and client-sent certificates. Signatures
/// are checked only if several have the issuer's name.
fn issuer_of(
    certificate: &[u8],
    facts: &CertificateFields,
    trusted: &[CertificateFields],
    sent: &[CertificateDer<'_>],
) -> Option<CertificateFields> {
    let trusted: Vec<&CertificateFields> =
        trusted.iter().filter(|one| one.subject == facts.issuer).collect();
    let sent =
        sent.iter().filter_map(CertificateFields::parse).filter(|one| one.subject == facts.issuer);
    let sent: Vec<CertificateFields> = sent.collect();
    let first = trusted.first().copied().or(sent.first())?;
    if trusted.iter().copied().chain(&sent).all(|one| one.key == first.key) {
        return Some(first.clone());
    }
    let has_signed = |one: &&CertificateFields| is_signed_by(certificate, &one.key);
    if let Some(issuer) = trusted.iter().copied().find(has_signed) {
        return Some(issuer.clone());
    }
    // An ECDSA signature matches two keys. A client must not choose which issuer is checked.
    let signers: Vec<&CertificateFields> =
        sent.iter().take(NAMESAKES_MAX).filter(has_signed).collect();
    let issuer = *signers.first()?;
    let is_certain = sent.len() <= NAMESAKES_MAX && signers.iter().all(|one| one.key == issuer.key);
    is_certain.then(|| issuer.clone())
}
