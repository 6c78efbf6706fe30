//! `[[extension]]` and its checks. Its record holds the same type. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::remote::{RemoteTls, host_and_port};
use crate::table::{Checked, EntryError, Table};

/// The most entries of each list and map.
const ENTRIES_MAX: usize = 64;
const SETTINGS_BYTES_MAX: usize = 256 << 10;

/// A WebAssembly module that the broker calls at its hooks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionSpec {
    /// Unique among extensions: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// The module's file, of up to 16 MiB. No record has this key.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<PathBuf>,
    /// The SHA-256 that the file must have, in hexadecimal. No record has this key.
    #[serde(skip_serializing_if = "is_default")]
    pub sha256: Option<String>,
    /// Up to 64 topic filters for the hooks `publish` and `deliver`. Without any, `#`.
    pub topics: Vec<String>,
    /// The events for the hook `event`, as rules name them: `$events/client_connected`.
    pub events: Vec<String>,
    /// The seconds between two calls of the hook `timer`, 1 to 86,400; default: 60.
    pub timer_seconds: Option<u32>,
    /// Up to 64 texts that the module can read, of 256 KiB together.
    pub settings: BTreeMap<String, String>,
    /// Up to 64 files that it can read, by name. A changed file starts the module again.
    pub secrets: BTreeMap<String, PathBuf>,
    /// What it may do beside answering. By default nothing.
    pub allow: ExtensionGrants,
    /// How the servers of `allow.http` are verified.
    pub tls: RemoteTls,
    /// What one call may use.
    pub limits: ExtensionLimits,
    /// What follows when a call fails.
    pub on_failure: OnHookFailure,
    /// Extensions run from the lowest order to the highest, and then by name.
    pub order: i32,
}

/// The services that an extension may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionGrants {
    /// It may write lines to the log.
    pub log: bool,
    /// It may keep up to 32 numbers, which become metrics.
    pub metrics: bool,
    /// It may read and write the attributes of connections.
    pub attributes: bool,
    /// It sees the credentials of users without a record, and may let them in.
    pub logins: bool,
    /// It may disconnect any client.
    pub disconnect: bool,
    /// Up to 64 topic filters. It may publish to these topics, and move messages to them.
    pub publish: Vec<String>,
    /// Up to 64 topic filters whose retained messages it may read.
    pub retained: Vec<String>,
    /// Up to 64 servers, as `host` or `host:port` for HTTPS, or with `http://` for plain HTTP.
    pub http: Vec<String>,
    /// The size of its key-value store on each broker, up to 256 MiB; 0: it has none.
    pub store_bytes: u32,
}

/// The limits of an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionLimits {
    /// The memory of one instance, 64 KiB to 256 MiB; default: 16 MiB.
    pub memory_bytes: u32,
    /// The fuel of one call, which counts instructions: 1,000 to 4,000,000,000; default: 100,000,000.
    pub fuel: u32,
    /// The time of one call with all its waits, 10 to 300,000; default: 5,000.
    pub timeout_ms: u32,
    /// The instances on a broker beside one for each worker, 1 to 256; default: 8.
    pub concurrency: u32,
}

impl ExtensionLimits {
    /// The limits of an extension that names none.
    pub const DEFAULT: Self =
        Self { memory_bytes: 16 << 20, fuel: 100_000_000, timeout_ms: 5_000, concurrency: 8 };
}

impl Default for ExtensionLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// What follows when a call fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnHookFailure {
    /// The message, subscription or client is refused.
    #[default]
    #[serde(alias = "Refuse")]
    Refuse,
    /// It goes on as if the extension were not there.
    #[serde(alias = "Continue")]
    Continue,
}

/// The content of an extension's `file`, and the hooks that it exports.
#[derive(Clone, PartialEq, Eq)]
pub struct ModuleFile {
    /// The module.
    pub bytes: Arc<[u8]>,
    /// The names of its hooks.
    pub hooks: Vec<String>,
}

impl std::fmt::Debug for ModuleFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ModuleFile({} bytes)", self.bytes.len())
    }
}

/// Whether an entry of `allow.http` has TLS, its host and its port; `None` if it is malformed.
#[must_use]
pub fn http_server(entry: &str) -> Option<(bool, &str, u16)> {
    let plain = entry.strip_prefix("http://");
    let address = plain.or_else(|| entry.strip_prefix("https://")).unwrap_or(entry);
    let address = address.strip_suffix('/').unwrap_or(address);
    let (host, port) = host_and_port(address, if plain.is_some() { 80 } else { 443 })?;
    Some((plain.is_none(), host, port))
}

impl ExtensionSpec {
    /// Checks the keys, without a look at the module.
    ///
    /// # Errors
    /// The first key that must change.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check(&Table::default()).map_err(|mistake| mistake.of("extension", &self.name))
    }

    fn check(&self, table: &Table) -> Checked {
        table.name(&self.name)?;
        filters(table, "topics", &self.topics)?;
        let advice = format!("give at most {ENTRIES_MAX}");
        table.need(self.events.len() <= ENTRIES_MAX, "events", &advice)?;
        table.need(self.secrets.len() <= ENTRIES_MAX, "secrets", &advice)?;
        table.need(self.settings.len() <= ENTRIES_MAX, "settings", &advice)?;
        let bytes: usize = self.settings.iter().map(|(name, text)| name.len() + text.len()).sum();
        table.need(bytes <= SETTINGS_BYTES_MAX, "settings", "give at most 256 KiB together")?;
        table.range("timer_seconds", self.timer_seconds, 1, 86_400)?;
        table.tls(&self.tls)?;
        let (allow, limits) = (table.inner("allow"), table.inner("limits"));
        filters(&allow, "publish", &self.allow.publish)?;
        filters(&allow, "retained", &self.allow.retained)?;
        allow.need(self.allow.http.len() <= ENTRIES_MAX, "http", &advice)?;
        let advice =
            "give each server as host or host:port, without a path; http:// allows plain HTTP";
        allow.need(self.allow.http.iter().all(|it| http_server(it).is_some()), "http", advice)?;
        allow.range("store_bytes", Some(self.allow.store_bytes), 0, 256 << 20)?;
        limits.range("memory_bytes", Some(self.limits.memory_bytes), 64 << 10, 256 << 20)?;
        limits.range("fuel", Some(self.limits.fuel), 1_000, 4_000_000_000)?;
        limits.range("timeout_ms", Some(self.limits.timeout_ms), 10, 300_000)?;
        limits.range("concurrency", Some(self.limits.concurrency), 1, 256)
    }
}

fn filters(table: &Table, key: &'static str, filters: &[String]) -> Checked {
    table.filters(key, filters, "an extension works on plain topics")
}
