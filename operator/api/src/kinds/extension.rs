//! `MqttExtension`: a WebAssembly module that the brokers call at their hooks. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::reference::{ClusterRef, ConfigMapKeyRef, SecretKeyRef, SecretName};
use crate::remote::RemoteTls;
use crate::schema;

const FUEL_MAX: u32 = 4_000_000_000;

crate::crds::cluster_resource! {
    /// A WebAssembly module that the brokers call at their hooks.
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttExtension",
        plural = "mqttextensions",
        shortname = "mqe",
        status = "MqttExtensionStatus",
        doc = "Runs a WebAssembly module in the brokers, at the events of connections and messages.",
        printcolumn(name = "Calls", type_ = "integer", json_path = ".status.calls"),
        printcolumn(name = "Failures", type_ = "integer", json_path = ".status.failures"),
        printcolumn(name = "Digest", type_ = "string", priority = 1, json_path = ".status.digest"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[serde(rename_all = "camelCase")]
    pub struct MqttExtensionSpec {
        /// The cluster that runs it.
        #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "self == oldSelf",
         "message": "clusterRef can't change: delete this object and create it for the other cluster"},
    ]))]
        pub cluster_ref: ClusterRef,
        /// Where the module comes from: exactly one of `configMapRef`, `url`, `image` and `file`.
        pub module: Module,
        /// The topic filters for the hooks `publish` and `deliver`; default: `#`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "filters")]
        pub topics: Vec<String>,
        /// The events for the hook `event`, as rules name them: `$events/client_connected`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schemars(schema_with = "texts::<64>")]
        pub events: Vec<String>,
        /// The seconds between two calls of the hook `timer`; default: 60.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(range(min = 1, max = 86_400))]
        pub timer_seconds: Option<u32>,
        /// Texts that the module can read, of 256 KiB together.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        #[schemars(schema_with = "settings")]
        pub settings: BTreeMap<String, String>,
        /// A Secret with up to 64 entries, which the module can read by their keys.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub secret_ref: Option<SecretName>,
        /// What the module may do beside answering. By default nothing.
        #[serde(default)]
        pub allow: Grants,
        /// How the servers of `allow.http` are verified.
        #[serde(default)]
        pub tls: RemoteTls,
        /// What one call may use.
        #[serde(default)]
        pub limits: Limits,
        /// What follows when a call fails.
        #[serde(default)]
        pub on_failure: OnFailure,
        /// Extensions run from the lowest order to the highest, and then by name.
        #[serde(default)]
        pub order: i32,
    }
}

/// The source of a module of up to 16 MiB.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.configMapRef) ? 1 : 0) + (has(self.url) ? 1 : 0) + \
         (has(self.image) ? 1 : 0) + (has(self.file) ? 1 : 0) == 1",
     "message": "a module takes exactly one of configMapRef, url, image and file"},
    {"rule": "!has(self.url) || has(self.sha256)",
     "message": "url needs sha256: give the digest that sha256sum prints for the module"},
    {"rule": "has(self.image) || !has(self.pullSecrets)",
     "message": "pullSecrets are only for an image: leave them out"},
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
    /// A file, relative to the folder of the manifests. Only laptop mode reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1_024>")]
    pub file: Option<String>,
    /// The SHA-256 that the module must have, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
    /// Secrets of the type `kubernetes.io/dockerconfigjson`. The first login for the registry counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub pull_secrets: Vec<SecretName>,
    /// Trust anchors in PEM for `url` or `image`, in place of the public CAs; default key: `ca.crt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretKeyRef>,
    /// Allows a `url` with `http`, and asks the registry of `image` without TLS.
    #[serde(default)]
    pub acknowledge_plaintext: bool,
}

/// The services that an extension may use.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    /// It may write lines to the log.
    #[serde(default)]
    pub log: bool,
    /// It may keep up to 32 numbers, which become metrics.
    #[serde(default)]
    pub metrics: bool,
    /// It may read and write the attributes of connections.
    #[serde(default)]
    pub attributes: bool,
    /// It sees the credentials of users without a record, and may let them in.
    #[serde(default)]
    pub logins: bool,
    /// It may disconnect any client.
    #[serde(default)]
    pub disconnect: bool,
    /// Topic filters. It may publish to these topics, and move messages to them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "filters")]
    pub publish: Vec<String>,
    /// Topic filters whose retained messages it may read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "filters")]
    pub retained: Vec<String>,
    /// Servers that it may call, as `host` or `host:port` for HTTPS, or with `http://` for plain HTTP.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "texts::<272>")]
    pub http: Vec<String>,
    /// The size of its key-value store on each broker, up to `256Mi`; default: it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kibibytes_from::<0>")]
    pub store: Option<String>,
}

/// The limits of an extension.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The memory of one instance, `64Ki` to `256Mi`; default: `16Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kibibytes_from::<64>")]
    pub memory: Option<String>,
    /// The fuel of one call, about one unit for each instruction; default: 100,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1_000, max = FUEL_MAX))]
    pub fuel: Option<u32>,
    /// The time of one call with all its waits, `10ms` to `5m`; default: `5s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "timeout")]
    pub timeout: Option<String>,
    /// The instances on a broker beside one for each worker; default: 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub concurrency: Option<u32>,
}

/// What follows when a call fails.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// The message, subscription or client is refused.
    #[default]
    Refuse,
    /// It goes on as if the extension were not there.
    Continue,
}

/// The state of an extension. A broker's share of the counters starts at 0 when it restarts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MqttExtensionStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The policy revision with which this generation first became Ready, short.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The SHA-256 of the module that the brokers run. It is absent while they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The hooks of that module.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<String>,
    /// Calls of its hooks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// Calls that refused something.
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
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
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

fn timeout(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^([0-9]{1,6}(ms|s|m))+$') && duration(self) >= duration('10ms') && \
                duration(self) <= duration('300s')";
    schema::string(1, 32, &[(rule, "must be a duration from 10ms to 5m, as in 500ms or 5s")])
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
