//! Builds and reads Kubernetes objects as JSON, and summarises them for timeout messages.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

/// An object of one of the operator's kinds.
pub fn manifest(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": kind, "metadata": {"name": name},
        "spec": spec})
}

/// A Secret with this `stringData`, and with the label that makes the operator watch it.
pub fn watched_secret(name: &str, entries: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "stringData": entries,
        "metadata": {"name": name, "labels": {"mqtt.dunlin.io/watch": "true"}}})
}

/// An object's condition of this type, or `null`.
pub fn condition<'a>(object: &'a Value, type_: &str) -> &'a Value {
    each(&object["status"]["conditions"]).find(|it| it["type"] == type_).unwrap_or(&Value::Null)
}

/// The decoded value of a key of a Secret, if it has the key.
pub fn secret_value(secret: &Value, key: &str) -> Option<Vec<u8>> {
    secret["data"][key].as_str().map(|text| BASE64_STANDARD.decode(text).expect("Base64"))
}

/// A line that identifies the object, and one for each of its conditions.
///
/// An object without conditions shows its phase, its owners and the keys of its data, but never
/// their values. `null` stands for a missing object, and a list shows each of its items.
pub fn summary(object: &Value) -> String {
    if object.is_null() {
        return "no such object".into();
    }
    if let Some(items) = object["items"].as_array() {
        return Vec::from_iter(items.iter().map(summary)).join("\n");
    }
    let (metadata, status) = (&object["metadata"], &object["status"]);
    let mut head = vec![format!("{} {}", text(&object["kind"]), text(&metadata["name"]))];
    head.extend(metadata["generation"].as_i64().map(|number| format!("generation {number}")));
    head.extend(metadata["deletionTimestamp"].as_str().map(|_| "terminating".to_owned()));
    let mut lines = vec![head.join(", ")];
    lines.extend(
        each(&status["conditions"]).map(|one| condition_line(one, &metadata["generation"])),
    );
    if lines.len() == 1 {
        lines.push("no conditions".into());
        lines.extend(status["phase"].as_str().map(|phase| format!("phase: {phase}")));
        for owner in each(&metadata["ownerReferences"]) {
            lines.push(format!("owner: {} {}", text(&owner["kind"]), text(&owner["name"])));
        }
        if let Some(data) = object["data"].as_object() {
            lines.push(format!("keys: {}", Vec::from_iter(data.keys().cloned()).join(", ")));
        }
    }
    lines.join("\n  ")
}

fn condition_line(condition: &Value, generation: &Value) -> String {
    let mut parts = vec![format!("{}={}", text(&condition["type"]), text(&condition["status"]))];
    parts.extend(condition["reason"].as_str().map(|reason| format!(" {reason}")));
    let stale = condition.get("observedGeneration").filter(|observed| *observed != generation);
    parts.extend(stale.map(|observed| format!(" (observed generation {observed})")));
    parts.extend(condition["message"].as_str().map(|message| format!(": {message}")));
    parts.concat()
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_a_line_for_each_condition_and_marks_a_stale_one() {
        let cluster = json!({"kind": "MqttCluster", "spec": {"replicas": 3},
            "metadata": {"name": "fleet", "generation": 2, "managedFields": [{}]},
            "status": {"conditions": [
                {"type": "Ready", "status": "False", "reason": "NoQuorum",
                    "message": "1 of 3", "observedGeneration": 2},
                {"type": "Stalled", "status": "True", "observedGeneration": 1}]}});
        let lines = [
            "MqttCluster fleet, generation 2",
            "  Ready=False NoQuorum: 1 of 3",
            "  Stalled=True (observed generation 1)",
        ];
        assert_eq!(summary(&cluster), lines.join("\n"));
    }

    #[test]
    fn a_summary_of_a_secret_has_its_owners_and_keys_but_no_values() {
        let secret = json!({"kind": "Secret", "data": {"root.key": "c2VjcmV0"},
            "metadata": {"name": "ca", "ownerReferences": [{"kind": "MqttCluster", "name": "a"}]}});
        let expected = "Secret ca\n  no conditions\n  owner: MqttCluster a\n  keys: root.key";
        assert_eq!(summary(&secret), expected);
    }

    #[test]
    fn a_summary_of_a_list_covers_terminating_and_missing_objects() {
        let pod = json!({"kind": "Pod", "status": {"phase": "Pending"},
            "metadata": {"name": "a", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
        let expected = "Pod a, terminating\n  no conditions\n  phase: Pending\nno such object";
        assert_eq!(summary(&json!({"items": [pod, null]})), expected);
    }
}
