//! Prepares a real API server. Every function panics if the server refuses.

use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ObjectMeta, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::wait::{await_condition, conditions};
use kube::{Client, Config, ResourceExt as _};

const ESTABLISHED_WITHIN: Duration = Duration::from_secs(120);

/// The current context of this kubeconfig.
pub async fn read_kubeconfig(path: impl AsRef<Path>) -> Config {
    let kubeconfig = Kubeconfig::read_from(path).expect("a kubeconfig");
    Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default())
        .await
        .expect("a context")
}

/// Applies the CRDs, and waits until they are served.
pub async fn install_crds(client: &Client) {
    for crd in operator_api::crds() {
        let (api, name) = (Api::all(client.clone()), crd.name_any());
        let params = PatchParams::apply("test").force();
        api.patch(&name, &params, &Patch::Apply(&crd)).await.expect("accepted");
        let wait = await_condition(api, &name, conditions::is_crd_established());
        tokio::time::timeout(ESTABLISHED_WITHIN, wait).await.expect("in time").expect("a watch");
    }
}

/// Creates a namespace.
pub async fn create_namespace(client: &Client, name: &str) {
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let namespace = Namespace { metadata, ..Namespace::default() };
    Api::all(client.clone()).create(&PostParams::default(), &namespace).await.expect("created");
}
