//! Access to cert-manager resources. IO.
//!
//! They are read on demand and never watched, so a cluster without `issuerRef` causes no requests.

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, CustomResource};
use operator_api::IssuerRef;
use operator_core::cert_manager::advice_for_status;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::error::Error;
use super::scope::Scope;

/// The spec of a Certificate, which is compared but never read.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate")]
#[kube(namespaced, schema = "disabled", status = "Value")]
pub(super) struct CertificateSpec(pub(super) Value);

/// The spec of a CertificateRequest, which is compared but never read.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug)]
#[kube(group = "cert-manager.io", version = "v1", kind = "CertificateRequest")]
#[kube(namespaced, schema = "disabled", status = "Value")]
pub(super) struct CertificateRequestSpec(pub(super) Value);

/// An issuer as JSON, or `null` if it does not exist. `None` if that is unknown: the issuer is
/// external, or the operator may not read it.
pub(super) async fn fetch_issuer(
    scope: &Scope,
    namespace: &str,
    issuer: &IssuerRef,
) -> Option<Value> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk(IssuerRef::GROUP, "v1", issuer.kind()));
    let client = scope.kube_client.clone();
    let api: Api<DynamicObject> = match (issuer.group(), issuer.kind()) {
        (IssuerRef::GROUP, "Issuer") => Api::namespaced_with(client, namespace, &kind),
        (IssuerRef::GROUP, "ClusterIssuer") => Api::all_with(client, &kind),
        (IssuerRef::GROUP, _) => return Some(Value::Null),
        _ => return None,
    };
    Some(api.get_opt(&issuer.name).await.ok()?.map_or(Value::Null, |issuer| issuer.data))
}

/// Formats a failed request, with the remedy.
pub(super) fn format_error(error: &Error) -> String {
    let code = match error {
        Error::Kubernetes { source, .. } => match &**source {
            kube::Error::Api(status) => status.code,
            _ => 0,
        },
        _ => 0,
    };
    match advice_for_status(code) {
        Some(advice) if code == 404 => advice.to_owned(),
        Some(advice) => format!("{}; {advice}", error.causes()),
        None => error.causes(),
    }
}
