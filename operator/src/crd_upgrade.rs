//! `mqtt-operator upgrade-crds`: applies this version's CRDs, in the Helm chart's hook Job. IO.

use anyhow::Context as _;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt as _;
use kube::api::{Api, Patch, PatchParams};
use operator_core::cluster::names::MANAGER;

/// Applies all CRDs, and takes their fields from Helm or `kubectl`.
///
/// # Errors
/// The API server is unreachable, or rejects a CRD.
pub fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let api = Api::<CustomResourceDefinition>::all(kube::Client::try_default().await?);
        for crd in operator_api::crds() {
            let (name, params) = (crd.name_any(), PatchParams::apply(MANAGER).force());
            let applied = api.patch(&name, &params, &Patch::Apply(&crd)).await;
            applied.with_context(|| format!("cannot upgrade the CRD {name}"))?;
        }
        Ok(())
    })
}
