//! Validation helpers and errors shared by identity providers and integrations. Pure.
//!
//! The errors never include the value, which might be a secret.

use std::fmt;

use crate::RedisSink;
use crate::key_path::{KeyPath, Step};
use crate::outbound_connection::{RemoteTls, Secret, host_and_port};
use crate::topic_rules::wildcards;

pub(crate) const ADDRESSES_MAX: usize = 16;
const FILTERS_MAX: usize = 64;
/// First topic levels that never reach a schema or an extension.
const RESERVED_ROOTS: [&str; 7] =
    ["$share", "$queue", "$exclusive", "$delayed", "$events", "$SYS", "$CONTROL"];

/// The reason that a key is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyErrorCause {
    /// A rule's SQL is invalid: position and cause.
    Sql(String),
    /// An action refers to a missing sink.
    NoSink(String),
    /// An action refers to a missing bridge.
    NoBridge(String),
    /// A rule refers to a missing stream.
    NoStream(String),
    /// A URL has credentials, or lacks TLS.
    UnsafeUrl,
    /// An address requires TLS, but the mode disables it.
    TlsDisabled,
    /// Any other invalid value, with a suggested fix.
    Value(String),
}

impl KeyErrorCause {
    /// Returns the suggested fix. `disable` is the user's spelling of the mode that disables TLS.
    #[must_use]
    pub fn advice(&self, disable: &str) -> String {
        match self {
            Self::Sql(advice) | Self::Value(advice) => advice.clone(),
            Self::NoSink(name) => {
                format!("there is no sink {name:?}: create it, or correct the name")
            }
            Self::NoBridge(name) => {
                format!("there is no bridge {name:?}: create it, or correct the name")
            }
            Self::NoStream(name) => {
                format!("there is no stream {name:?}: create it, or correct the name")
            }
            Self::UnsafeUrl => format!(
                "use an https:// URL without credentials; http:// to another machine needs \
                 tls.mode {disable}"
            ),
            Self::TlsDisabled => format!("remove {disable}, or use mqtt:// or ws://"),
        }
    }
}

impl fmt::Display for KeyErrorCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.advice("\"disable\""))
    }
}

/// A validation error for one key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {cause}")]
pub struct KeyError {
    /// The key.
    pub path: KeyPath,
    /// The cause.
    pub cause: KeyErrorCause,
}

impl KeyError {
    /// Creates an invalid value error with a suggested fix.
    pub fn new(path: impl Into<KeyPath>, advice: impl fmt::Display) -> Self {
        Self { path: path.into(), cause: KeyErrorCause::Value(advice.to_string()) }
    }

    /// Adds the kind and name of the enclosing entry.
    #[must_use]
    pub fn for_entry(self, kind: &'static str, name: &str) -> EntryError {
        EntryError { kind, name: name.to_owned(), error: self }
    }
}

/// A validation error in an identity provider, rule, sink or bridge.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {name:?}, {error}")]
pub struct EntryError {
    /// The entry's TOML array: `authentication`, `rule`, `sink` or `bridge`.
    pub kind: &'static str,
    /// The entry's name.
    pub name: String,
    /// The error, with a path relative to the entry.
    pub error: KeyError,
}

pub(crate) type Checked = Result<(), KeyError>;

/// The table whose keys are being checked; by default the entry itself.
#[derive(Default)]
pub(crate) struct Table(pub(crate) KeyPath);

impl Table {
    pub(crate) fn subtable(&self, key: &'static str) -> Self {
        Self(self.0.join(key))
    }

    pub(crate) fn item(&self, list: &'static str, index: usize) -> Self {
        Self(self.0.join(list).join(Step::Index(index)))
    }

    pub(crate) fn require(&self, holds: bool, key: &'static str, advice: &str) -> Checked {
        self.require_or(holds, key, KeyErrorCause::Value(advice.to_owned()))
    }

    pub(crate) fn require_or(
        &self,
        holds: bool,
        key: &'static str,
        cause: KeyErrorCause,
    ) -> Checked {
        if holds { Ok(()) } else { Err(KeyError { path: self.0.join(key), cause }) }
    }

    pub(crate) fn check_range(
        &self,
        key: &'static str,
        value: Option<impl Into<u64>>,
        min: u32,
        max: u32,
    ) -> Checked {
        let holds = value.is_none_or(|value| (u64::from(min)..=max.into()).contains(&value.into()));
        self.require(holds, key, &format!("use a number from {min} to {max}"))
    }

    /// Validates up to 64 topic filters. `why` is appended to the error for a reserved topic.
    pub(crate) fn check_filters(
        &self,
        key: &'static str,
        filters: &[String],
        why: &str,
    ) -> Checked {
        let advice = format!("specify at most {FILTERS_MAX} topic filters; use wildcards");
        self.require(filters.len() <= FILTERS_MAX, key, &advice)?;
        for (number, filter) in (1..).zip(filters) {
            let advice = format!(
                "entry {number} must be a topic filter of 1 to 1024 bytes, with + and # only as \
                 whole levels and # only at the end"
            );
            self.require(wildcards(filter).is_some(), key, &advice)?;
            let root = filter.split('/').next().unwrap_or_default();
            let advice = format!("use a filter without {root}: {why}");
            self.require(!RESERVED_ROOTS.contains(&root), key, &advice)?;
        }
        Ok(())
    }

    pub(crate) fn check_url(
        &self,
        key: &'static str,
        url: Option<&str>,
        tls: &RemoteTls,
    ) -> Checked {
        self.require_or(url.is_none_or(|url| tls.allows_url(url)), key, KeyErrorCause::UnsafeUrl)
    }

    pub(crate) fn check_tls(&self, tls: &RemoteTls) -> Checked {
        let is_pair = tls.certificate_file.is_some() == tls.key_file.is_some();
        self.require(is_pair, "tls", "set both certificate_file and key_file, or neither")
    }

    pub(crate) fn check_headers<'n>(&self, mut names: impl Iterator<Item = &'n String>) -> Checked {
        let is_name = |name: &String| {
            !name.is_empty()
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        };
        self.require(names.all(is_name), "headers", "use letters, digits and \"-\" in names")
    }

    pub(crate) fn check_redis_servers(&self, redis: &RedisSink) -> Checked {
        let count_max = if redis.cluster || redis.sentinel.is_some() { ADDRESSES_MAX } else { 1 };
        let holds = (1..=count_max).contains(&redis.addresses().count())
            && redis.addresses().all(|address| host_and_port(address, 1).is_some());
        let advice =
            format!("must be host or host:port; cluster and sentinel accept up to {ADDRESSES_MAX}");
        self.require(holds, "address", &advice)?;
        let advice = "specify the user's password";
        self.require(redis.username.is_none() || redis.password.is_some(), "password", advice)?;
        self.require(!redis.cluster || redis.database == 0, "database", "use 0 with a cluster")?;
        if let Some(sentinel) = &redis.sentinel {
            self.require(!redis.cluster, "sentinel", "set either cluster or sentinel")?;
            let is_whole = sentinel.username.is_none() || sentinel.password.is_some();
            self.require(is_whole, "sentinel.password", advice)?;
            let advice = "specify the name under which the Sentinels monitor the primary";
            self.require(!sentinel.primary.is_empty(), "sentinel.primary", advice)?;
        }
        self.check_tls(&redis.tls)
    }

    pub(crate) fn check_database(
        &self,
        address: &str,
        database: &str,
        username: Option<&Secret>,
    ) -> Checked {
        let is_address = address.starts_with('/') || host_and_port(address, 1).is_some();
        self.require(is_address, "address", "must be host, host:port or a socket path")?;
        self.require(!database.is_empty(), "database", "specify the database")?;
        self.require(username.is_some(), "username", "specify the database username")
    }
}
