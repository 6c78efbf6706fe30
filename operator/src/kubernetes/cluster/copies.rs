//! Copies the entries that brokers read from users' Secrets into a Secret of the cluster. IO.

use kube::runtime::reflector::ObjectRef;
use operator_api::MqttCluster;
use operator_core::cluster::{SecretFiles, ValidatedCluster};

use super::super::apply::{delete, ensure_controlled_by};
use super::super::error::Error;
use super::super::scope::{ClusterKey, Scope};
use super::certificates::{existing, store};
use super::dereference::given_secret;

/// Brings the copies up to date. A cluster that needs none has no such Secret.
pub(super) async fn ensure(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
) -> Result<(), Error> {
    let (files, name) = (SecretFiles::of(cluster), cluster.names.copies_secret());
    let cached = scope.caches.own_secrets.get(&ObjectRef::new(&name).within(&key.namespace));
    let cached = cached.filter(|secret| ensure_controlled_by(&**secret, &cluster.uid).is_ok());
    if files.is_empty() && cached.is_none() {
        return Ok(());
    }
    let before = existing(scope, key, cluster, &name).await?.unwrap_or_default();
    let copies = files.copy(object, before, |name| given_secret(scope, key, name));
    match cached {
        _ if !copies.is_empty() => store(scope, key, cluster, name, "Opaque", &copies).await,
        Some(secret) => delete(scope, &*secret).await,
        None => Ok(()),
    }
}
