//! The `MqttExtension` resource: a WebAssembly module that implements broker hooks. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::reference::{ConfigMapKeyRef, LocalClusterRef, SecretKeyRef, SecretName};
use crate::remote::RemoteTls;
use crate::{meta_schema, schema};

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
    pub struct MqttExtensionSpec {
        /// The cluster that this resource belongs to.
        pub cluster_ref: LocalClusterRef,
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

const FUEL_MAX: u32 = 4_000_000_000;

/// The source of a module of up to 16 MiB.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.configMapRef) ? 1 : 0) + (has(self.url) ? 1 : 0) + \
         (has(self.image) ? 1 : 0) + (has(self.file) ? 1 : 0) == 1",
     "message": "a module requires exactly one of configMapRef, url, image and file"},
    {"rule": "!has(self.url) || has(self.sha256)",
     "message": "url needs sha256: specify the digest that sha256sum prints for the module"},
    {"rule": "has(self.image) || !has(self.pullSecrets)",
     "message": "pullSecrets are only for an image: remove them"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Module {
    /// An entry of a ConfigMap's `binaryData`. A ConfigMap holds 1 MiB: use `url` or `image` for a
    /// larger module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_ref: Option<ConfigMapKeyRef>,
    /// A URL that the operator fetches. It needs `sha256`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "url")]
    pub url: Option<String>,
    /// An OCI artefact with its registry's host, as in `registry.example/iot/modbus:1.2` or with
    /// `@sha256:…`. A tag is resolved when this field changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<512>")]
    pub image: Option<String>,
    /// A file path, relative to this manifest's directory. Local mode only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1_024>")]
    pub file: Option<String>,
    /// The module's expected SHA-256, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
    /// `kubernetes.io/dockerconfigjson` Secrets. Matching credentials are tried as by the kubelet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub pull_secrets: Vec<SecretName>,
    /// PEM CA certificates for `url` or `image`, replacing the public CAs; default key: `ca.crt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretKeyRef>,
    /// Allows an `http` URL, and pulls `image` without TLS.
    #[serde(default)]
    pub acknowledge_plaintext: bool,
}

/// The services that an extension may use.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    /// Allows writing log lines.
    #[serde(default)]
    pub log: bool,
    /// Allows exporting up to 32 metrics.
    #[serde(default)]
    pub metrics: bool,
    /// Allows reading and writing connection attributes.
    #[serde(default)]
    pub attributes: bool,
    /// Allows reading the credentials of, and authenticating, users that are not built in.
    #[serde(default)]
    pub logins: bool,
    /// Allows disconnecting any client.
    #[serde(default)]
    pub disconnect: bool,
    /// Topic filters to which the module may publish or redirect messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "filters")]
    pub publish: Vec<String>,
    /// Topic filters whose retained messages the module may read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "filters")]
    pub retained: Vec<String>,
    /// Allowed servers, as `host` or `host:port` for HTTPS, or with `http://` for plain HTTP.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "texts::<272>")]
    pub http: Vec<String>,
    /// The key-value store's size per broker, up to `256Mi`; default: no store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kibibytes_from::<0>")]
    pub store: Option<String>,
}

/// The limits of an extension.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Memory per instance, `64Ki` to `256Mi`; default: `16Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kibibytes_from::<64>")]
    pub memory: Option<String>,
    /// Fuel per call, about one unit per instruction; default: 100,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1_000, max = FUEL_MAX))]
    pub fuel: Option<u32>,
    /// Separately limits the wait for an instance, the call with its HTTP requests, and its
    /// publishes: `10ms` to `5m`; default: `5s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::short_duration::<10, 300_000>")]
    pub timeout: Option<String>,
    /// Instances per broker in addition to one per worker; default: 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub concurrency: Option<u32>,
}

/// The action when a hook call fails.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// Rejects the message, subscription or client.
    #[default]
    Refuse,
    /// Skips the extension and continues.
    Continue,
}

/// The observed state of an extension. A broker's share of the counters resets on restart.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttExtensionStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The abbreviated policy revision at which this generation first became Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The SHA-256 of the running module; unset while brokers differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The hooks that the module exports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<String>,
    /// Total hook calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// Calls that rejected an operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusals: Option<u64>,
    /// Calls that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures: Option<u64>,
    /// The newest failure, with its time and the module's message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Ready, Compiled and Running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}

fn filters(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "array", "items": schema::topic_filter(generator), "maxItems": 64})
}

fn texts<const MAX: u32>(generator: &mut SchemaGenerator) -> Schema {
    let text = schema::text::<MAX>(generator);
    json_schema!({"type": "array", "items": text, "maxItems": 64})
}

fn settings(generator: &mut SchemaGenerator) -> Schema {
    let text = schema::bounded::<262_144>(generator);
    json_schema!({"type": "object", "additionalProperties": text, "maxProperties": 64})
}

fn url(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^https?://[^/?@ ]+([/?][!-~]*)?$')";
    let message = "must be a URL without credentials, as in https://files.example/modbus.wasm";
    schema::string(1, 2_048, &[(rule, message)])
}

fn sha256(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^(sha256:)?[0-9A-Fa-f]{64}$')";
    schema::string(1, 71, &[(rule, "must be 64 hexadecimal digits, as sha256sum prints them")])
}

/// An amount of bytes from `MIN` KiB to 256 MiB.
fn kibibytes_from<const MIN: u32>(_: &mut SchemaGenerator) -> Schema {
    let rule = format!(
        "self.matches('^[0-9]{{1,9}}(k|M|Ki|Mi)?$') && \
         quantity(self).compareTo(quantity('{MIN}Ki')) >= 0 && \
         quantity(self).compareTo(quantity('256Mi')) <= 0"
    );
    let message = format!("must be a whole number of bytes from {MIN}Ki to 256Mi, as in 16Mi");
    schema::string(1, 24, &[(&rule, &message)])
}
