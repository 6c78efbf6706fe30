//! `MqttExtension`, as released in 0.2.0. Pure.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::extension::{Grants, Limits, Module, MqttExtensionStatus, OnFailure};
use crate::reference::{ClusterRef, SecretName};
use crate::remote::RemoteTls;

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttExtensionSpec`].
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttExtension",
        plural = "mqttextensions",
        shortname = "mqe",
        status = "MqttExtensionStatus",
        doc = "Runs a WebAssembly module in the brokers on connection and message events.",
        printcolumn(name = "Calls", type_ = "integer", json_path = ".status.calls"),
        printcolumn(name = "Failures", type_ = "integer", json_path = ".status.failures"),
        printcolumn(name = "Digest", type_ = "string", priority = 1, json_path = ".status.digest"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[serde(rename_all = "camelCase")]
    #[schemars(with = "crate::latest::MqttExtensionSpec", description = "A WebAssembly module that implements broker hooks.")]
    pub struct MqttExtensionSpec {
        pub cluster_ref: ClusterRef,
        pub module: Module,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub topics: Vec<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub events: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub timer_seconds: Option<u32>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub settings: BTreeMap<String, String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub secret_ref: Option<SecretName>,
        #[serde(default)]
        pub allow: Grants,
        #[serde(default)]
        pub tls: RemoteTls,
        #[serde(default)]
        pub limits: Limits,
        #[serde(default)]
        pub on_failure: OnFailure,
        #[serde(default)]
        pub order: i32,
    }
}
