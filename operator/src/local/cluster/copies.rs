//! Copies the entries that brokers read from the manifests' Secrets into the state folder. IO.

use operator_api::MqttCluster;
use operator_core::cluster::{SecretFiles, ValidatedCluster};
use operator_core::user::SecretData;

use super::ClusterTask;
use crate::error_chain::chain;

impl ClusterTask {
    /// The entries of a Secret among the manifests.
    pub(super) fn given_secret(&self, name: &str) -> Option<SecretData> {
        self.desired.secrets.get(name).map(|secret| secret.1.clone())
    }

    /// Brings the copies up to date. A cluster that needs none has no such Secret.
    pub(super) fn copy_secrets(&self, cluster: &ValidatedCluster) {
        let mut object = MqttCluster::clone(&self.desired.cluster);
        object.status.clone_from(&self.statuses.cluster);
        self.update_copies(&cluster.names.copies_secret(), |before| {
            SecretFiles::of(cluster).copy(&object, before, |name| self.given_secret(name))
        });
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
