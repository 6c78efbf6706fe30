//! Copies the entries that brokers read from users' Secrets into Secrets of the cluster.

use operator_core::cluster::{Problem, SecretFiles};
use operator_core::kinds::Copies;
use operator_pki::{SecretData, ensure_enrolment_ca};

use super::given_certificates::GivenCertificates;
use super::{Age, Backend, Content, Event, Pass};

/// What came of [`Pass::copy`].
pub(crate) struct Copied<E> {
    /// Of the enrolment CA. After a failure its last copy stays.
    pub(crate) enrolment_ca: Result<(), E>,
    /// Of the Secret with the copies.
    pub(crate) secret: Result<(), E>,
}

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

    /// Brings the copies up to date. They come before a configuration that names them.
    pub(crate) async fn copy(&self) -> Copied<B::Error> {
        let made = self.keep_enrolment_ca().await;
        let (files, own) = (SecretFiles::of(self.cluster), self.cluster.own_enrolment_ca());
        let copy = |before: SecretData| {
            let given = self.given_certificates(before.clone());
            files.copy(&self.object, before, |name| match own.as_deref() == Some(name) {
                true => made.as_ref().ok().cloned().flatten(),
                false => given.usable(name),
            })
        };
        let secret = self.update(&self.cluster.names.copies_secret(), files.is_empty(), copy).await;
        Copied { enrolment_ca: made.map(drop), secret }
    }

    /// Brings the copies for sinks and bridges up to date.
    pub(crate) async fn copy_for_integrations(&self, copies: &Copies) -> Result<(), B::Error> {
        let name = self.cluster.names.integration_secret();
        self.update(&name, copies.is_empty(), |before| copies.update(before)).await
    }

    /// Makes, restores or renews the enrolment CA; `None` if the cluster needs none from the operator.
    /// That of an archive is kept in any case: devices still hold its certificates.
    async fn keep_enrolment_ca(&self) -> Result<Option<SecretData>, B::Error> {
        let archived = self.archive().map(|archive| &archive.identities);
        let is_archived = archived.is_some_and(|archived| archived.enrolment_ca(None).is_some());
        if self.cluster.own_enrolment_ca().is_none() && !is_archived {
            return Ok(None);
        }
        let name = self.cluster.names.enrolment_ca_secret();
        let mut existing = self.backend.read(&name, Age::Cached).await?;
        if let Some(archived) = archived {
            existing = archived.enrolment_ca(existing);
        }
        let ensured = ensure_enrolment_ca(existing.as_ref(), &self.cluster.name, self.now)
            .map_err(|source| self.backend.unusable(&name, source))?;
        self.backend.write(&name, Content::EnrolmentCa(ensured.value())).await?;
        if let Some(reason) = ensured.reason() {
            self.backend.tell(Event::Issued(&name, reason)).await;
        }
        Ok(Some(ensured.into_value()))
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

    fn seen_copies(&self) -> SecretData {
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
