//! The ServiceAccount token and RBAC objects for peer discovery through the API server. Pure.

use k8s_openapi::api::core::v1::{
    ConfigMapProjection, KeyToPath, Pod, ProjectedVolumeSource, ServiceAccountTokenProjection,
    Volume, VolumeProjection,
};
use k8s_openapi::api::rbac::v1::{PolicyRule, Role, RoleBinding, RoleRef, Subject};
use operator_api::cluster::Discovery;

use super::metadata;
use crate::cluster::ValidatedCluster;

/// The name of the volume with the token.
pub(super) const TOKEN_VOLUME: &str = "api-token";
/// The standard directory for a pod's token and the API server's CA. The broker configuration
/// refers to it.
pub(in crate::cluster) const TOKEN_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Only the broker's group can read the token and the CA.
const FILE_MODE: i32 = 0o440;
/// The token's lifetime. The kubelet renews it before it expires.
const TOKEN_SECONDS: i64 = 3_607;

/// The RBAC objects that let brokers read EndpointSlices.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerDiscoveryRbac {
    /// The Role that grants read access.
    pub role: Role,
    /// Binds the Role to the brokers' ServiceAccount.
    pub binding: RoleBinding,
}

/// `None` unless brokers discover peers through the API server.
pub(super) fn build(cluster: &ValidatedCluster) -> Option<PeerDiscoveryRbac> {
    if cluster.discovery != Discovery::Kubernetes {
        return None;
    }
    let name = cluster.names.peer_discovery_role();
    let role = Role {
        metadata: metadata(cluster, name.clone()),
        // `resourceNames` cannot be used, because Kubernetes generates the names.
        rules: Some(vec![PolicyRule {
            api_groups: Some(vec!["discovery.k8s.io".into()]),
            resources: Some(vec!["endpointslices".into()]),
            verbs: ["get", "list", "watch"].map(str::to_owned).to_vec(),
            ..PolicyRule::default()
        }]),
    };
    let binding = RoleBinding {
        metadata: metadata(cluster, name.clone()),
        role_ref: RoleRef {
            api_group: Some("rbac.authorization.k8s.io".into()),
            kind: "Role".into(),
            name,
        },
        subjects: Some(vec![Subject {
            kind: "ServiceAccount".into(),
            name: cluster.names.stateful_set(),
            namespace: Some(cluster.namespace.clone()),
            api_group: None,
        }]),
    };
    Some(PeerDiscoveryRbac { role, binding })
}

/// Whether a pod uses API server discovery, and so needs the Role until it is deleted.
#[must_use]
pub fn has_token(pod: &Pod) -> bool {
    let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
    volumes.into_iter().flatten().any(|volume| volume.name == TOKEN_VOLUME)
}

/// The token volume. Only the broker container mounts it, not sidecars from `podTemplate`.
pub(super) fn token_volume(cluster: &ValidatedCluster) -> Option<Volume> {
    if cluster.discovery != Discovery::Kubernetes {
        return None;
    }
    let token = VolumeProjection {
        service_account_token: Some(ServiceAccountTokenProjection {
            audience: None,
            expiration_seconds: Some(TOKEN_SECONDS),
            path: "token".into(),
        }),
        ..VolumeProjection::default()
    };
    let trust = VolumeProjection {
        // Kubernetes creates this ConfigMap in every namespace.
        config_map: Some(ConfigMapProjection {
            name: "kube-root-ca.crt".into(),
            items: Some(vec![KeyToPath {
                key: "ca.crt".into(),
                path: "ca.crt".into(),
                mode: None,
            }]),
            optional: None,
        }),
        ..VolumeProjection::default()
    };
    Some(Volume {
        name: TOKEN_VOLUME.into(),
        projected: Some(ProjectedVolumeSource {
            default_mode: Some(FILE_MODE),
            sources: Some(vec![token, trust]),
        }),
        ..Volume::default()
    })
}
