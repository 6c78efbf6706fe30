//! The checks that sources of identity, rules, sinks and bridges share, and their errors. Pure.
//!
//! These errors hold no value, because that might be a secret.

use std::fmt;

use crate::RedisSink;
use crate::path::{KeyPath, Step};
use crate::remote::{RemoteTls, Secret, host_and_port};
use crate::topics::wildcards;

pub(crate) const ADDRESSES_MAX: usize = 16;
const FILTERS_MAX: usize = 64;
/// No message that a schema or an extension sees has such a first level.
const RESERVED_ROOTS: [&str; 7] =
    ["$share", "$queue", "$exclusive", "$delayed", "$events", "$SYS", "$CONTROL"];

/// Why a key must change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A rule's query can't be read: where, and why.
    Sql(String),
    /// An action names this sink, and there is none.
    NoSink(String),
    /// An action names this bridge, and there is none.
    NoBridge(String),
    /// A rule reads this stream, and there is none.
    NoStream(String),
    /// A URL has credentials, or lacks TLS.
    UnsafeUrl,
    /// An address has TLS, but the mode turns it off.
    TlsDisabled,
    /// Any other value, with the change to make.
    Value(String),
}

impl Cause {
    /// The change to make. `disable` is how the reader writes the mode that turns TLS off.
    #[must_use]
    pub fn advice(&self, disable: &str) -> String {
        match self {
            Self::Sql(advice) | Self::Value(advice) => advice.clone(),
            Self::NoSink(name) => format!("there is no sink {name:?}: create it, or name another"),
            Self::NoBridge(name) => {
                format!("there is no bridge {name:?}: create it, or name another")
            }
            Self::NoStream(name) => {
                format!("there is no stream {name:?}: create it, or name another")
            }
            Self::UnsafeUrl => format!(
                "give an https:// URL without credentials; http:// to another machine needs \
                 tls.mode {disable}"
            ),
            Self::TlsDisabled => format!("remove {disable}, or use mqtt:// or ws://"),
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.advice("\"disable\""))
    }
}

/// A key that must change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {cause}")]
pub struct Mistake {
    /// The key.
    pub path: KeyPath,
    /// What is wrong with it.
    pub cause: Cause,
}

impl Mistake {
    /// A value that must change as the advice says.
    pub fn new(path: impl Into<KeyPath>, advice: impl fmt::Display) -> Self {
        Self { path: path.into(), cause: Cause::Value(advice.to_string()) }
    }

    /// The error of the entry that has this key.
    #[must_use]
    pub fn of(self, kind: &'static str, name: &str) -> EntryError {
        EntryError { kind, name: name.to_owned(), mistake: self }
    }
}

/// A key of a source of identity, a rule, a sink or a bridge that must change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {name:?}, {mistake}")]
pub struct EntryError {
    /// Its list in the file: `authentication`, `rule`, `sink` or `bridge`.
    pub kind: &'static str,
    /// The entry's name.
    pub name: String,
    /// The key, from the entry on.
    pub mistake: Mistake,
}

pub(crate) type Checked = Result<(), Mistake>;

/// The table whose keys are being checked; by default the entry itself.
#[derive(Default)]
pub(crate) struct Table(pub(crate) KeyPath);

impl Table {
    pub(crate) fn inner(&self, key: &'static str) -> Self {
        Self(self.0.join(key))
    }

    pub(crate) fn item(&self, list: &'static str, index: usize) -> Self {
        Self(self.0.join(list).join(Step::Index(index)))
    }

    pub(crate) fn need(&self, holds: bool, key: &'static str, advice: &str) -> Checked {
        self.unless(holds, key, Cause::Value(advice.to_owned()))
    }

    pub(crate) fn unless(&self, holds: bool, key: &'static str, cause: Cause) -> Checked {
        if holds { Ok(()) } else { Err(Mistake { path: self.0.join(key), cause }) }
    }

    pub(crate) fn range(
        &self,
        key: &'static str,
        value: Option<impl Into<u64>>,
        min: u32,
        max: u32,
    ) -> Checked {
        let holds = value.is_none_or(|value| (u64::from(min)..=max.into()).contains(&value.into()));
        self.need(holds, key, &format!("use a number from {min} to {max}"))
    }

    /// Up to 64 filters of topics that clients publish to. `why` ends the advice about another one.
    pub(crate) fn filters(&self, key: &'static str, filters: &[String], why: &str) -> Checked {
        let advice = format!("give at most {FILTERS_MAX} topic filters; use wildcards");
        self.need(filters.len() <= FILTERS_MAX, key, &advice)?;
        for (number, filter) in (1..).zip(filters) {
            let advice = format!(
                "make entry {number} a topic filter of 1 to 1024 bytes, with + and # only as whole \
                 levels and # only at the end"
            );
            self.need(wildcards(filter).is_some(), key, &advice)?;
            let root = filter.split('/').next().unwrap_or_default();
            let advice = format!("give a filter without {root}: {why}");
            self.need(!RESERVED_ROOTS.contains(&root), key, &advice)?;
        }
        Ok(())
    }

    pub(crate) fn url(&self, key: &'static str, url: Option<&str>, tls: &RemoteTls) -> Checked {
        self.unless(url.is_none_or(|url| tls.allows_url(url)), key, Cause::UnsafeUrl)
    }

    pub(crate) fn tls(&self, tls: &RemoteTls) -> Checked {
        let is_pair = tls.certificate_file.is_some() == tls.key_file.is_some();
        self.need(is_pair, "tls", "give both certificate_file and key_file, or neither")
    }

    pub(crate) fn header_names<'n>(&self, mut names: impl Iterator<Item = &'n String>) -> Checked {
        let is_name = |name: &String| {
            !name.is_empty()
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        };
        self.need(names.all(is_name), "headers", "use letters, digits and \"-\" in names")
    }

    pub(crate) fn redis_servers(&self, redis: &RedisSink) -> Checked {
        let count_max = if redis.cluster || redis.sentinel.is_some() { ADDRESSES_MAX } else { 1 };
        let holds = (1..=count_max).contains(&redis.addresses().count())
            && redis.addresses().all(|address| host_and_port(address, 1).is_some());
        let advice =
            format!("give host or host:port; cluster and sentinel take up to {ADDRESSES_MAX}");
        self.need(holds, "address", &advice)?;
        let advice = "give the user's password";
        self.need(redis.username.is_none() || redis.password.is_some(), "password", advice)?;
        self.need(!redis.cluster || redis.database == 0, "database", "use 0 with a cluster")?;
        if let Some(sentinel) = &redis.sentinel {
            self.need(!redis.cluster, "sentinel", "give either cluster or sentinel")?;
            let is_whole = sentinel.username.is_none() || sentinel.password.is_some();
            self.need(is_whole, "sentinel.password", advice)?;
            let advice = "give the name under which the Sentinels monitor the primary";
            self.need(!sentinel.primary.is_empty(), "sentinel.primary", advice)?;
        }
        self.tls(&redis.tls)
    }

    pub(crate) fn database(
        &self,
        address: &str,
        database: &str,
        username: Option<&Secret>,
    ) -> Checked {
        let is_address = address.starts_with('/') || host_and_port(address, 1).is_some();
        self.need(is_address, "address", "give host, host:port or the path of a socket")?;
        self.need(!database.is_empty(), "database", "name the database")?;
        self.need(username.is_some(), "username", "name the broker's user at the server")
    }
}
