//! Generates the CustomResourceDefinitions. Pure.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{CustomResourceExt, ResourceExt as _};
use serde_json::{Value, json};

use crate::kinds::KINDS;

/// Declares a custom resource that refers to an `MqttCluster`. It adds the common `#[kube]` settings,
/// and the columns Cluster, Ready and Reason before the resource's own, and Age after them.
macro_rules! cluster_resource {
    ($(#[doc = $doc:tt])* #[derive $derives:tt] #[kube($($own:tt)*)] $($spec:tt)*) => {
        $(#[doc = $doc])*
        #[derive $derives]
        #[kube(
            group = "mqtt.dunlin.io",
            version = "v1alpha1",
            category = "mqtt",
            category = "dunlin",
            namespaced,
            derive = "PartialEq",
            printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
            printcolumn(
                name = "Ready",
                type_ = "string",
                json_path = r#".status.conditions[?(@.type=="Ready")].status"#
            ),
            printcolumn(
                name = "Reason",
                type_ = "string",
                json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
            ),
            $($own)*
            printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
        )]
        $($spec)*
    };
}
pub(crate) use cluster_resource;

/// All CustomResourceDefinitions, in the order in which they are installed. Each is annotated with
/// this version, so that an older Helm chart does not downgrade it.
#[must_use]
pub fn crds() -> Vec<CustomResourceDefinition> {
    let mut crds = Vec::from_iter(KINDS.iter().map(|kind| (kind.crd)()));
    for crd in &mut crds {
        crd.annotations_mut()
            .insert("mqtt.dunlin.io/version".into(), env!("CARGO_PKG_VERSION").into());
    }
    crds
}

/// Returns the CustomResourceDefinition of one kind.
///
/// Unlike in the derived CRD, no field is nullable, so the API server replaces `null` with the
/// default, and only formats known to Kubernetes remain. Integers are bounded by at most their Rust
/// type's range. List items have no defaults, and the default status marks an object as not yet
/// reconciled.
#[must_use]
pub fn crd<K: CustomResourceExt>() -> CustomResourceDefinition {
    let mut crd = K::crd();
    for version in &mut crd.spec.versions {
        let Some(schema) = version.schema.as_mut() else { continue };
        let derived = serde_json::to_value(&*schema).unwrap_or_default();
        schema.clone_from(&serde_json::from_value(tidied(derived)).unwrap_or_default());
    }
    crd
}

fn tidied(mut schema: Value) -> Value {
    tidy(&mut schema);
    let fields = &mut schema["openAPIV3Schema"]["properties"];
    leave_lists_as_written(&mut fields["spec"], false);
    // Flux and Helm treat an object without `observedGeneration` as ready.
    fields["status"]["default"] = json!({"observedGeneration": -1});
    fields["status"]["properties"]["observedGeneration"]["default"] = json!(-1);
    if fields["spec"]["properties"].get("clusterRef").is_some() {
        let rules = &mut schema["openAPIV3Schema"]["x-kubernetes-validations"];
        let own = rules.as_array().cloned().unwrap_or_default();
        *rules = own.into_iter().chain([cluster_ref_rule()]).collect();
    }
    schema
}

/// `clusterRef` is immutable, except that a reference that no cluster accepts can be corrected.
fn cluster_ref_rule() -> Value {
    json!({
        "rule": "self.spec.clusterRef == oldSelf.spec.clusterRef || (has(oldSelf.status) && \
            has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c, \
            c.type == 'Ready' && c.reason in ['UnknownCluster', 'NamespaceNotAllowed']))",
        "fieldPath": ".spec.clusterRef",
        "message": "clusterRef can't change: delete this object and create it for the other cluster",
    })
}

/// Moves defaults inside lists into the descriptions; deserialisation applies them instead.
///
/// kubectl and Argo CD compare lists atomically. With defaulted items the stored list never equals
/// the manifest's, so every apply is a change and a second field manager gets a conflict.
fn leave_lists_as_written(schema: &mut Value, is_in_list: bool) {
    let Value::Object(schema) = schema else { return };
    if is_in_list
        && let Some(default) = schema.remove("default").filter(|default| !default.is_object())
        && let Some(Value::String(description)) = schema.get_mut("description")
    {
        let text = default.as_str().map_or_else(|| default.to_string(), str::to_owned);
        *description = format!("{description} Default: `{text}`.");
    }
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.values_mut().for_each(|field| leave_lists_as_written(field, is_in_list));
    }
    if let Some(items) = schema.get_mut("items") {
        leave_lists_as_written(items, true);
    }
}

/// The range of an integer format. The API server enforces only `minimum` and `maximum`.
fn range_of(format: &str) -> Option<(i64, i64)> {
    // Bounds are stored as floats and compared as int64. This is the largest value exact in both.
    const LARGEST: i64 = i64::MAX - 1023;
    let is_unsigned = format.starts_with('u');
    let bits: u32 = format.trim_start_matches('u').strip_prefix("int")?.parse().unwrap_or(64);
    Some(match (is_unsigned, bits) {
        (true, 64..) => (0, LARGEST),
        (false, 64..) => (-LARGEST, LARGEST),
        (true, _) => (0, (1 << bits) - 1),
        (false, _) => (-(1 << (bits - 1)), (1 << (bits - 1)) - 1),
    })
}

/// Adds the bounds of integers. Removes `nullable`, and formats that Kubernetes doesn't know.
fn tidy(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            if fields.get("nullable").is_some_and(Value::is_boolean) {
                fields.remove("nullable");
                if let Some(Value::Array(allowed)) = fields.get_mut("enum") {
                    allowed.retain(|value| !value.is_null());
                }
            }
            if let Some((min, max)) =
                fields.get("format").and_then(Value::as_str).and_then(range_of)
            {
                fields.entry("minimum").or_insert(min.into());
                fields.entry("maximum").or_insert(max.into());
            }
            if fields.get("format").and_then(Value::as_str).is_some_and(|f| f.starts_with("uint")) {
                fields.remove("format");
            }
            fields.values_mut().for_each(tidy);
        }
        Value::Array(items) => items.iter_mut().for_each(tidy),
        _ => {}
    }
}
