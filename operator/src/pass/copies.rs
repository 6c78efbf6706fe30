//! Copies the entries that brokers read from users' Secrets into Secrets of the cluster.

use operator_core::cluster::{Problem, SecretFiles};
use operator_core::kinds::Copies;
use operator_pki::{EnrolmentCa, SecretData};

use super::given_certificates::GivenCertificates;
use super::{Age, Backend, Content, Pass};

impl<B: Backend> Pass<'_, B> {
    /// Checks that brokers would have every file that the spec names. Otherwise it must wait.
    pub(crate) fn check_secrets(&self) -> Result<(), Vec<Problem>> {
        SecretFiles::of(self.cluster).check(|name| self.backend.given(name))?;
        self.given_certificates(self.seen_copies()).check()
    }

    /// Why the copies of certificates, keys or revocation lists are not brought up to date.
    pub(crate) fn refused_copies(&self) -> Vec<String> {
        self.given_certificates(self.seen_copies()).problems()
    }

    /// Brings the copies up to date. They come before a configuration that names them. Without the
    /// `enrolment` CA its last copy stays.
    pub(crate) async fn copy(&self, enrolment: Option<&EnrolmentCa>) -> Result<(), B::Error> {
        let (files, own) = (SecretFiles::of(self.cluster), self.cluster.own_enrolment_ca());
        let copy = |before: SecretData| {
            let given = self.given_certificates(before.clone());
            files.copy(&self.object, before, |name| match own.as_deref() == Some(name) {
                true => enrolment.map(EnrolmentCa::for_brokers),
                false => given.usable(name),
            })
        };
        self.update(&self.cluster.names.copies_secret(), files.is_empty(), copy).await
    }

    /// Brings the copies for sinks and bridges up to date.
    pub(crate) async fn copy_for_integrations(&self, copies: &Copies) -> Result<(), B::Error> {
        let name = self.cluster.names.integration_secret();
        self.update(&name, copies.is_empty(), |before| copies.update(before)).await
    }

    /// Replaces the entries of a Secret. A cluster that needs none has no such Secret.
    async fn update(
        &self,
        name: &str,
        needs_none: bool,
        copy: impl FnOnce(SecretData) -> SecretData,
    ) -> Result<(), B::Error> {
        if needs_none && self.backend.seen(name).is_none() {
            return Ok(());
        }
        let before = self.backend.read(name, Age::Cached).await?;
        let copies = copy(before.unwrap_or_default());
        match copies.is_empty() {
            true => self.backend.remove(name).await,
            false => self.backend.write(name, Content::Copies(&copies)).await,
        }
    }

    pub(super) fn seen_copies(&self) -> SecretData {
        self.backend.seen(&self.cluster.names.copies_secret()).unwrap_or_default()
    }

    fn given_certificates(
        &self,
        copies: SecretData,
    ) -> GivenCertificates<'_, impl Fn(&str) -> Option<SecretData>> {
        let secret = move |name: &str| self.backend.given(name);
        GivenCertificates::new(self.cluster, secret, copies, self.now)
    }
}
