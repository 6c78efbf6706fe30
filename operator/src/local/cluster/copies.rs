//! Copies the entries that brokers read from the manifests' Secrets into the state folder. IO.

use jiff::Timestamp;
use operator_api::MqttCluster;
use operator_core::cluster::{Problem, SecretFiles, ValidatedCluster};
use operator_core::user::SecretData;
use operator_pki::ensure_enrolment_ca;

use super::super::state::StateError;
use super::ClusterTask;
use crate::error_chain::chain;
use crate::pass::given_certificates::GivenCertificates;

impl ClusterTask {
    /// The entries of a Secret among the manifests.
    pub(super) fn given_secret(&self, name: &str) -> Option<SecretData> {
        self.desired.secrets.get(name).map(|secret| secret.1.clone())
    }

    /// Brings the copies up to date. A cluster that needs none has no such Secret.
    pub(super) fn copy_secrets(&self, cluster: &ValidatedCluster) {
        let mut object = MqttCluster::clone(&self.desired.cluster);
        object.status.clone_from(&self.statuses.cluster);
        let own = cluster.own_enrolment_ca();
        let made = own.as_ref().and_then(|name| {
            let made = self.ensure_enrolment_ca(cluster);
            made.inspect_err(|problem| self.say(&format!("{name}: {problem}"))).ok()
        });
        let given = self.given_certificates(cluster);
        let secret = |name: &str| match own.as_deref() == Some(name) {
            true => made.clone(),
            false => given.usable(name),
        };
        self.update_copies(&cluster.names.copies_secret(), |before| {
            SecretFiles::of(cluster).copy(&object, before, secret)
        });
    }

    /// Makes or renews the enrolment CA.
    fn ensure_enrolment_ca(&self, cluster: &ValidatedCluster) -> Result<SecretData, String> {
        let existing = self.stored_enrolment_ca(cluster);
        let ensured = ensure_enrolment_ca(existing.as_ref(), &cluster.name, Timestamp::now())
            .map_err(|error| chain(&error))?;
        if let Some(reason) = ensured.reason() {
            self.store_enrolment_ca(cluster, ensured.value()).map_err(|error| chain(&error))?;
            self.say(&format!("{}: {reason}", cluster.names.enrolment_ca_secret()));
        }
        Ok(ensured.into_value())
    }

    pub(super) fn stored_enrolment_ca(&self, cluster: &ValidatedCluster) -> Option<SecretData> {
        self.platform.store.secret(&self.namespace, &cluster.names.enrolment_ca_secret())
    }

    pub(super) fn store_enrolment_ca(
        &self,
        cluster: &ValidatedCluster,
        ca: &SecretData,
    ) -> Result<(), StateError> {
        let name = cluster.names.enrolment_ca_secret();
        self.platform.store.write_secret(&self.namespace, &name, ca).map(drop)
    }

    /// Checks that brokers would have all certificates, keys and revocation lists of the manifests' Secrets.
    pub(super) fn check_certificates(
        &self,
        cluster: &ValidatedCluster,
    ) -> Result<(), Vec<Problem>> {
        self.given_certificates(cluster).check()
    }

    /// Notes why the copies of those are not brought up to date, and says what was not `told` before.
    pub(super) fn note_refused_copies(&mut self, cluster: &ValidatedCluster, told: &[String]) {
        let problems = self.given_certificates(cluster).problems();
        for problem in problems.iter().filter(|problem| !told.contains(problem)) {
            self.say(&format!("certificates: {problem}"));
        }
        self.certificate_problems.extend(problems);
    }

    fn given_certificates<'a>(
        &'a self,
        cluster: &'a ValidatedCluster,
    ) -> GivenCertificates<'a, impl Fn(&str) -> Option<SecretData>> {
        let copies = self.platform.store.secret(&self.namespace, &cluster.names.copies_secret());
        let secret = move |name: &str| self.given_secret(name);
        GivenCertificates::new(cluster, secret, copies.unwrap_or_default(), super::now())
    }

    /// Replaces the entries of a Secret with copies.
    pub(super) fn update_copies(&self, name: &str, copy: impl FnOnce(SecretData) -> SecretData) {
        let store = &self.platform.store;
        let copies = copy(store.secret(&self.namespace, name).unwrap_or_default());
        if copies.is_empty() {
            store.remove_secret(&self.namespace, name);
        } else if let Err(error) = store.write_secret(&self.namespace, name, &copies) {
            self.say(&format!("Secrets were not copied for the brokers: {}", chain(&error)));
        }
    }
}
