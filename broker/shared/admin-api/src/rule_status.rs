//! The state of rules, sinks, bridges, schemas, extensions and streams, and dead letters.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ExtensionTally, SchemaTally, StreamBacklog, StreamStatus};

/// The kinds of integration.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum IntegrationKind {
    /// Selects messages and acts on them.
    #[default]
    Rule,
    /// A connection to a database, Kafka or a web service.
    Sink,
    /// A connection to another broker.
    Bridge,
    /// Checks payloads. Only a broker's status lists it among the integrations.
    Schema,
    /// A WebAssembly module. Only a broker's status lists it among the integrations.
    Extension,
    /// Keeps messages for replay. Only a broker's status lists it among the integrations.
    Stream,
    /// A kind that a newer broker knows.
    #[serde(other)]
    Unknown,
}

impl IntegrationKind {
    /// The kind's name, as in JSON and in the keys of records.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rule => "rule",
            Self::Sink => "sink",
            Self::Bridge => "bridge",
            Self::Schema => "schema",
            Self::Extension => "extension",
            Self::Stream => "stream",
            Self::Unknown => "unknown",
        }
    }
}

/// What an integration does on one broker. A later state outweighs an earlier one.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum IntegrationState {
    /// It is in force, and another broker runs it.
    Standby,
    /// It is in force and runs here. Its target may be down: see [`IntegrationStatus::connected`].
    Running,
    /// This version is not in force yet.
    #[default]
    Starting,
    /// It can't run here, and its messages wait. [`IntegrationStatus::problem`] says why.
    Failed,
    /// A state that a newer broker knows.
    #[serde(other)]
    Unknown,
}

/// One integration, as one broker sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IntegrationStatus {
    /// Its kind.
    pub kind: IntegrationKind,
    /// The name of its record.
    pub name: String,
    /// The digest of the body of the record that this status describes.
    pub version: String,
    /// What it does here.
    pub state: IntegrationState,
    /// Whether its targets take messages; `None` before the first attempt and on standby.
    pub connected: Option<bool>,
    /// Why it has failed or is not connected now.
    pub problem: Option<String>,
    /// The latest problem or reason for a dead letter. It stays after the recovery.
    pub last_error: Option<IntegrationError>,
    /// This broker's work since its start. Add up the brokers.
    pub counts: IntegrationCounts,
    /// The queue of a rule or a bridge, or a schema's flagged messages, in the whole cluster. Every
    /// broker reports the same one.
    pub queue: Option<QueueStatus>,
    /// Its dead letters in the whole cluster.
    pub dead_letters: Option<QueueStatus>,
    /// A schema's counters on this broker. A broker's status has only the newest failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<SchemaTally>,
    /// An extension's counters on this broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extension: Option<ExtensionTally>,
    /// A stream's contents and groups, in the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamStatus>,
    /// What a rule has yet to take from its stream into its queue, in the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<StreamBacklog>,
}

impl IntegrationStatus {
    /// Joins the reports of several brokers into one for each integration, ordered by kind and name.
    /// The worst state wins. `version` is empty where the brokers differ.
    pub fn merge<'a>(reports: impl IntoIterator<Item = &'a Self>) -> Vec<Self> {
        let mut merged = BTreeMap::<_, Self>::new();
        for report in reports {
            let entry = merged.entry((report.kind, &report.name));
            entry.and_modify(|sum| sum.add(report)).or_insert_with(|| report.clone());
        }
        merged.into_values().collect()
    }

    fn add(&mut self, other: &Self) {
        if self.version != other.version {
            self.version.clear();
        }
        if other.problem.is_some() && (self.problem.is_none() || other.state > self.state) {
            self.problem.clone_from(&other.problem);
        }
        self.state = self.state.max(other.state);
        self.connected = self.connected.into_iter().chain(other.connected).min();
        let errors = self.last_error.iter().chain(&other.last_error);
        self.last_error = errors.max_by_key(|error| error.at).cloned();
        self.counts += other.counts;
        if let Some(tally) = &other.schema {
            self.schema.get_or_insert_default().add(tally);
        }
        if let (Some(ours), Some(theirs)) = (&mut self.extension, &other.extension) {
            ours.add(theirs);
        }
        let streams = self.stream.iter().chain(&other.stream);
        self.stream = streams.max_by_key(|stream| (stream.appended, stream.refused)).cloned();
        self.backlog = self.backlog.iter().chain(&other.backlog).max_by_key(|it| it.lag).cloned();
        // A broker that lags has counted fewer drops.
        let later = |both: [Option<QueueStatus>; 2]| {
            both.into_iter().flatten().max_by_key(|queue| (queue.dropped, queue.messages))
        };
        self.queue = later([self.queue, other.queue]);
        self.dead_letters = later([self.dead_letters, other.dead_letters]);
    }
}

/// The integrations of the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationList {
    /// Ordered by kind and name.
    pub integrations: Vec<IntegrationStatus>,
}

/// An error and its time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationError {
    /// What went wrong.
    pub message: String,
    /// When it last happened, Unix seconds.
    pub at: i64,
}

/// The counters of an integration on one broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IntegrationCounts {
    /// Messages that a rule took from its queue, or that a bridge got from the far side.
    pub received: u64,
    /// Messages for which a rule's SQL gave at least one row.
    pub matched: u64,
    /// Messages that all actions of a rule took, rows that a sink took, or messages that the far
    /// side of a bridge took.
    pub delivered: u64,
    /// Dead letters of a rule or a bridge, or rows that a sink refused for good.
    pub failed: u64,
    /// Messages that a bridge left out, such as echoes and expired ones.
    pub skipped: u64,
    /// Attempts that failed and were repeated.
    pub retries: u64,
}

impl AddAssign for IntegrationCounts {
    fn add_assign(&mut self, other: Self) {
        self.received = self.received.saturating_add(other.received);
        self.matched = self.matched.saturating_add(other.matched);
        self.delivered = self.delivered.saturating_add(other.delivered);
        self.failed = self.failed.saturating_add(other.failed);
        self.skipped = self.skipped.saturating_add(other.skipped);
        self.retries = self.retries.saturating_add(other.retries);
    }
}

/// How full a queue is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueStatus {
    /// Waiting messages, including those in flight.
    pub messages: u64,
    /// Their size.
    pub bytes: u64,
    /// The limit of `messages`.
    pub messages_max: u64,
    /// The limit of `bytes`.
    pub bytes_max: u64,
    /// When the oldest one arrived, Unix seconds.
    pub oldest_at: Option<i64>,
    /// Messages that were dropped because the queue was full.
    pub dropped: u64,
}

/// Selects the oldest dead letters of a rule or a bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterRequest {
    /// `rule` if absent.
    #[serde(default)]
    pub kind: IntegrationKind,
    /// The name of the record.
    pub name: String,
    /// How many. If absent, a list has 100, and replay and discard take all.
    #[serde(default)]
    pub limit: Option<u64>,
}

/// The oldest dead letters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterList {
    /// How many are kept.
    pub total: u64,
    /// At most 1,000 of them, oldest first.
    pub letters: Vec<DeadLetter>,
}

/// A message that a rule or a bridge could not deliver.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeadLetter {
    /// The message's `${id}`.
    pub id: u64,
    /// Its original topic.
    pub topic: String,
    /// Its publisher.
    pub client_id: String,
    /// When it was published, Unix seconds.
    pub published_at: i64,
    /// The action that failed, counted from 1; `None` if no action ran.
    pub action: Option<u32>,
    /// Why it failed.
    pub reason: String,
    /// The first 1,024 bytes of the payload. Bytes that are not UTF-8 are replaced.
    pub payload: String,
    /// The size of the whole payload.
    pub payload_bytes: u64,
}

/// The result of a replay or a discard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLettersTaken {
    /// Dead letters that were queued again, or discarded.
    pub taken: u64,
    /// Selected ones that are left, because the request's time or the queue's room ran out. Repeat
    /// the request with this limit.
    pub remaining: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_reports_add_the_work_but_not_the_shared_queue() {
        let report = |state, connected| IntegrationStatus {
            state,
            connected,
            counts: IntegrationCounts { delivered: 2, ..IntegrationCounts::default() },
            queue: Some(QueueStatus { messages: 5, ..QueueStatus::default() }),
            ..IntegrationStatus::default()
        };
        let running = |connected| report(IntegrationState::Running, Some(connected));
        let reports = [report(IntegrationState::Standby, None), running(false), running(true)];
        let mut expected = running(false);
        expected.counts.delivered = 6;
        assert_eq!(IntegrationStatus::merge(&reports), [expected]);
    }
}
