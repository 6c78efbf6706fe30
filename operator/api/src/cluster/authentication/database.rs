//! Settings of the SQL and Redis identity providers. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretName;
use crate::remote::{RedisSentinel, RemoteTls};
use crate::schema;

/// Password hashes in an SQL database.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SqlSource {
    /// `host` or `host:port`.
    #[schemars(schema_with = "schema::address")]
    pub address: String,
    /// The name of the database.
    #[schemars(schema_with = "schema::text::<128>")]
    pub database: String,
    /// A Secret with the brokers' `username` and `password`. With a client certificate the password
    /// is optional.
    pub credentials_secret_ref: SecretName,
    /// Selects a user's `password_hash`, and optionally `groups`, quotas and an expiry. `$1`
    /// (MySQL: `?`) is the username.
    #[schemars(schema_with = "schema::text::<4096>")]
    pub query: String,
    /// For mosquitto-go-auth: whether only the first row of `query` is used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub first_row: bool,
    /// Selects a count or a boolean. A user with a count above 0, or true, may use every topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<4096>")]
    pub superuser_query: Option<String>,
    /// For mosquitto-go-auth: selects topic filters by username and access. With `emqxFields`, it can
    /// instead select the rows of an EMQX authoriser by username.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<4096>")]
    pub acl_query: Option<String>,
    /// For mosquitto-go-auth: the salt encoding of `PBKDF2$` hashes.
    #[serde(default)]
    pub salt_encoding: SaltEncoding,
    /// Maximum connections per broker; default: 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections_max: Option<u16>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// Password hashes in Redis.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.key) || self.key.contains('{username}')",
     "message": "key must contain the {username} placeholder"},
    {"rule": "!(has(self.cluster) && self.cluster) || !has(self.sentinel) && (!has(self.database) || self.database == 0)",
     "message": "a Redis Cluster supports no sentinel, and only database 0"},
    {"rule": "has(self.cluster) && self.cluster || has(self.sentinel) || !self.address.contains(',')",
     "message": "several addresses need cluster or sentinel"},
]))]
#[serde(rename_all = "camelCase")]
pub struct RedisSource {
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
    /// A Secret with the brokers' `password`, and optionally their `username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// The key template; default: `mqtt_user:{username}`, or `{username}` in the GoAuth layout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub key: Option<String>,
    /// How users are stored.
    #[serde(default)]
    pub layout: RedisLayout,
    /// For mosquitto-go-auth: whether `KEY:su` is read.
    #[serde(default)]
    pub superusers: bool,
    /// For mosquitto-go-auth: whether the sets `KEY:racls`, `common:racls` and the like are read.
    #[serde(default)]
    pub acls: bool,
    /// For mosquitto-go-auth: the salt encoding of `PBKDF2$` hashes.
    #[serde(default)]
    pub salt_encoding: SaltEncoding,
    /// Maximum connections per broker; default: 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections_max: Option<u16>,
    /// TLS settings. TLS is enabled by default.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// How Redis stores a user.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RedisLayout {
    /// A Redis hash with the fields `password_hash`, `groups` and so on.
    #[default]
    Hash,
    /// A string that contains the password hash.
    GoAuth,
}

/// The salt encoding of mosquitto-go-auth's `PBKDF2$` hashes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SaltEncoding {
    /// Base64.
    #[default]
    Base64,
    /// UTF-8 text.
    Utf8,
}
