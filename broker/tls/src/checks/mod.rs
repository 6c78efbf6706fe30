//! Whether other CAs have revoked a certificate: their lists, their OCSP responders, and staples.
//!
//! A handshake reads only what is in memory. Background tasks fetch, and pass what is revoked to the
//! registry that closes live connections.

mod run;
mod schedule;
mod web;

#[cfg(test)]
mod checks_test;

use std::path::Path;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use broker_admin_api::RevocationCheck;
use broker_certificates::{Facts, is_signed_by};
use broker_config::{OcspStapling, RevocationChecks, TlsPaths};
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

pub use self::run::start;
pub(super) use self::schedule::{after_failure, after_success};
pub(super) use self::web::{fetch, shown};
use super::crl::{Held, List};
use super::error::TlsError;
use super::intake::Intake;
use super::ocsp::{Asker, OcspCounts, Stapler};
use broker_process::sync::lock;

/// Most certificates that a client may send with its issuer's name.
const NAMESAKES_MAX: usize = 8;

/// The checks of one set of TLS files, or of one source of identity. It outlives their reloads.
pub(super) struct Checker {
    /// `tls`, `listener NAME`, `source NAME` or `enrolment`.
    pub(super) scope: String,
    pub(super) settings: RevocationChecks,
    authorities: ArcSwap<Vec<Facts>>,
    /// Of the files in use. `None`: they were never usable.
    intake: Mutex<Option<Intake>>,
    lists: Option<ArcSwap<Held>>,
    asker: Option<Arc<Asker>>,
    pub(super) stapler: Option<Arc<Stapler>>,
}

impl Checker {
    /// `file`: the file of lists, whose content comes by [`Self::trust`].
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
            intake: Mutex::default(),
            lists: Held::new(settings, file).map(ArcSwap::from_pointee),
            asker: settings.ocsp.as_ref().map(|ocsp| Arc::new(Asker::new(ocsp))),
            stapler: stapling.map(|stapling| Arc::new(Stapler::new(stapling))),
        })
    }

    /// The checks of the files of listeners.
    pub(super) fn of_files(scope: String, files: &TlsPaths) -> Arc<Self> {
        let (file, stapling) = (files.client_crl.as_deref(), files.ocsp_stapling.as_ref());
        Self::new(scope, &files.client_revocation, file, stapling)
    }

    /// The checks of the factory certificates that enrolment takes.
    pub(super) fn of_factory(file: Option<&Path>) -> Arc<Self> {
        Self::new("enrolment".to_owned(), &RevocationChecks::default(), file, None)
    }

    /// Whether it has anything to say of clients' certificates.
    pub(super) const fn checks_clients(&self) -> bool {
        self.lists.is_some() || self.asker.is_some()
    }

    /// Notes the faults of the files that are in use from now on.
    ///
    /// # Errors
    /// They are worse than those in use, which stay.
    pub(super) fn admit(&self, intake: Intake) -> Result<(), TlsError> {
        let mut in_use = lock(&self.intake);
        intake.check(in_use.as_ref())?;
        *in_use = Some(intake);
        Ok(())
    }

    /// Takes the certificates that are trusted from now on, and the lists of the file.
    pub(super) fn trust(&self, certificates: &[CertificateDer<'static>], lists: &[Arc<List>]) {
        if self.checks_clients() {
            let authorities: Vec<Facts> = certificates.iter().filter_map(Facts::of).collect();
            self.change_lists(|held| held.set_file(lists.to_vec(), &authorities));
            self.authorities.store(Arc::new(authorities));
        }
    }

    pub(super) fn authorities(&self) -> Arc<Vec<Facts>> {
        self.authorities.load_full()
    }

    pub(super) fn lists(&self) -> Option<Arc<Held>> {
        self.lists.as_ref().map(ArcSwap::load_full)
    }

    /// `change` may be called more than once.
    pub(super) fn change_lists(&self, change: impl Fn(&mut Held)) {
        let Some(lists) = &self.lists else { return };
        lists.rcu(|before| {
            let mut held = Held::clone(before);
            change(&mut held);
            held
        });
    }

    /// Looks up a certificate whose chain is verified, and notes it for the responder.
    ///
    /// # Errors
    /// It is revoked, or a list that it needs is missing or stale.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: i64,
    ) -> Result<(), CertificateError> {
        let facts = Facts::of(certificate).ok_or(CertificateError::BadEncoding)?;
        let issuer = issuer_of(certificate, &facts, &self.authorities.load(), sent);
        let issuer = issuer.ok_or(CertificateError::UnknownRevocationStatus)?;
        if let Some(lists) = &self.lists {
            lists.load().check(certificate, &facts.serial, &issuer, now)?;
        }
        match self.asker.as_ref().is_some_and(|asker| asker.note(certificate, &facts, &issuer)) {
            true => Err(CertificateError::Revoked),
            false => Ok(()),
        }
    }

    /// The state of each file, URL, responder and staple.
    pub(super) fn report(&self, now: i64) -> Vec<RevocationCheck> {
        let lists = self.lists().map(|held| held.report(&self.authorities.load(), now));
        let asked = self.asker.as_deref().map(Asker::report);
        let stapled = self.stapler.as_ref().map(|stapler| stapler.report(now));
        let all = lists.into_iter().flatten().chain(asked).chain(stapled.into_iter().flatten());
        all.map(|check| RevocationCheck { scope: self.scope.clone(), ..check }).collect()
    }

    /// The numbers of its questions about clients.
    pub(super) fn ocsp_counts(&self, now: i64) -> Option<(String, OcspCounts)> {
        Some((self.scope.clone(), self.asker.as_ref()?.cache().counts(now)))
    }
}

/// The issuer of a certificate whose chain is verified. It is among the trusted and the sent ones, so
/// signatures are needed only where several have its name.
fn issuer_of(
    certificate: &[u8],
    facts: &Facts,
    trusted: &[Facts],
    sent: &[CertificateDer<'_>],
) -> Option<Facts> {
    let trusted: Vec<&Facts> = trusted.iter().filter(|one| one.subject == facts.issuer).collect();
    let sent = sent.iter().filter_map(Facts::of).filter(|one| one.subject == facts.issuer);
    let sent: Vec<Facts> = sent.collect();
    let first = trusted.first().copied().or(sent.first())?;
    if trusted.iter().copied().chain(&sent).all(|one| one.key == first.key) {
        return Some(first.clone());
    }
    let has_signed = |one: &&Facts| is_signed_by(certificate, &one.key);
    if let Some(issuer) = trusted.iter().copied().find(has_signed) {
        return Some(issuer.clone());
    }
    // An ECDSA signature fits two keys. A client must not choose which issuer is asked about it.
    let signers: Vec<&Facts> = sent.iter().take(NAMESAKES_MAX).filter(has_signed).collect();
    let issuer = *signers.first()?;
    let is_certain = sent.len() <= NAMESAKES_MAX && signers.iter().all(|one| one.key == issuer.key);
    is_certain.then(|| issuer.clone())
}
