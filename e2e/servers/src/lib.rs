//! Real databases, LDAP servers and identity providers on loopback, for tests and benchmarks. Also
//! broker cluster certificates and Kubernetes objects.
//!
//! Every function blocks, and panics if its server fails.

mod databases;
mod http_servers;
mod kafka;
mod minio;
mod objects;
mod oidc;
mod pki;
mod proxy;
mod redis;
mod server;
mod slapd;
mod web;

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::{hmac, pbkdf2};

pub use databases::{MariaDb, Postgres};
pub use http_servers::HttpServer;
pub use kafka::{Kafka, KafkaAdmin};
pub use minio::Minio;
pub use objects::{condition, manifest, secret_value, summary, watched_secret};
pub use oidc::Oidc;
pub use pki::{CLUSTER_ID, Pki, tls_paths};
pub use proxy::Proxy;
pub use redis::{Redis, RedisCluster, RedisSentinels};
pub use server::Server;
pub use slapd::Slapd;
pub use web::{Request, Web};

/// The broker's user at the SQL servers and at Kafka.
pub const USER: &str = "broker";
/// The broker's password at every server.
pub const PASSWORD: &str = "broker-secret";
/// The database at the SQL servers.
pub const DATABASE: &str = "fleet";

/// A `$7$` hash with one iteration.
pub fn hash(password: &str) -> String {
    let (salt, mut key) = (b"twelve bytes", [0; 64]);
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA512,
        NonZeroU32::MIN,
        salt,
        password.as_bytes(),
        &mut key,
    );
    format!("$7$1${}${}", BASE64_STANDARD.encode(salt), BASE64_STANDARD.encode(key))
}

/// A token that is signed with a shared secret.
pub fn hs256(secret: &str, claims: &serde_json::Value) -> String {
    let parts = [r#"{"alg":"HS256"}"#, &claims.to_string()];
    let message = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message.as_bytes());
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(tag))
}
