//! `[[sink]]`: connection settings for an external system that rules write to. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;

/// A sink. It has exactly one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SinkSpec {
    /// Unique among sinks: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// Maximum connections, 1 to 256; default: 4.
    pub connections_max: u16,
    /// The connect and request timeout, 1 to 600,000; default: 15,000.
    pub timeout_milliseconds: u32,
    /// Batch limits.
    pub batch: BatchSpec,
    /// PostgreSQL.
    pub postgresql: Option<SqlSink>,
    /// MySQL or MariaDB.
    pub mysql: Option<SqlSink>,
    /// Redis.
    pub redis: Option<RedisSink>,
    /// Kafka.
    pub kafka: Option<KafkaSink>,
    /// A web service.
    pub http: Option<HttpSink>,
}

impl Default for SinkSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            connections_max: 4,
            timeout_milliseconds: 15_000,
            batch: BatchSpec::default(),
            postgresql: None,
            mysql: None,
            redis: None,
            kafka: None,
            http: None,
        }
    }
}

impl SinkSpec {
    /// The target; `None` unless there is exactly one.
    pub fn target(&self) -> Option<SinkTarget<'_>> {
        let targets = [
            self.postgresql.as_ref().map(SinkTarget::Postgresql),
            self.mysql.as_ref().map(SinkTarget::Mysql),
            self.redis.as_ref().map(SinkTarget::Redis),
            self.kafka.as_ref().map(SinkTarget::Kafka),
            self.http.as_ref().map(SinkTarget::Http),
        ];
        let mut targets = targets.into_iter().flatten();
        targets.next().filter(|_| targets.next().is_none())
    }

    /// The type of the target; `None` unless there is exactly one.
    pub fn kind(&self) -> Option<SinkKind> {
        Some(match self.target()? {
            SinkTarget::Postgresql(_) => SinkKind::Postgresql,
            SinkTarget::Mysql(_) => SinkKind::Mysql,
            SinkTarget::Redis(_) => SinkKind::Redis,
            SinkTarget::Kafka(_) => SinkKind::Kafka,
            SinkTarget::Http(_) => SinkKind::Http,
        })
    }

    /// Every secret, in a fixed order.
    pub fn secrets_mut(&mut self) -> Vec<&mut Secret> {
        let sql = self.postgresql.iter_mut().chain(&mut self.mysql);
        let logins = sql
            .map(|sql| [&mut sql.username, &mut sql.password])
            .chain(self.redis.iter_mut().flat_map(|redis| {
                let sentinel = redis.sentinel.as_mut().map(|s| [&mut s.username, &mut s.password]);
                [[&mut redis.username, &mut redis.password]].into_iter().chain(sentinel)
            }))
            .chain(self.kafka.iter_mut().map(|kafka| [&mut kafka.username, &mut kafka.password]));
        let mut secrets: Vec<_> = logins.flatten().flatten().collect();
        if let Some(http) = &mut self.http {
            let login = [&mut http.username, &mut http.password, &mut http.bearer_token];
            secrets.extend(login.into_iter().flatten().chain(http.headers.values_mut()));
            secrets.extend(&mut http.query);
        }
        secrets
    }
}

/// The target of a sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SinkTarget<'a> {
    /// PostgreSQL.
    Postgresql(&'a SqlSink),
    /// MySQL or MariaDB.
    Mysql(&'a SqlSink),
    /// Redis.
    Redis(&'a RedisSink),
    /// Kafka.
    Kafka(&'a KafkaSink),
    /// A web service.
    Http(&'a HttpSink),
}

/// The type of a sink's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SinkKind {
    /// PostgreSQL.
    Postgresql,
    /// MySQL or MariaDB.
    Mysql,
    /// Redis.
    Redis,
    /// Kafka.
    Kafka,
    /// A web service.
    Http,
}

impl SinkKind {
    /// The key of the target's table.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Postgresql => "postgresql",
            Self::Mysql => "mysql",
            Self::Redis => "redis",
            Self::Kafka => "kafka",
            Self::Http => "http",
        }
    }
}

/// `[sink.batch]`. A batch is written when it reaches one of these limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BatchSpec {
    /// Maximum messages, 1 to 10,000; default: 500.
    pub messages_max: u32,
    /// Maximum bytes, 1 KiB to 64 MiB; default: 4 MiB.
    pub bytes_max: u32,
    /// Maximum wait for a batch to fill, 0 to 60,000; default: 20.
    pub linger_milliseconds: u32,
}

impl Default for BatchSpec {
    fn default() -> Self {
        Self { messages_max: 500, bytes_max: 4 << 20, linger_milliseconds: 20 }
    }
}

/// `[sink.postgresql]` and `[sink.mysql]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SqlSink {
    /// `host`, `host:port`, or a Unix socket's absolute path (PostgreSQL: or its directory).
    pub address: String,
    /// The name of the database.
    pub database: String,
    /// The database username; required.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// TLS settings; not used with a Unix socket.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// `[sink.redis]`: Redis connection settings, also used by the identity provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RedisSink {
    /// `host` or `host:port`. With `cluster` or `sentinel`, up to 16, separated by commas.
    pub address: String,
    /// Whether `address` lists Redis Cluster nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: bool,
    /// Enables Redis Sentinel; `address` then lists the Sentinels.
    #[serde(skip_serializing_if = "is_default")]
    pub sentinel: Option<RedisSentinel>,
    /// The database number.
    pub database: u16,
    /// The Redis username; if unset, the default user.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

impl RedisSink {
    /// The parts of `address`.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.address.split([',', ' ']).filter(|address| !address.is_empty())
    }
}

/// Redis Sentinel settings for discovering the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RedisSentinel {
    /// The name under which the Sentinels monitor the primary.
    pub primary: String,
    /// The Sentinel username; if unset, the default user.
    pub username: Option<Secret>,
    /// The Sentinel password; default: no authentication.
    pub password: Option<Secret>,
}

/// `[sink.kafka]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KafkaSink {
    /// The bootstrap servers, each `host` or `host:port`; 1 to 16.
    #[serde(alias = "address", deserialize_with = "super::words")]
    pub addresses: Vec<String>,
    /// The SASL user; default: no SASL.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// The SASL mechanism.
    pub mechanism: SaslMechanism,
    /// How batches are compressed.
    pub compression: KafkaCompression,
    /// Maximum produce request size, 1 KiB to 64 MiB; default: Kafka's default limit.
    pub request_bytes_max: Option<u32>,
    /// TLS settings for the connections.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// How Kafka's record batches are compressed.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum KafkaCompression {
    /// No compression.
    #[default]
    None,
    /// With gzip.
    Gzip,
    /// With Snappy.
    Snappy,
}

/// The SASL mechanism for Kafka.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SaslMechanism {
    /// PLAIN.
    #[default]
    #[serde(alias = "PLAIN")]
    Plain,
    /// SCRAM-SHA-256.
    #[serde(alias = "SCRAM-SHA-256")]
    ScramSha256,
    /// SCRAM-SHA-512.
    #[serde(alias = "SCRAM-SHA-512")]
    ScramSha512,
}

/// `[sink.http]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSink {
    /// The base URL, to which an action's path is appended.
    pub url: String,
    /// The Basic authentication username.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// Sent as `Authorization: Bearer …`.
    pub bearer_token: Option<Secret>,
    /// Appended to each request's query, percent-encoded: `key=VALUE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<Secret>,
    /// Whether to batch bodies into one request, as a JSON array.
    pub json_array: bool,
    /// Batches JSON bodies into one request, as lines in this format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lines: Option<LineFormat>,
    /// Additional request headers.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: BTreeMap<String, Secret>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// The format of the lines in a batched HTTP request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LineFormat {
    /// JSON Lines, which ClickHouse calls JSONEachRow.
    #[serde(alias = "Json")]
    Json,
    /// InfluxDB line protocol, from `measurement`, `tags`, `fields`, `integers` and `timestamp`.
    #[serde(alias = "Influx")]
    Influx,
}
