//! `MqttSink`. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::HttpHeader;
use crate::integration::IntegrationStatus;
use crate::integration::sink::{Batch, KafkaSink, RedisSink, SqlSink};
use crate::reference::{ClusterRef, SecretKeyRef, SecretName};
use crate::remote::RemoteTls;
use crate::schema;

crate::crds::cluster_resource! {
    /// Connection settings for an external system.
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
    #[schemars(extend("x-kubernetes-validations" = [
        {"rule": "(has(self.postgresql) ? 1 : 0) + (has(self.mysql) ? 1 : 0) + (has(self.redis) ? 1 : 0) + (has(self.kafka) ? 1 : 0) + (has(self.http) ? 1 : 0) == 1",
         "message": "a sink requires exactly one of postgresql, mysql, redis, kafka and http"},
    ]))]
    #[serde(rename_all = "camelCase")]
    #[non_exhaustive]
    pub struct MqttSinkSpec {
        /// The cluster whose rules use this sink.
        pub cluster_ref: ClusterRef,
        /// PostgreSQL.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub postgresql: Option<SqlSink>,
        /// MySQL or MariaDB.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub mysql: Option<SqlSink>,
        /// Redis.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub redis: Option<RedisSink>,
        /// Kafka.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub kafka: Option<KafkaSink>,
        /// A web service.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub http: Option<HttpSink>,
        /// A batch is written when it reaches one of these limits.
        #[serde(default)]
        pub batch: Batch,
        /// Maximum connections per broker; default: 4.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(range(min = 1, max = 256))]
        pub connections_max: Option<u16>,
        /// The connect and request timeout; default: 15s.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(schema_with = "schema::duration_within::<1, 600>")]
        pub timeout: Option<String>,
    }
}

/// A web service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HttpSink {
    /// The base URL, to which an action's path is appended. `http://` needs `tls.mode: Disable`.
    #[schemars(schema_with = "schema::url")]
    pub url: String,
    /// A Secret with `username` and `password` for Basic authentication, or with `tls.crt` and
    /// `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// A token for `Authorization: Bearer`; default key: `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token_secret_ref: Option<SecretKeyRef>,
    /// Appended to each request's query, percent-encoded: `key=VALUE`; default key: `query`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query_secret_ref: Option<SecretKeyRef>,
    /// Additional request headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 0, max = 16))]
    pub headers: Vec<HttpHeader>,
    /// Whether to batch bodies into one request, as a JSON array.
    #[serde(default)]
    pub json_array: bool,
    /// Batches JSON bodies into one request, as lines in this format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lines: Option<LineFormat>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The format of the lines in a batched HTTP request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum LineFormat {
    /// JSON Lines, which ClickHouse calls JSONEachRow.
    Json,
    /// InfluxDB line protocol, from `measurement`, `tags`, `fields`, `integers` and `timestamp`.
    Influx,
}
