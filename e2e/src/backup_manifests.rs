//! Manifests for the backup tests, the restore drill and the backup benchmark.

use serde_json::{Value, json};

/// An object of one of the operator's kinds.
#[must_use]
pub fn manifest(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": kind, "metadata": {"name": name},
        "spec": spec})
}

/// An MqttCluster.
#[must_use]
pub fn cluster_manifest(name: &str, spec: Value) -> Value {
    manifest("MqttCluster", name, spec)
}

/// An MqttBackup of the quickstart's cluster.
#[must_use]
pub fn backup_manifest(name: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({"name": "fleet"});
    manifest("MqttBackup", name, spec)
}
