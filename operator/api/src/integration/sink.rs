//! The `MqttSink` resource: an external system that rules write to. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretName;
pub use crate::released::{HttpSink, MqttSink, MqttSinkSpec};
use crate::remote::{RedisSentinel, RemoteTls};
use crate::schema;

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
