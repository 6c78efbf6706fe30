//! `MqttSchema`, as released in 0.2.0. Pure.

use std::collections::BTreeSet;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::schema::{Behaviour, Compatibility, MqttSchemaStatus, OnFailure, Version};
use crate::reference::ClusterRef;

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttSchemaSpec`].
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttSchema",
        plural = "mqttschemas",
        shortname = "mqsc",
        status = "MqttSchemaStatus",
        doc = "Validates message payloads on selected topics before delivery.",
        printcolumn(name = "Action", type_ = "string", json_path = ".spec.onFailure.action"),
        printcolumn(name = "Passed", type_ = "integer", json_path = ".status.passed"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(
            name = "Failure",
            type_ = "string",
            priority = 1,
            json_path = ".status.lastFailure.reason"
        ),
    )]
    #[serde(rename_all = "camelCase")]
    #[schemars(with = "crate::latest::MqttSchemaSpec", description = "A payload schema for a set of topics.")]
    pub struct MqttSchemaSpec {
        pub cluster_ref: ClusterRef,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub topics: Vec<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub versions: Vec<Version>,
        #[serde(default)]
        pub compatibility: Compatibility,
        #[serde(default)]
        pub on_failure: OnFailure,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub transform: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub behaviour: Option<Behaviour>,
    }
}

impl MqttSchemaSpec {
    /// The names of the ConfigMaps that its versions refer to.
    #[must_use]
    pub fn config_maps(&self) -> BTreeSet<&str> {
        crate::kinds::schema::config_maps(&self.versions)
    }
}
