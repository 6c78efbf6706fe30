//! Files mounted in broker pods: trust anchors, Secrets, and triggering kubelet refreshes. IO.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::TrustAnchors;
use operator_core::cluster::names::REPLICAS_MAX;
use operator_pki::{Authority, Purpose};
use serde_json::json;

use super::super::error::Error;
use super::super::scope::{ClusterKey, Scope};

/// The pod annotation with the version of the integrations' Secret copies.
const COPIES_ANNOTATION: &str = "mqtt.dunlin.io/integration-copies";
/// The pod annotation with the version of the other Secret copies, for the signing keys among them.
const KEYS_ANNOTATION: &str = "mqtt.dunlin.io/secret-copies";
/// The annotation that makes the kubelet refresh a pod that lags behind a CA rotation.
const REFRESH_ANNOTATION: &str = "mqtt.dunlin.io/certificates-refreshed";
/// The refresh interval. A single refresh may be too early, because the kubelet has caches.
const REFRESH_SECONDS: i64 = 5;

/// The trust anchors for the brokers' ConfigMap.
pub(super) fn trust_anchors(authority: &Authority) -> TrustAnchors {
    TrustAnchors {
        root: authority.root_bundle_pem(),
        client: authority.trust_bundle_pem(Purpose::Client),
        admin: authority.trust_bundle_pem(Purpose::Admin),
        peer: authority.trust_bundle_pem(Purpose::Peer),
        server: authority.trust_bundle_pem(Purpose::Server),
        record: authority.public_record(),
    }
}

/// The CAs last published to the brokers. They have no keys, so can verify but not issue.
pub(super) fn published_authority(
    scope: &Scope,
    cluster: &ValidatedCluster,
) -> Option<Arc<Authority>> {
    let at = ObjectRef::new(&cluster.names.config_map()).within(&cluster.namespace);
    let config_map = scope.caches.config_maps.get(&at)?;
    if !config_map.owner_references().iter().any(|owner| owner.uid == cluster.uid) {
        return None;
    }
    let trust = TrustAnchors::of(&config_map)?;
    if let Some(record) = &trust.record {
        return Authority::from_public_record(record).map(Arc::new);
    }
    let certificates = [
        ("root.crt", trust.root),
        ("client.crt", trust.client),
        ("admin.crt", trust.admin),
        ("peer.crt", trust.peer),
        ("server.crt", trust.server),
    ];
    let certificates = certificates.map(|(name, pem)| (name.to_owned(), pem)).into();
    Authority::without_keys(&certificates).ok().map(Arc::new)
}

/// Deletes the Secrets of brokers that are neither desired nor running.
pub(super) async fn delete_stale_peer_secrets(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    brokers: u16,
) -> Result<(), Error> {
    for ordinal in brokers..REPLICAS_MAX {
        let pod = ObjectRef::new(&cluster.names.broker(ordinal)).within(&key.namespace);
        let secret = ObjectRef::new(&cluster.names.peer_secret(ordinal)).within(&key.namespace);
        if scope.caches.pods.get(&pod).is_none()
            && let Some(secret) = scope.caches.own_secrets.get(&secret)
        {
            super::super::apply::delete(scope, &*secret).await?;
        }
    }
    Ok(())
}

/// Makes all pods refresh their Secret copies for sinks and bridges, and for ServiceAccount logins.
pub(super) async fn refresh_copies(scope: &Scope, cluster: &ValidatedCluster) {
    let keys =
        cluster.token_audience.as_ref().map(|_| (cluster.names.copies_secret(), KEYS_ANNOTATION));
    for (secret, annotation) in
        [(cluster.names.integration_secret(), COPIES_ANNOTATION)].into_iter().chain(keys)
    {
        let at = ObjectRef::new(&secret).within(&cluster.namespace);
        if let Some(version) = scope.caches.own_secrets.version(&at) {
            let pods = (0..REPLICAS_MAX).map(|ordinal| cluster.names.broker(ordinal)).collect();
            trigger_volume_refresh(scope, cluster, pods, annotation, &version).await;
        }
    }
}

/// Makes these pods refresh their certificates and trust anchors.
pub(super) async fn refresh_certificates(
    scope: &Scope,
    cluster: &ValidatedCluster,
    pods: Vec<String>,
) {
    let moment = (scope.now().as_second() / REFRESH_SECONDS * REFRESH_SECONDS).to_string();
    trigger_volume_refresh(scope, cluster, pods, REFRESH_ANNOTATION, &moment).await;
}

/// The kubelet refreshes a pod's volumes about once a minute, and whenever the pod changes.
async fn trigger_volume_refresh(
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
            Err(error) => {
                tracing::warn!(name, %error, "cannot trigger a volume refresh; the pod will receive changed credentials late")
            }
        }
    }
}
