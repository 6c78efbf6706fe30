//! Copies the entries that brokers read from users' Secrets into Secrets of the cluster.

use operator_core::cluster::{Problem, SecretFiles};
use operator_core::kinds::Copies;
use operator_pki::{EnrolmentCa, SecretData};

use super::external_certificates::ExternalCertificates;
use super::{Backend, Content, Freshness, Reconcile};

impl<B: Backend> Reconcile<'_, B> {
    /// Checks that every file that the spec references is available. Otherwise the spec must wait.
    pub(crate) fn check_secrets(&self) -> Result<(), Vec<Problem>> {
        SecretFiles::of(self.cluster).check(|name| self.backend.given(name))?;
        self.external_certificates(self.current_copies()).check()
    }

    /// Why copies of certificates, keys or CRLs are not being updated.
    pub(crate) fn copy_problems(&self) -> Vec<String> {
        self.external_certificates(self.current_copies()).problems()
    }

    /// Updates the copies, before any configuration references them. If `enrolment` is `None`, its
    /// last copy is kept.
    pub(crate) async fn copy(&self, enrolment: Option<&EnrolmentCa>) -> Result<(), B::Error> {
        let (files, own) = (SecretFiles::of(self.cluster), self.cluster.managed_enrolment_ca());
        let copy = |before: SecretData| {
            let given = self.external_certificates(before.clone());
            files.copy(&self.object, before, |name| match own.as_deref() == Some(name) {
                true => enrolment.map(EnrolmentCa::broker_files),
                false => given.usable_secret(name),
            })
        };
        self.update_secret(&self.cluster.names.copies_secret(), files.is_empty(), copy).await
    }

    /// Brings the copies for sinks and bridges up to date.
    pub(crate) async fn copy_for_integrations(&self, copies: &Copies) -> Result<(), B::Error> {
        let name = self.cluster.names.integration_secret();
        self.update_secret(&name, copies.is_empty(), |before| copies.update(before)).await
    }

    /// Replaces the entries of a Secret. A cluster that needs none has no such Secret.
    async fn update_secret(
        &self,
        name: &str,
        needs_none: bool,
        copy: impl FnOnce(SecretData) -> SecretData,
    ) -> Result<(), B::Error> {
        if needs_none && self.backend.seen(name).is_none() {
            return Ok(());
        }
        let before = self.backend.read(name, Freshness::Cached).await?;
        let copies = copy(before.unwrap_or_default());
        match copies.is_empty() {
            true => self.backend.remove(name).await,
            false => self.backend.write(name, Content::Copies(&copies)).await,
        }
    }

    pub(super) fn current_copies(&self) -> SecretData {
        self.backend.seen(&self.cluster.names.copies_secret()).unwrap_or_default()
    }

    fn external_certificates(
        &self,
        copies: SecretData,
    ) -> ExternalCertificates<'_, impl Fn(&str) -> Option<SecretData>> {
        let secret = move |name: &str| self.backend.given(name);
        ExternalCertificates::new(self.cluster, secret, copies, self.now)
    }
}
