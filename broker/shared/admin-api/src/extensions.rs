//! Status, permissions, counters and logs of extensions.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationError, IntegrationState, QueueStatus, RecordSource};

/// An extension's statistics since each broker started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExtensionTally {
    /// The SHA-256 of the running module; empty if none is running or brokers differ.
    pub digest: String,
    /// The hooks of that module.
    pub hooks: Vec<String>,
    /// Whether it is paused after consecutive failures.
    pub is_paused: bool,
    /// Hook calls.
    pub calls: u64,
    /// Calls that returned a rejection.
    pub refusals: u64,
    /// Calls that failed.
    pub failures: u64,
    /// Calls skipped because the extension was paused, not loaded or overloaded.
    pub skipped: u64,
    /// The total duration of all calls, including waits.
    pub micros: u64,
    /// The total fuel consumed.
    pub fuel: u64,
    /// The bytes in its key-value store.
    pub store_bytes: u64,
    /// Counters and gauges defined by the extension.
    pub metrics: BTreeMap<String, i64>,
    /// Recent log lines, newest first. Empty in the broker status.
    pub log: Vec<ExtensionLine>,
    /// Log lines dropped by rate limiting.
    pub log_dropped: u64,
}

impl ExtensionTally {
    /// Log lines kept per extension.
    pub const LINES_MAX: usize = 100;

    /// Adds the counters of another broker, and keeps the newest lines of both.
    pub fn add(&mut self, other: &Self) {
        if self.digest != other.digest {
            self.digest.clear();
        }
        self.is_paused |= other.is_paused;
        for (ours, theirs) in [
            (&mut self.calls, other.calls),
            (&mut self.refusals, other.refusals),
            (&mut self.failures, other.failures),
            (&mut self.skipped, other.skipped),
            (&mut self.micros, other.micros),
            (&mut self.fuel, other.fuel),
            (&mut self.store_bytes, other.store_bytes),
            (&mut self.log_dropped, other.log_dropped),
        ] {
            *ours = ours.saturating_add(theirs);
        }
        for (name, theirs) in &other.metrics {
            let ours = self.metrics.entry(name.clone()).or_default();
            *ours = ours.saturating_add(*theirs);
        }
        self.log.extend_from_slice(&other.log);
        self.log.sort_by_key(|line| std::cmp::Reverse(line.at_ms));
        self.log.truncate(Self::LINES_MAX);
    }
}

/// One line of an extension's log. It may quote payloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionLine {
    /// When it was written, Unix milliseconds.
    pub at_ms: i64,
    /// The broker that ran the extension.
    pub broker: String,
    /// The severity.
    pub level: ExtensionLevel,
    /// At most 1,024 bytes, without control characters.
    pub text: String,
}

/// The severity of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExtensionLevel {
    /// Debugging output.
    Debug,
    /// Normal operation.
    Info,
    /// A possible problem.
    Warning,
    /// A failure.
    Error,
}

/// The extensions of the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionList {
    /// The extensions, in execution order.
    pub extensions: Vec<ExtensionSummary>,
}

/// One extension in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionSummary {
    /// Its name.
    pub name: String,
    /// Where the extension is defined.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Extensions run in ascending order, with ties broken by name.
    pub order: i32,
    /// The topic filters for the `publish` and `deliver` hooks. Empty means `#`.
    pub topics: Vec<String>,
    /// The SHA-256 of the configured module. `tally` has that of the running module.
    pub digest: String,
    /// The hooks of the configured module.
    pub hooks: Vec<String>,
    /// Whether a failed call rejects the message, subscription or client.
    pub refuses_on_failure: bool,
    /// The worst state on any broker; running only if all responding brokers run this version.
    pub state: IntegrationState,
    /// Why a broker has paused the extension or cannot load it.
    pub problem: Option<String>,
    /// Its latest failure, with the module's own message.
    pub last_error: Option<IntegrationError>,
    /// The counters summed over all brokers. Listings omit the log.
    pub tally: ExtensionTally,
    /// The events queued for the `event` hook.
    pub queue: Option<QueueStatus>,
}

/// Requests the details of an extension.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExtensionRequest {
    /// Its name.
    pub name: String,
    /// Omits the log. Responses that include the log are audited.
    #[serde(default)]
    pub without_log: bool,
}

/// The details of an extension. Settings and secrets are listed by name, without values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionDetail {
    /// The summary. Its `tally` includes the logs of all brokers.
    pub summary: ExtensionSummary,
    /// Whether the log is omitted because the caller is a viewer.
    pub is_log_withheld: bool,
    /// The size of its module.
    pub module_bytes: u64,
    /// The event types passed to the `event` hook.
    pub events: Vec<String>,
    /// The names of its settings.
    pub settings: Vec<String>,
    /// The names of its secrets.
    pub secrets: Vec<String>,
    /// Descriptions of the permissions granted to the extension.
    pub grants: Vec<String>,
    /// The resource limits.
    pub limits: ExtensionBounds,
    /// The responding brokers, sorted by name.
    pub brokers: Vec<ExtensionOnBroker>,
}

/// An extension's resource limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionBounds {
    /// Maximum memory per instance.
    pub memory_bytes: u32,
    /// Maximum fuel per call.
    pub fuel: u32,
    /// Maximum duration of a call, including waits.
    pub timeout_ms: u32,
    /// Instances per broker, in addition to one per worker.
    pub concurrency: u32,
    /// The capacity of the key-value store on each broker; 0 disables it.
    pub store_bytes: u32,
}

/// An extension on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionOnBroker {
    /// The broker's name.
    pub broker: String,
    /// The state on this broker; starting until the broker has applied this version.
    pub state: IntegrationState,
    /// Why the extension is paused or not loaded on this broker.
    pub problem: Option<String>,
    /// The counters on this broker, without the log.
    pub tally: ExtensionTally,
}
