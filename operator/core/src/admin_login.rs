//! Admin API login for Kubernetes users: certificate signing requests, RBAC checks and denials.

use std::time::Duration;

use broker_admin_api::{AdminRole, COMMON_NAME_BYTES_MAX, is_common_name};
use k8s_openapi::ByteString;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest, CertificateSigningRequestSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::cluster::ClusterNames;

/// The `signerName` of the requests that the operator signs.
pub const SIGNER: &str = "mqtt.dunlin.io/admin-api";
/// The request label with the cluster's namespace.
pub const NAMESPACE_LABEL: &str = "mqtt.dunlin.io/namespace";
/// The request label with the cluster's name.
const CLUSTER_LABEL: &str = "mqtt.dunlin.io/cluster";
/// Selects the ClusterRole that the chart installs together with the signer.
pub const LOGIN_ROLE_SELECTOR: &str = "mqtt.dunlin.io/login=true";

/// The maximum certificate lifetime, which bounds access after RBAC revokes it.
const LIFETIME_MAX: Duration = Duration::from_hours(1);

/// The reasons why a user gets no certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// RBAC grants no role.
    #[error(
        "RBAC grants you no role for this cluster: you need the verb `use` on mqttclusters/viewer, \
         mqttclusters/operator or mqttclusters/administrator (docs/reference/admin-api.md)"
    )]
    NoRole,
    /// Brokers would reject the username.
    #[error("your username contains control characters or exceeds {COMMON_NAME_BYTES_MAX} bytes")]
    UnusableName,
    /// The cluster does not exist, or has no CA yet.
    #[error(
        "the operator has loaded no certificate authority for this cluster: see the cluster's status"
    )]
    NoAuthority,
    /// The request or the CA is malformed.
    #[error("{0}")]
    NotSigned(String),
}

/// Builds a user's CertificateSigningRequest. `pem` is a PKCS#10 request.
#[must_use]
pub fn build_csr(namespace: &str, cluster: &str, pem: &str) -> CertificateSigningRequest {
    let labels = [(NAMESPACE_LABEL, namespace), (CLUSTER_LABEL, cluster)];
    CertificateSigningRequest {
        metadata: ObjectMeta {
            generate_name: Some("kubectl-mqtt-".to_owned()),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            ..ObjectMeta::default()
        },
        spec: CertificateSigningRequestSpec {
            request: ByteString(pem.into()),
            signer_name: SIGNER.to_owned(),
            usages: Some(vec!["digital signature".to_owned(), "client auth".to_owned()]),
            ..CertificateSigningRequestSpec::default()
        },
        status: None,
    }
}

/// The certificate chain or the denial message; `None` while the request is pending.
#[must_use]
pub fn csr_outcome(request: &CertificateSigningRequest) -> Option<Result<&[u8], &str>> {
    let status = request.status.as_ref()?;
    let mut conditions = status.conditions.iter().flatten();
    match conditions.find(|condition| matches!(&*condition.type_, "Denied" | "Failed")) {
        Some(refusal) => Some(Err(refusal.message.as_deref().unwrap_or(&refusal.type_))),
        None => status.certificate.as_ref().map(|chain| Ok(&*chain.0)),
    }
}

/// The sender of a pending request, as authenticated by the API server.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    /// The namespace of the cluster.
    pub namespace: &'a str,
    /// The name of the cluster.
    pub cluster: &'a str,
    spec: &'a CertificateSigningRequestSpec,
}

impl<'a> Requester<'a> {
    /// `None` if the request is complete, is for another signer, or specifies no cluster.
    #[must_use]
    pub fn of(request: &'a CertificateSigningRequest) -> Option<Self> {
        let (labels, spec) = (request.metadata.labels.as_ref()?, &request.spec);
        let (namespace, cluster) = (labels.get(NAMESPACE_LABEL)?, labels.get(CLUSTER_LABEL)?);
        let is_open = spec.signer_name == SIGNER && csr_outcome(request).is_none();
        is_open.then_some(Self { namespace, cluster, spec })
    }

    /// The name in certificate and audit trail. The prefix keeps users from posing as the operator.
    ///
    /// # Errors
    /// [`Denial::UnusableName`].
    pub fn common_name(&self) -> Result<String, Denial> {
        let name = self.spec.username.as_ref().map(|name| format!("k8s:{name}"));
        name.filter(|name| is_common_name(name)).ok_or(Denial::UnusableName)
    }

    /// An hour, or the shorter time that the request asks for.
    #[must_use]
    pub fn lifetime(&self) -> Duration {
        let desired = self.spec.expiration_seconds.and_then(|seconds| u64::try_from(seconds).ok());
        desired.map_or(LIFETIME_MAX, Duration::from_secs).min(LIFETIME_MAX)
    }

    /// The access reviews to run, each with the role that it grants, highest role first.
    #[must_use]
    pub fn access_reviews(&self) -> Vec<(AdminRole, SubjectAccessReview)> {
        // Anyone who can read this Secret already has anonymous administrator access.
        let secret = ResourceAttributes {
            verb: Some("get".to_owned()),
            resource: Some("secrets".to_owned()),
            name: Some(ClusterNames::new(self.cluster).admin_secret()),
            ..ResourceAttributes::default()
        };
        // With `get` as the verb, a read-only role for all resources would include these.
        let virtual_resource = |role: AdminRole| ResourceAttributes {
            verb: Some("use".to_owned()),
            group: Some("mqtt.dunlin.io".to_owned()),
            resource: Some("mqttclusters".to_owned()),
            subresource: Some(role.to_string()),
            name: Some(self.cluster.to_owned()),
            ..ResourceAttributes::default()
        };
        let roles = AdminRole::ALL.into_iter().rev().map(|role| (role, virtual_resource(role)));
        let all = std::iter::once((AdminRole::Administrator, secret)).chain(roles);
        all.map(|(role, attributes)| (role, self.access_review(attributes))).collect()
    }

    fn access_review(&self, attributes: ResourceAttributes) -> SubjectAccessReview {
        let namespace = Some(self.namespace.to_owned());
        let spec = SubjectAccessReviewSpec {
            user: self.spec.username.clone(),
            uid: self.spec.uid.clone(),
            groups: self.spec.groups.clone(),
            extra: self.spec.extra.clone(),
            resource_attributes: Some(ResourceAttributes { namespace, ..attributes }),
            non_resource_attributes: None,
        };
        SubjectAccessReview { spec, ..SubjectAccessReview::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_request_gets_neither_the_operators_name_nor_more_than_an_hour() {
        let granted = |name: &str, seconds| {
            let mut request = build_csr("iot", "fleet", "");
            (request.spec.username, request.spec.expiration_seconds) = (Some(name.into()), seconds);
            let requester = Requester::of(&request).unwrap();
            (requester.common_name(), requester.lifetime().as_secs())
        };
        assert_eq!(granted("mqtt-operator", Some(600)), (Ok("k8s:mqtt-operator".into()), 600));
        assert_eq!(granted("a\nb", Some(i32::MAX)), (Err(Denial::UnusableName), 3_600));
        assert_eq!(granted(&"a".repeat(253), None), (Err(Denial::UnusableName), 3_600));
    }
}
