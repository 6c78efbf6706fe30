//! The operator reads the Kubernetes objects that earlier releases left. `e2e/stored/README.md` says how they were stored.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Resource;
use operator_api::{MqttAcl, MqttBackup, MqttCluster, MqttUser, each_declared};
use operator_core::cluster::{accepted_spec, supported_versions};
use operator_core::lenient_decode::{decode, unreadable};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const RELEASES: [&str; 2] = ["49588a8", "408e42a"];

/// The objects of each release and each way to apply a manifest.
fn stored_namespaces() -> Vec<Vec<Value>> {
    let mut namespaces = Vec::new();
    for commit in RELEASES {
        let directory = tempfile::tempdir().unwrap();
        test_kit::unpack(&format!("{commit}-objects"), directory.path());
        for file in ["client-side.json", "server-side.json"] {
            let text = std::fs::read_to_string(directory.path().join(file)).unwrap();
            let list: Value = serde_json::from_str(&text).unwrap();
            namespaces.push(list["items"].as_array().unwrap().clone());
        }
    }
    namespaces
}

fn find<'a>(objects: &'a [Value], kind: &str, name_prefix: &str) -> &'a Value {
    let is_named = |it: &Value| it["metadata"]["name"].as_str().unwrap().starts_with(name_prefix);
    objects.iter().find(|it| it["kind"] == kind && is_named(it)).expect(kind)
}

/// Asserts that every value in `stored` is in `decoded` too.
fn assert_kept(stored: &Value, decoded: &Value, path: &str) {
    match stored {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_kept(value, &decoded[name], &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate() {
                assert_kept(value, &decoded[index], &format!("{path}[{index}]"));
            }
        }
        // Serialisation may omit a flag that is off.
        Value::Bool(false) if decoded.is_null() => {}
        _ => assert_eq!(decoded, stored, "{path}"),
    }
}

fn assert_decodes<K: Resource<DynamicType = ()> + Serialize + DeserializeOwned>(objects: &[Value]) {
    let kind = K::kind(&());
    let stored = find(objects, &kind, "");
    let decoded: K = decode(stored).unwrap();
    assert_eq!(unreadable(decoded.meta()), None, "{kind}");
    let decoded = json!(decoded);
    for part in ["spec", "status"] {
        assert_kept(&stored[part], &decoded[part], &format!("{kind}.{part}"));
    }
}

#[test]
fn the_custom_resources_of_earlier_releases_decode_without_losing_a_field() {
    for objects in stored_namespaces() {
        assert_decodes::<MqttCluster>(&objects);
        assert_decodes::<MqttUser>(&objects);
        assert_decodes::<MqttAcl>(&objects);
        assert_decodes::<MqttBackup>(&objects);
        each_declared!(K => assert_decodes::<K>(&objects));
    }
}

#[test]
fn a_cluster_of_an_earlier_release_keeps_its_accepted_spec() {
    for objects in stored_namespaces() {
        let cluster: MqttCluster = decode(find(&objects, "MqttCluster", "fleet")).unwrap();
        let config: ConfigMap = decode(find(&objects, "ConfigMap", "fleet-config")).unwrap();
        let accepted = accepted_spec::last_accepted(&cluster, &config).expect("an accepted spec");
        assert_eq!(accepted.spec, cluster.spec);
    }
}

#[test]
fn only_a_cluster_of_the_previous_release_is_managed() {
    for objects in stored_namespaces() {
        let cluster: MqttCluster = decode(find(&objects, "MqttCluster", "fleet")).unwrap();
        let checked = supported_versions::check_running(&cluster);
        assert_eq!(checked.is_ok(), cluster.spec.version == "0.4.0", "{checked:?}");
    }
}
