//! The `MqttSink` resource: an external system that rules write to. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::HttpHeader;
use crate::integration::IntegrationStatus;
use crate::reference::{LocalClusterRef, SecretKeyRef, SecretName};
use crate::remote::{RedisSentinel, RemoteTls};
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
    pub struct MqttSinkSpec {
        /// The cluster whose rules use this sink.
        pub cluster_ref: LocalClusterRef,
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
pub enum LineFormat {
    /// JSON Lines, which ClickHouse calls JSONEachRow.
    Json,
    /// InfluxDB line protocol, from `measurement`, `tags`, `fields`, `integers` and `timestamp`.
    Influx,
}

/// The limits of a batch.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Batch {
    /// Maximum messages; default: 500.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub messages_max: Option<u32>,
    /// Maximum bytes, 1Ki to 64Mi; default: 4Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub bytes_max: Option<String>,
    /// Maximum wait for a batch to fill; default: 20ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::short_duration::<0, 60_000>")]
    pub linger: Option<String>,
}

/// An SQL database.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SqlSink {
    /// `host` or `host:port`.
    #[schemars(schema_with = "schema::address")]
    pub address: String,
    /// The name of the database.
    #[schemars(schema_with = "schema::text::<128>")]
    pub database: String,
    /// A Secret with `username`, and with `password` or `tls.crt` and `tls.key`.
    pub credentials_secret_ref: SecretName,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// A Redis server, a Sentinel-managed primary, or a Redis Cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!(has(self.cluster) && self.cluster) || !has(self.sentinel) && (!has(self.database) || self.database == 0)",
     "message": "a Redis Cluster supports no sentinel, and only database 0"},
    {"rule": "has(self.cluster) && self.cluster || has(self.sentinel) || !self.address.contains(',')",
     "message": "several addresses need cluster or sentinel"},
]))]
#[serde(rename_all = "camelCase")]
pub struct RedisSink {
    /// `host` or `host:port`. With `cluster` or `sentinel`, a comma-separated list.
    #[schemars(schema_with = "schema::addresses")]
    pub address: String,
    /// Whether `address` lists Redis Cluster nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster: bool,
    /// Enables Redis Sentinel; `address` then lists the Sentinels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentinel: Option<RedisSentinel>,
    /// The database number.
    #[serde(default)]
    #[schemars(range(min = 0, max = 65_535))]
    pub database: u16,
    /// A Secret with `password` and optionally `username`, or with `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// A Kafka cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KafkaSink {
    /// The bootstrap servers: `host` or `host:port`, separated by commas.
    #[schemars(schema_with = "schema::addresses")]
    pub address: String,
    /// A Secret with `username` and `password` for SASL, or with `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// The SASL mechanism.
    #[serde(default)]
    pub mechanism: SaslMechanism,
    /// How batches are compressed.
    #[serde(default)]
    pub compression: Compression,
    /// Maximum produce request size, 1Ki to 64Mi; default: Kafka's default limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub request_bytes_max: Option<String>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// How batches for Kafka are compressed.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// With gzip.
    Gzip,
    /// With Snappy.
    Snappy,
}

/// The SASL mechanism for Kafka.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SaslMechanism {
    /// PLAIN.
    #[default]
    Plain,
    /// SCRAM-SHA-256.
    ScramSha256,
    /// SCRAM-SHA-512.
    ScramSha512,
}
