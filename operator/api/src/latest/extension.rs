//! `MqttExtension`. Pure.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::extension::{
    Grants, Limits, Module, MqttExtensionStatus, OnFailure, filters, settings, texts,
};
use crate::reference::{ClusterRef, SecretName};
use crate::remote::RemoteTls;

crate::crds::cluster_resource! {
    /// A WebAssembly module that implements broker hooks.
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
    #[non_exhaustive]
    pub struct MqttExtensionSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: ClusterRef,
        /// The module source: exactly one of `configMapRef`, `url`, `image` and `file`.
        pub module: Module,
        /// Topic filters for the `publish` and `deliver` hooks; default: `#`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "filters")]
        pub topics: Vec<String>,
        /// Event topics for the `event` hook, as in rules: `$events/client_connected`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "texts::<64>")]
        pub events: Vec<String>,
        /// The `timer` hook's interval in seconds; default: 60.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(range(min = 1, max = 86_400))]
        pub timer_seconds: Option<u32>,
        /// Strings that the module can read, up to 256 KiB in total.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        #[schemars(schema_with = "settings")]
        pub settings: BTreeMap<String, String>,
        /// A Secret with up to 64 entries, which the module can read by their keys.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub secret_ref: Option<SecretName>,
        /// Host services that the module may use; default: none.
        #[serde(default)]
        pub allow: Grants,
        /// TLS settings for the servers in `allow.http`.
        #[serde(default)]
        pub tls: RemoteTls,
        /// Resource limits.
        #[serde(default)]
        pub limits: Limits,
        /// The action when a hook call fails.
        #[serde(default)]
        pub on_failure: OnFailure,
        /// Execution order: lowest first, then by name.
        #[serde(default)]
        pub order: i32,
        /// Whether its topics are closed until it first becomes active, even on a running cluster.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub required: bool,
    }
}
