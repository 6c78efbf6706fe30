//! The checks that sources of identity and integrations share. Pure.

use crate::RedisSink;
use crate::remote::{RemoteTls, Secret, host_and_port};

pub(crate) const ADDRESSES_MAX: usize = 16;

/// A table of one named entry. Its errors hold no value, because that might be a secret.
pub(crate) struct Table<'a, E> {
    name: &'a str,
    prefix: String,
    /// Makes an error from the entry's name, a key and an advice.
    make: fn(String, String, String) -> E,
}

impl<'a, E> Table<'a, E> {
    pub(crate) fn new(name: &'a str, make: fn(String, String, String) -> E) -> Self {
        Self { name, prefix: String::new(), make }
    }

    pub(crate) fn inner(&self, name: &str) -> Self {
        Self { prefix: format!("{}{name}.", self.prefix), ..*self }
    }

    pub(crate) fn error(&self, key: &str, advice: &str) -> E {
        (self.make)(self.name.to_owned(), format!("{}{key}", self.prefix), advice.to_owned())
    }

    pub(crate) fn need(&self, holds: bool, key: &str, advice: &str) -> Result<(), E> {
        if holds { Ok(()) } else { Err(self.error(key, advice)) }
    }

    pub(crate) fn range(
        &self,
        key: &str,
        value: Option<impl Into<u64>>,
        min: u32,
        max: u32,
    ) -> Result<(), E> {
        let holds = value.is_none_or(|value| (u64::from(min)..=max.into()).contains(&value.into()));
        self.need(holds, key, &format!("use a number from {min} to {max}"))
    }

    pub(crate) fn url(&self, key: &str, url: Option<&str>, tls: &RemoteTls) -> Result<(), E> {
        let advice = "give an https:// URL without credentials; http:// to another machine needs tls.mode \"disable\"";
        self.need(url.is_none_or(|url| tls.allows_url(url)), key, advice)
    }

    pub(crate) fn tls(&self, tls: &RemoteTls) -> Result<(), E> {
        let is_pair = tls.certificate_file.is_some() == tls.key_file.is_some();
        self.need(is_pair, "tls", "give both certificate_file and key_file, or neither")
    }

    pub(crate) fn header_names<'n>(
        &self,
        mut names: impl Iterator<Item = &'n String>,
    ) -> Result<(), E> {
        let is_name = |name: &String| {
            !name.is_empty()
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        };
        self.need(names.all(is_name), "headers", "use letters, digits and \"-\" in names")
    }

    pub(crate) fn redis_servers(&self, redis: &RedisSink) -> Result<(), E> {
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
    ) -> Result<(), E> {
        let is_address = address.starts_with('/') || host_and_port(address, 1).is_some();
        self.need(is_address, "address", "give host, host:port or the path of a socket")?;
        self.need(!database.is_empty(), "database", "name the database")?;
        self.need(username.is_some(), "username", "name the broker's user at the server")
    }
}
