//! The pod security context of brokers and Jobs. Pure.

use k8s_openapi::api::core::v1::{PodSecurityContext, SeccompProfile};

use crate::cluster::{Platform, ValidatedCluster};

/// The user and group of the images.
const USER_ID: i64 = 10001;

/// The security context of brokers and Jobs. They read their files by `fsGroup`.
///
/// A platform that assigns users also sets `fsGroup`, and refuses a pod that names others.
pub(crate) fn pod_security(cluster: &ValidatedCluster) -> PodSecurityContext {
    let is_assigned = matches!(cluster.platform, Platform::Kubernetes { assigns_users: true, .. });
    let id = (!is_assigned).then_some(USER_ID);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        fs_group_change_policy: Some("OnRootMismatch".into()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".into(),
            localhost_profile: None,
        }),
        ..PodSecurityContext::default()
    }
}
