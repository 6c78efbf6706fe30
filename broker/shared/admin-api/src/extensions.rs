//! Extensions: what they may do, their counters and their log.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationError, IntegrationState, QueueStatus, RecordSource};

/// What an extension has done since each broker's start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExtensionTally {
    /// The SHA-256 of the module that runs; empty if none does, or where brokers differ.
    pub digest: String,
    /// The hooks of that module.
    pub hooks: Vec<String>,
    /// Whether it is paused after failures in a row.
    pub is_paused: bool,
    /// Calls of its hooks.
    pub calls: u64,
    /// Calls that refused something.
    pub refusals: u64,
    /// Calls that failed.
    pub failures: u64,
    /// Calls that were left out, because it was paused, not loaded or too far behind.
    pub skipped: u64,
    /// The time of all calls, with their waits.
    pub micros: u64,
    /// The fuel of all calls.
    pub fuel: u64,
    /// The bytes in its key-value store.
    pub store_bytes: u64,
    /// Its own counters and gauges.
    pub metrics: BTreeMap<String, i64>,
    /// Its last lines, the newest first. A broker's status has none.
    pub log: Vec<ExtensionLine>,
    /// Lines that were left out, because too many came.
    pub log_dropped: u64,
}

impl ExtensionTally {
    /// The lines that are kept of an extension.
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
    /// How grave it is.
    pub level: ExtensionLevel,
    /// At most 1,024 bytes, without control characters.
    pub text: String,
}

/// How grave a line is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExtensionLevel {
    /// For the extension's author.
    Debug,
    /// An ordinary line.
    Info,
    /// Something is odd.
    Warning,
    /// Something has failed.
    Error,
}

/// The extensions of the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionList {
    /// In the order in which they run.
    pub extensions: Vec<ExtensionSummary>,
}

/// One extension in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionSummary {
    /// Its name.
    pub name: String,
    /// Where it comes from.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Extensions run from the lowest order to the highest, and then by name.
    pub order: i32,
    /// The topic filters of the hooks `publish` and `deliver`. Without any, `#`.
    pub topics: Vec<String>,
    /// The SHA-256 of the module that its record names. The tally has that of the one that runs.
    pub digest: String,
    /// The hooks of the module that its record names.
    pub hooks: Vec<String>,
    /// Whether a call that fails refuses the message, subscription or client.
    pub refuses_on_failure: bool,
    /// The worst state on a broker. It is `Running` only if each that answered runs this very record.
    pub state: IntegrationState,
    /// Why a broker has paused it, or can't load it.
    pub problem: Option<String>,
    /// Its latest failure, with the module's own message.
    pub last_error: Option<IntegrationError>,
    /// The counters of all brokers together. A list has no log.
    pub tally: ExtensionTally,
    /// The events that wait for its hook `event`.
    pub queue: Option<QueueStatus>,
}

/// Asks for one extension.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExtensionRequest {
    /// Its name.
    pub name: String,
    /// Leaves the log out. The audit trail has each answer with a log.
    #[serde(default)]
    pub without_log: bool,
}

/// One extension, whole. It has the names of settings and secrets, and never their values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionDetail {
    /// Its row. The tally has the log of all brokers.
    pub summary: ExtensionSummary,
    /// Whether the log is left out, because the caller is a viewer.
    pub is_log_withheld: bool,
    /// The size of its module.
    pub module_bytes: u64,
    /// The events for its hook `event`.
    pub events: Vec<String>,
    /// The names of its settings.
    pub settings: Vec<String>,
    /// The names of its secrets.
    pub secrets: Vec<String>,
    /// What it may do beside answering, in words.
    pub grants: Vec<String>,
    /// What it may use.
    pub limits: ExtensionBounds,
    /// The brokers that have answered, by name.
    pub brokers: Vec<ExtensionOnBroker>,
}

/// The limits of an extension.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionBounds {
    /// The memory of one instance.
    pub memory_bytes: u32,
    /// The fuel of one call.
    pub fuel: u32,
    /// The time of one call, with its waits.
    pub timeout_ms: u32,
    /// The instances on a broker beside one for each worker.
    pub concurrency: u32,
    /// The size of its key-value store on each broker; 0: it has none.
    pub store_bytes: u32,
}

/// An extension on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExtensionOnBroker {
    /// The broker's name.
    pub broker: String,
    /// Its state there. It is `Starting` until the broker has this very record.
    pub state: IntegrationState,
    /// Why it is paused there, or not loaded.
    pub problem: Option<String>,
    /// Its counters there, without the log.
    pub tally: ExtensionTally,
}
