//! Runs the same manifests through local admission and a real API server.
//!
//! `DUNLIN_TEST_APISERVER` is the path of the server's kubeconfig; if unset, only local admission
//! is tested.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::GroupVersionKind;
use kube::{Api, Client, Config, CustomResourceExt, ResourceExt};
use operator_api::admit::{Admission, Refusal};
use operator_api::{MqttAcl, MqttBackup, MqttCluster, MqttUser, each_declared};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const ADMITTED: &str = include_str!("manifests/admitted.yaml");
const REFUSED: &str = include_str!("manifests/refused.yaml");

#[derive(Deserialize)]
struct Refused {
    says: String,
    replaces: Option<Value>,
    manifest: Value,
}

fn admit(manifest: &Value, old: Option<&Value>) -> Result<Value, String> {
    let own = [typed::<MqttCluster>, typed::<MqttUser>, typed::<MqttAcl>, typed::<MqttBackup>];
    let declared = each_declared!(K => typed::<K>(manifest, old));
    let all = own.map(|typed| typed(manifest, old)).into_iter().chain(declared);
    all.flatten()
        .next()
        .expect("a known kind")
        .map_err(|refusals| refusals.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

/// `None` for a manifest of another kind.
fn typed<K: CustomResourceExt + Serialize + DeserializeOwned>(
    manifest: &Value,
    old: Option<&Value>,
) -> Option<Result<Value, Vec<Refusal>>> {
    let admit = || Admission::of::<K>().admit::<K>(manifest, old).map(|it| serde_json::json!(it));
    (manifest["kind"] == K::api_resource().kind).then(admit)
}

fn with_api_version(manifest: &Value) -> Value {
    let mut manifest = manifest.clone();
    manifest["apiVersion"] = "mqtt.dunlin.io/v1alpha1".into();
    manifest
}

#[test]
fn local_admission_accepts_valid_manifests() {
    for manifest in serde_yaml::from_str::<Vec<Value>>(ADMITTED).unwrap() {
        let manifest = with_api_version(&manifest);
        let admitted = admit(&manifest, None).unwrap_or_else(|why| panic!("{manifest}\n{why}"));
        admit(&admitted, Some(&admitted)).expect("admitted again over itself");
    }
}

#[test]
fn a_volume_size_increase_can_be_reverted() {
    let sized = |size: &str| {
        serde_json::json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster",
            "metadata": {"name": "a"}, "spec": {"version": "0.1.0", "storage": {"size": size}}})
    };
    let old = admit(&sized("20Gi"), None).unwrap();
    admit(&sized("10Gi"), Some(&old)).unwrap();
}

#[test]
fn local_admission_rejects_invalid_manifests_with_an_explanation() {
    for refused in serde_yaml::from_str::<Vec<Refused>>(REFUSED).unwrap() {
        let old = refused.replaces.map(|old| admit(&with_api_version(&old), None).unwrap());
        let why = admit(&with_api_version(&refused.manifest), old.as_ref())
            .expect_err(&format!("{} is admitted", refused.manifest));
        assert!(why.contains(&refused.says), "{}\n{why}", refused.manifest);
    }
}

#[test]
fn local_admission_admits_the_example_with_durability_by_topic() {
    let example = include_str!("../../../examples/durability/cluster.yaml");
    admit(&serde_yaml::from_str(example).unwrap(), None).unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn local_admission_names_the_field_that_violates_the_schema() {
    let cases = [
        (r#"{"kind":"MqttCluster","metadata":{"name":"a"},"spec":{}}"#, "spec.version: is missing"),
        (
            r#"{"kind":"MqttCluster","metadata":{"name":"a"},"spec":{"version":"0.1.0","replica":3}}"#,
            "spec.replica: is not a field",
        ),
        (
            r#"{"kind":"MqttCluster","metadata":{"name":"a"},"spec":{"version":0.1}}"#,
            "spec.version: must be a string",
        ),
        (
            r#"{"kind":"MqttCluster","metadata":{"name":"a"},"spec":{"version":"0.1.0","durability":"all"}}"#,
            "spec.durability: must be one of quorum, local, memory",
        ),
        (
            r#"{"kind":"MqttCluster","metadata":{"name":"a"},"spec":{"version":"0.1.0","listeners":
            [{"name":"a","port":8883},{"name":"a","port":8884}]}}"#,
            r#"spec.listeners[1]: "a" appears twice"#,
        ),
    ];
    for (manifest, says) in cases {
        let why = admit(&serde_json::from_str(manifest).unwrap(), None).unwrap_err();
        assert!(why.contains(says), "{manifest}\n{why}");
    }
}

async fn client() -> Option<Client> {
    let path = test_kit::kubeconfig()?;
    let kubeconfig = Kubeconfig::read_from(path).expect("kubeconfig");
    let options = KubeConfigOptions::default();
    let config = Config::from_custom_kubeconfig(kubeconfig, &options);
    Some(Client::try_from(config.await.expect("config")).expect("client"))
}

async fn install(client: &Client) {
    let crds: Api<CustomResourceDefinition> = Api::all(client.clone());
    let params = PatchParams::apply("test").force();
    for crd in operator_api::crds() {
        let name = crd.name_any();
        crds.patch(&name, &params, &Patch::Apply(&crd)).await.expect("the CRD is accepted");
        let established = kube::runtime::wait::conditions::is_crd_established();
        let wait = kube::runtime::wait::await_condition(crds.clone(), &name, established);
        tokio::time::timeout(Duration::from_secs(30), wait).await.expect("in time").expect("watch");
    }
}

fn api_of(client: &Client, namespace: &str, manifest: &Value) -> Api<DynamicObject> {
    let kind = manifest["kind"].as_str().expect("kind");
    let gvk = GroupVersionKind::gvk("mqtt.dunlin.io", "v1alpha1", kind);
    let resource = kube::core::ApiResource::from_gvk(&gvk);
    Api::namespaced_with(client.clone(), namespace, &resource)
}

#[tokio::test]
async fn api_server_agrees_with_the_table_of_valid_and_invalid_manifests() {
    let Some(client) = client().await else { return };
    install(&client).await;
    let params = PostParams { dry_run: true, ..PostParams::default() };
    let object = |manifest: &Value| -> DynamicObject {
        serde_json::from_value(with_api_version(manifest)).unwrap()
    };
    for manifest in serde_yaml::from_str::<Vec<Value>>(ADMITTED).unwrap() {
        let api = api_of(&client, "default", &manifest);
        let created = api.create(&params, &object(&manifest)).await;
        let created = created.unwrap_or_else(|error| panic!("{manifest}\n{error}"));
        let locally = admit(&with_api_version(&manifest), None).unwrap();
        let mut stored = with_api_version(&manifest);
        stored["spec"] = created.data["spec"].clone();
        assert_eq!(admit(&stored, None).unwrap()["spec"], locally["spec"], "the defaults differ");
        let fields = |spec: &Value| Vec::from_iter(spec.as_object().unwrap().keys().cloned());
        let is_stored = |field: &String| stored["spec"].get(field).is_some();
        assert!(
            fields(&locally["spec"]).iter().all(is_stored),
            "a default is not stored: {stored}"
        );
    }
    for refused in serde_yaml::from_str::<Vec<Refused>>(REFUSED).unwrap() {
        let api = api_of(&client, "default", &refused.manifest);
        let answer = if let Some(old) = &refused.replaces {
            let name = old["metadata"]["name"].as_str().unwrap();
            api.create(&PostParams::default(), &object(old)).await.expect("created");
            let patch = Patch::Merge(with_api_version(&refused.manifest));
            let answer = api.patch(name, &PatchParams::default(), &patch).await;
            api.delete(name, &DeleteParams::default()).await.expect("deleted");
            answer
        } else {
            api.create(&params, &object(&refused.manifest)).await
        };
        let why = answer.expect_err(&format!("{} is admitted", refused.manifest)).to_string();
        assert!(why.contains(&refused.says), "{}\n{why}", refused.manifest);
    }
}
