//! Sources that hold password hashes: PostgreSQL, MySQL and Redis. Pure.

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::remote::{RemoteTls, Secret};
use crate::{RedisSentinel, RedisSink};

/// `[authentication.postgresql]` and `[authentication.mysql]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SqlSource {
    /// `host`, `host:port`, or the absolute path of a Unix socket (PostgreSQL: also of its folder).
    pub address: String,
    /// The name of the database.
    pub database: String,
    /// The broker's user at the server; required.
    pub username: Option<Secret>,
    /// That user's password.
    pub password: Option<Secret>,
    /// Selects a user's password hash, and optionally groups, quotas and an expiry. `$1`
    /// (MySQL: every `?`) is the user name.
    pub query: String,
    /// For mosquitto-go-auth: whether the first row of `query` counts alone.
    #[serde(skip_serializing_if = "is_default")]
    pub first_row: bool,
    /// For mosquitto-go-auth: selects a count. A user with a count above 0 may use every topic.
    pub superuser_query: Option<String>,
    /// For mosquitto-go-auth: selects topic filters by user name and access (1, 2 or 4).
    pub acl_query: Option<String>,
    /// For mosquitto-go-auth: how the salt of a `PBKDF2$` hash is written.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Most connections of one broker, 1 to 256; absent: 4.
    pub connections_max: Option<u16>,
    /// TLS towards the server. A Unix socket has none.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// `[authentication.redis]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RedisSource {
    /// `host` or `host:port`. With `cluster` or `sentinel`, up to 16 with commas between them.
    pub address: String,
    /// Whether the addresses are those of nodes of a Redis Cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: bool,
    /// With this, the addresses are those of Sentinels.
    #[serde(skip_serializing_if = "is_default")]
    pub sentinel: Option<RedisSentinel>,
    /// The number of the database.
    #[serde(skip_serializing_if = "is_default")]
    pub database: u16,
    /// The broker's user at the server; absent: the default user.
    pub username: Option<Secret>,
    /// That user's password.
    pub password: Option<Secret>,
    /// A user's key, with `{username}`; absent: `mqtt_user:{username}`, or `{username}` in the
    /// layout of mosquitto-go-auth.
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
    /// For mosquitto-go-auth: how the salt of a `PBKDF2$` hash is written.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// Most connections of one broker, 1 to 256; absent: 4.
    pub connections_max: Option<u16>,
    /// TLS towards the server.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

impl RedisSource {
    /// Its servers and its login.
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
    /// A string that is the password hash.
    GoAuth,
}

/// How mosquitto-go-auth wrote the salt of a `PBKDF2$` hash.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SaltEncoding {
    /// In base 64.
    #[default]
    Base64,
    /// As text.
    Utf8,
}
