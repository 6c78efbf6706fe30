//! `MqttAcl` and its spec, as released in 0.2.0. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::acl::{AclRule, MqttAclStatus, Subject};
use crate::reference::ClusterRef;

/// Superseded by [`crate::latest::MqttAclSpec`], which documents the fields.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttAcl",
    plural = "mqttacls",
    singular = "mqttacl",
    shortname = "mqa",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttAclStatus",
    derive = "PartialEq",
    doc = "Topic permissions for users and groups.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.revision"),
    printcolumn(name = "Subjects", type_ = "integer", json_path = ".status.subjects"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 63",
        "metadata.name must have at most 63 characters: a role is named after it"
    )
)]
#[serde(rename_all = "camelCase")]
#[schemars(
    with = "crate::latest::MqttAclSpec",
    description = "Topic permissions for users and groups."
)]
pub struct MqttAclSpec {
    pub cluster_ref: ClusterRef,
    pub subjects: Vec<Subject>,
    #[serde(default)]
    pub priority: i32,
    pub rules: Vec<AclRule>,
}
