//! Detects Kubernetes-only fields, which local mode ignores with a note. Pure.

use serde_json::Value;

/// MqttCluster and MqttUser fields that local mode ignores.
const CLUSTER_FIELDS: [&str; 22] = [
    "hibernated",
    "fenced",
    "image",
    "resources",
    "storage.size",
    "storage.className",
    "discovery",
    "enrolment.service",
    "console.service",
    "console.protocol",
    "console.acknowledgePlaintext",
    "tls.authority.issuerRef",
    "authentication.x509.issuerRef",
    "monitoring.podMonitor",
    "monitoring.dashboards",
    "monitoring.alerts",
    "monitoring.labels",
    "podTemplate",
    "jobs",
    "serviceAccounts",
    "console.gateway",
    "enrolment.gateway",
];

/// Ignored fields of list items, as (list, field).
const LIST_FIELDS: [(&str, &str); 4] = [
    ("listeners", "service"),
    ("listeners", "gateway"),
    ("tls.serverCertificates", "issuerRef"),
    ("authentication", "certificates.issuerRef"),
];

/// Returns the ignored fields that a manifest sets.
pub(super) fn fields(manifest: &Value) -> Vec<String> {
    let spec = &manifest["spec"];
    let mut found: Vec<String> = CLUSTER_FIELDS
        .iter()
        .filter(|field| {
            let value = value_at(spec, field);
            // This field is a switch, even without settings.
            let is_empty =
                *value == Value::Object(serde_json::Map::new()) && **field != "serviceAccounts";
            !value.is_null() && !is_empty
        })
        .map(|field| format!("spec.{field}"))
        .collect();
    for (list, field) in LIST_FIELDS {
        let mut items = value_at(spec, list).as_array().into_iter().flatten();
        if items.any(|item| !value_at(item, field).is_null()) {
            found.push(format!("spec.{list}[].{field}"));
        }
    }
    found
}

fn value_at<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(value, |value, part| &value[part])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_fields_that_were_written_are_named() {
        let manifest = json!({"spec": {"version": "0.1.0", "podTemplate": {}, "image": {"repository": "x"},
            "discovery": "kubernetes", "durabilityRules": [{"filter": "a", "durability": "memory"}],
            "storage": {"size": "1Gi", "whenDeleted": "Delete"},
            "listeners": [{"name": "a"}, {"name": "b", "service": {"type": "NodePort"}}]}});
        assert_eq!(
            fields(&manifest),
            ["spec.image", "spec.storage.size", "spec.discovery", "spec.listeners[].service"]
        );
        let sources = json!([{"name": "a"}, {"certificates": {"issuerRef": {"name": "company"}}}]);
        assert_eq!(
            fields(&json!({"spec": {"authentication": sources}})),
            ["spec.authentication[].certificates.issuerRef"]
        );
        assert!(fields(&json!({"spec": {"version": "0.1.0"}})).is_empty());
    }
}
