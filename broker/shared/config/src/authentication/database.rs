//! Settings of the database identity providers: PostgreSQL, MySQL and Redis. Pure.

use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;
use crate::{RedisSentinel, RedisSink};

/// `[authentication.postgresql]` and `[authentication.mysql]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SqlSource {
    /// `host`, `host:port`, or a Unix socket's absolute path (PostgreSQL: or its directory).
    pub address: String,
    /// The name of the database.
    pub database: String,
    /// The database username; required.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// Selects a user's password hash, and optionally groups, quotas and an expiry. `$1` (MySQL:
    /// every `?`) is the username.
    pub query: String,
    /// For mosquitto-go-auth: whether only the first row of `query` is used.
    #[serde(skip_serializing_if = "is_default")]
    pub first_row: bool,
    /// Selects a count or a boolean. A user with a count above 0, or true, may use every topic.
    pub superuser_query: Option<String>,
    /// For mosquitto-go-auth: selects topic filters by username and access (1, 2 or 4). With
    /// `emqx_fields`, it can instead select the rows of an EMQX authoriser by username.
    pub acl_query: Option<String>,
    /// For mosquitto-go-auth: the salt encoding of `PBKDF2$` hashes.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Maximum connections per broker, 1 to 256; default: 4.
    pub connections_max: Option<u16>,
    /// TLS settings; not used with a Unix socket.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// `[authentication.redis]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RedisSource {
    /// `host` or `host:port`. With `cluster` or `sentinel`, up to 16, separated by commas.
    pub address: String,
    /// Whether `address` lists Redis Cluster nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: bool,
    /// Enables Redis Sentinel; `address` then lists the Sentinels.
    #[serde(skip_serializing_if = "is_default")]
    pub sentinel: Option<RedisSentinel>,
    /// The database number.
    #[serde(skip_serializing_if = "is_default")]
    pub database: u16,
    /// The Redis username; if unset, the default user.
    pub username: Option<Secret>,
    /// The password for `username`.
    pub password: Option<Secret>,
    /// The key template for a user; default: `mqtt_user:{username}`, or `{username}` in the
    /// mosquitto-go-auth layout.
    pub key: Option<String>,
    /// How users are stored.
    #[serde(skip_serializing_if = "is_default")]
    pub layout: RedisLayout,
    /// For mosquitto-go-auth: whether `KEY:su` is read.
    #[serde(skip_serializing_if = "is_default")]
    pub superusers: bool,
    /// For mosquitto-go-auth: whether the sets `KEY:racls`, `common:racls` and the like are read.
    #[serde(skip_serializing_if = "is_default")]
    pub acls: bool,
    /// For mosquitto-go-auth: the salt encoding of `PBKDF2$` hashes.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Maximum connections per broker, 1 to 256; default: 4.
    pub connections_max: Option<u16>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

impl RedisSource {
    /// Returns the connection settings and credentials.
    pub fn servers(&self) -> RedisSink {
        let Self { address, cluster, sentinel, database, username, password, tls, .. } =
            self.clone();
        RedisSink { address, cluster, sentinel, database, username, password, tls }
    }
}

/// How Redis stores a user.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RedisLayout {
    /// A Redis hash with the fields `password_hash`, `groups` and so on.
    #[default]
    Hash,
    /// A string that contains the password hash.
    GoAuth,
}

/// The salt encoding of mosquitto-go-auth's `PBKDF2$` hashes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SaltEncoding {
    /// Base64.
    #[default]
    Base64,
    /// UTF-8 text.
    Utf8,
}
