//! `MqttSink`, as released in 0.2.0. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::HttpHeader;
use crate::integration::IntegrationStatus;
use crate::integration::sink::{Batch, KafkaSink, RedisSink, SqlSink};
use crate::reference::{ClusterRef, SecretKeyRef, SecretName};
use crate::remote::RemoteTls;

crate::crds::cluster_resource! {
    /// Superseded by [`crate::latest::MqttSinkSpec`].
    #[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
    #[kube(
        kind = "MqttSink",
        plural = "mqttsinks",
        shortname = "mqs",
        status = "IntegrationStatus",
        doc = "A database, Kafka or a web service that MqttRules write to.",
        printcolumn(name = "Delivered", type_ = "integer", json_path = ".status.delivered"),
        printcolumn(name = "Failed", type_ = "integer", json_path = ".status.failed"),
        printcolumn(name = "Error", type_ = "string", priority = 1, json_path = ".status.lastError"),
    )]
    #[serde(rename_all = "camelCase")]
    #[schemars(with = "crate::latest::MqttSinkSpec", description = "Connection settings for an external system.")]
    pub struct MqttSinkSpec {
        pub cluster_ref: ClusterRef,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub postgresql: Option<SqlSink>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub mysql: Option<SqlSink>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub redis: Option<RedisSink>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub kafka: Option<KafkaSink>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub http: Option<HttpSink>,
        #[serde(default)]
        pub batch: Batch,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub connections_max: Option<u16>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub timeout: Option<String>,
    }
}

/// Superseded by [`crate::latest::HttpSink`].
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::HttpSink", description = "A web service.")]
pub struct HttpSink {
    pub url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<HttpHeader>,
    #[serde(default)]
    pub json_array: bool,
    #[serde(default)]
    pub tls: RemoteTls,
}
