//! The chart's admission policy on a real API server. IO.

use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Client, ResourceExt as _};
use serde_json::json;

const GROUP: &str = "admissionregistration.k8s.io";
const KIND: &str = "MutatingAdmissionPolicy";
const RENDERED: &str = include_str!("../../../charts/golden/namespaced.golden.yaml");

/// Makes the API server add the finalizer to a namespace's users, as the chart does. Returns
/// `false` if unsupported.
///
/// # Errors
/// The API server rejects the request or does not respond.
pub async fn give_finalizers(client: &Client, namespace: &str) -> anyhow::Result<bool> {
    let mut served = None;
    for version in ["v1", "v1beta1"] {
        let resources = client.list_api_group_resources(&format!("{GROUP}/{version}")).await;
        if resources.is_ok_and(|all| all.resources.iter().any(|resource| resource.kind == KIND)) {
            served = served.or(Some(version));
        }
    }
    let Some(version) = served else { return Ok(false) };
    for document in RENDERED.split("\n---\n").filter(|text| text.contains(&format!("kind: {KIND}")))
    {
        let mut object: DynamicObject = serde_saphyr::from_str(document)?;
        let kind = object.types.take().map(|types| types.kind).unwrap_or_default();
        // One for each namespace that is tested.
        object.metadata.name = Some(namespace.to_owned());
        if kind == KIND {
            object.data["spec"]["matchConstraints"]["namespaceSelector"] =
                json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
        } else {
            object.data["spec"]["policyName"] = json!(namespace);
        }
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, version, &kind));
        object.types = Some(kube::core::TypeMeta {
            api_version: resource.api_version.clone(),
            kind: resource.kind.clone(),
        });
        let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
        let params = PatchParams::apply("test").force();
        api.patch(&object.name_any(), &params, &Patch::Apply(&object)).await?;
    }
    Ok(true)
}
