//! `[[extension]]`: extension settings, also stored in records, and their validation. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, host_and_port};
use crate::raw::is_default;
use crate::validate_helpers::{Checked, EntryError, Table};

/// Maximum entries per list or map.
const ENTRIES_MAX: usize = 64;
const SETTINGS_BYTES_MAX: usize = 256 << 10;

/// A WebAssembly module that implements broker hooks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionSpec {
    /// Unique among extensions: 1 to 400 bytes without `+`, `#` and control characters.
    pub name: String,
    /// The module file, up to 16 MiB. Only valid in `broker.toml`.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<PathBuf>,
    /// The file's expected SHA-256, in hexadecimal. Only valid in `broker.toml`.
    #[serde(skip_serializing_if = "is_default")]
    pub sha256: Option<String>,
    /// Up to 64 topic filters for the `publish` and `deliver` hooks; default: `#`.
    pub topics: Vec<String>,
    /// Event topics for the `event` hook, as in rules: `$events/client_connected`.
    pub events: Vec<String>,
    /// The `timer` hook's interval in seconds, 1 to 86,400; default: 60.
    pub timer_seconds: Option<u32>,
    /// Up to 64 strings that the module can read, 256 KiB in total.
    pub settings: BTreeMap<String, String>,
    /// Up to 64 named secret files that the module can read. A file change restarts the module.
    pub secrets: BTreeMap<String, PathBuf>,
    /// Host services that the module may use; default: none.
    pub allow: ExtensionGrants,
    /// TLS settings for the servers in `allow.http`.
    pub tls: RemoteTls,
    /// Resource limits.
    pub limits: ExtensionLimits,
    /// The action when a hook call fails.
    pub on_failure: OnHookFailure,
    /// Execution order: lowest first, then by name.
    pub order: i32,
}

/// The services that an extension may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionGrants {
    /// Allows writing log lines.
    pub log: bool,
    /// Allows exporting up to 32 metrics.
    pub metrics: bool,
    /// Allows reading and writing connection attributes.
    pub attributes: bool,
    /// Allows reading the credentials of, and authenticating, users that are not built in.
    pub logins: bool,
    /// Allows disconnecting any client.
    pub disconnect: bool,
    /// Up to 64 topic filters to which the module may publish or redirect messages.
    pub publish: Vec<String>,
    /// Up to 64 topic filters whose retained messages the module may read.
    pub retained: Vec<String>,
    /// Up to 64 servers, as `host` or `host:port` for HTTPS, or with `http://` for plain HTTP.
    pub http: Vec<String>,
    /// The key-value store's size per broker, up to 256 MiB; 0 disables it.
    pub store_bytes: u32,
}

/// The limits of an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtensionLimits {
    /// Memory per instance, 64 KiB to 256 MiB; default: 16 MiB.
    pub memory_bytes: u32,
    /// Fuel (instruction budget) per call, 1,000 to 4,000,000,000; default: 100,000,000.
    pub fuel: u32,
    /// Separately limits the wait for an instance, the call with its HTTP requests, and its
    /// publishes: 10 to 300,000; default: 5,000.
    pub timeout_ms: u32,
    /// Instances per broker in addition to one per worker, 1 to 256; default: 8.
    pub concurrency: u32,
}

impl ExtensionLimits {
    /// The default limits.
    pub const DEFAULT: Self =
        Self { memory_bytes: 16 << 20, fuel: 100_000_000, timeout_ms: 5_000, concurrency: 8 };
}

impl Default for ExtensionLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The action when a hook call fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnHookFailure {
    /// Rejects the message, subscription or client.
    #[default]
    #[serde(alias = "Refuse")]
    Refuse,
    /// Skips the extension and continues.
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

/// Parses an `allow.http` entry into TLS flag, host and port; `None` if malformed.
#[must_use]
pub fn parse_http_server(entry: &str) -> Option<(bool, &str, u16)> {
    let plain = entry.strip_prefix("http://");
    let address = plain.or_else(|| entry.strip_prefix("https://")).unwrap_or(entry);
    let address = address.strip_suffix('/').unwrap_or(address);
    let (host, port) = host_and_port(address, if plain.is_some() { 80 } else { 443 })?;
    Some((plain.is_none(), host, port))
}

impl ExtensionSpec {
    /// Validates the settings, but not the module.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check(&Table::default()).map_err(|mistake| mistake.for_entry("extension", &self.name))
    }

    fn check(&self, table: &Table) -> Checked {
        table.check_name(&self.name)?;
        check_filters(table, "topics", &self.topics)?;
        let advice = format!("must have at most {ENTRIES_MAX} entries");
        table.require(self.events.len() <= ENTRIES_MAX, "events", &advice)?;
        table.require(self.secrets.len() <= ENTRIES_MAX, "secrets", &advice)?;
        table.require(self.settings.len() <= ENTRIES_MAX, "settings", &advice)?;
        let bytes: usize = self.settings.iter().map(|(name, text)| name.len() + text.len()).sum();
        table.require(
            bytes <= SETTINGS_BYTES_MAX,
            "settings",
            "must be at most 256 KiB in total",
        )?;
        table.check_range("timer_seconds", self.timer_seconds, 1, 86_400)?;
        table.check_tls(&self.tls)?;
        let (allow, limits) = (table.subtable("allow"), table.subtable("limits"));
        check_filters(&allow, "publish", &self.allow.publish)?;
        check_filters(&allow, "retained", &self.allow.retained)?;
        allow.require(self.allow.http.len() <= ENTRIES_MAX, "http", &advice)?;
        let advice =
            "each server must be host or host:port, without a path; http:// allows plain HTTP";
        allow.require(
            self.allow.http.iter().all(|it| parse_http_server(it).is_some()),
            "http",
            advice,
        )?;
        allow.check_range("store_bytes", Some(self.allow.store_bytes), 0, 256 << 20)?;
        limits.check_range("memory_bytes", Some(self.limits.memory_bytes), 64 << 10, 256 << 20)?;
        limits.check_range("fuel", Some(self.limits.fuel), 1_000, 4_000_000_000)?;
        limits.check_range("timeout_ms", Some(self.limits.timeout_ms), 10, 300_000)?;
        limits.check_range("concurrency", Some(self.limits.concurrency), 1, 256)
    }
}

fn check_filters(table: &Table, key: &'static str, filters: &[String]) -> Checked {
    table.check_filters(key, filters, "extensions apply only to ordinary topics")
}
