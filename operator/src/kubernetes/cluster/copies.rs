//! Copies the entries that brokers read from users' Secrets into a Secret of the cluster. IO.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use operator_api::MqttCluster;
use operator_core::cluster::names::REPLICAS_MAX;
use operator_core::cluster::{Problem, SecretFiles, ValidatedCluster};
use operator_core::user::SecretData;
use serde_json::json;

use super::super::apply::{delete, ensure_controlled_by};
use super::super::error::Error;
use super::super::scope::{ClusterKey, Scope};
use super::certificates::{data_of, existing, store};
use super::dereference::given_secret;
use crate::pass::given_certificates::GivenCertificates;

/// The annotation of a pod with the version of the integrations' copies.
const COPIES_ANNOTATION: &str = "mqtt.dunlin.io/integration-copies";

/// Brings the copies up to date. A cluster that needs none has no such Secret.
pub(super) async fn ensure(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    enrolment_ca: Option<&SecretData>,
) -> Result<(), Error> {
    let (files, own) = (SecretFiles::of(cluster), cluster.own_enrolment_ca());
    let copy = |before: SecretData| {
        let given = given(scope, key, cluster, before.clone());
        files.copy(object, before, |name| match own.as_deref() == Some(name) {
            true => enrolment_ca.cloned(),
            false => given.usable(name),
        })
    };
    update(scope, key, cluster, cluster.names.copies_secret(), files.is_empty(), copy).await
}

/// Checks that brokers would have all certificates, keys and revocation lists of users' Secrets.
pub(super) fn check_certificates(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> Result<(), Vec<Problem>> {
    given(scope, key, cluster, cached(scope, key, cluster)).check()
}

/// Why the copies of those are not brought up to date.
pub(super) fn problems(scope: &Scope, key: &ClusterKey, cluster: &ValidatedCluster) -> Vec<String> {
    given(scope, key, cluster, cached(scope, key, cluster)).problems()
}

fn cached(scope: &Scope, key: &ClusterKey, cluster: &ValidatedCluster) -> SecretData {
    let at = ObjectRef::new(&cluster.names.copies_secret()).within(&key.namespace);
    let own = scope.caches.own_secrets.get(&at);
    let own = own.filter(|secret| ensure_controlled_by(&**secret, &cluster.uid).is_ok());
    own.map(|own| data_of(&own)).unwrap_or_default()
}

fn given<'a>(
    scope: &'a Scope,
    key: &'a ClusterKey,
    cluster: &'a ValidatedCluster,
    copies: SecretData,
) -> GivenCertificates<'a, impl Fn(&str) -> Option<SecretData>> {
    let secret = move |name: &str| given_secret(scope, key, name);
    GivenCertificates::new(cluster, secret, copies, scope.now())
}

/// Brings the copies of sinks and bridges up to date.
pub(super) async fn ensure_for_integrations(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> Result<(), Error> {
    let (copies, name) = (scope.rights.copies(key), cluster.names.integration_secret());
    let at = ObjectRef::new(&name).within(&key.namespace);
    update(scope, key, cluster, name, copies.is_empty(), |before| copies.update(before)).await?;
    if let Some(version) = scope.caches.own_secrets.version(&at) {
        let pods = (0..REPLICAS_MAX).map(|ordinal| cluster.names.broker(ordinal)).collect();
        refresh_pods(scope, cluster, pods, COPIES_ANNOTATION, &version).await;
    }
    Ok(())
}

/// The kubelet refreshes a pod's volumes about once a minute, and whenever the pod changes.
pub(super) async fn refresh_pods(
    scope: &Scope,
    cluster: &ValidatedCluster,
    pods: Vec<String>,
    annotation: &str,
    version: &String,
) {
    let api = scope.api::<Pod>(&cluster.namespace);
    let patch = Patch::Merge(json!({"metadata": {"annotations": {annotation: version}}}));
    for name in pods {
        let pod = scope.caches.pods.get(&ObjectRef::new(&name).within(&cluster.namespace));
        if pod.is_none_or(|pod| pod.annotations().get(annotation) == Some(version)) {
            continue;
        }
        match api.patch(&name, &PatchParams::default(), &patch).await {
            Ok(_) => scope.metrics.writes.with_label_values(&["Pod"]).inc(),
            Err(error) => tracing::warn!(name, %error, "a pod gets changed credentials late"),
        }
    }
}

async fn update(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    name: String,
    needs_none: bool,
    copy: impl FnOnce(SecretData) -> SecretData,
) -> Result<(), Error> {
    let cached = scope.caches.own_secrets.get(&ObjectRef::new(&name).within(&key.namespace));
    let cached = cached.filter(|secret| ensure_controlled_by(&**secret, &cluster.uid).is_ok());
    if needs_none && cached.is_none() {
        return Ok(());
    }
    let before = existing(scope, key, cluster, &name).await?.unwrap_or_default();
    let copies = copy(before);
    match cached {
        _ if !copies.is_empty() => store(scope, key, cluster, name, "Opaque", &copies).await,
        Some(secret) => delete(scope, &*secret).await,
        None => Ok(()),
    }
}
