//! Manifests for the backup tests, the restore drill and the backup benchmark.

use serde_json::{Value, json};
use test_servers::manifest;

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
