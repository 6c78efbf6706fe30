//! The status of rules, sinks, bridges, schemas, extensions and streams, and dead letter types.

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
    /// Validates payloads. Listed as an integration only in the broker status.
    Schema,
    /// A WebAssembly module. Listed as an integration only in the broker status.
    Extension,
    /// Stores messages for replay. Listed as an integration only in the broker status.
    Stream,
    /// An unrecognised kind from a newer broker.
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

/// An integration's state on one broker. Later states take precedence when reports are merged.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum IntegrationState {
    /// Active, and running on another broker.
    Standby,
    /// Active, and running on this broker. The target may still be down: see `connected`.
    Running,
    /// This version is not active yet.
    #[default]
    Starting,
    /// Cannot run on this broker, so messages stay queued. See `problem` for the cause.
    Failed,
    /// An unrecognised state from a newer broker.
    #[serde(other)]
    Unknown,
}

/// An integration's status on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IntegrationStatus {
    /// Its kind.
    pub kind: IntegrationKind,
    /// The name of its record.
    pub name: String,
    /// The digest of the record body that this status refers to.
    pub version: String,
    /// The state on this broker.
    pub state: IntegrationState,
    /// Whether its targets accept messages; `null` before the first attempt and on standby.
    pub connected: Option<bool>,
    /// The cause of the current failure or disconnection.
    pub problem: Option<String>,
    /// The latest error or dead-letter reason. It is kept after recovery.
    pub last_error: Option<IntegrationError>,
    /// Counters since this broker started. Sum them over all brokers for cluster totals.
    pub counts: IntegrationCounts,
    /// The cluster-wide queue of a rule or bridge, or a schema's flagged messages. All brokers
    /// report the same queue.
    pub queue: Option<QueueStatus>,
    /// The cluster-wide dead-letter queue.
    pub dead_letters: Option<QueueStatus>,
    /// A schema's counters on this broker. A broker's status has only the newest failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<SchemaTally>,
    /// An extension's counters on this broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extension: Option<ExtensionTally>,
    /// A stream's cluster-wide contents and consumer groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamStatus>,
    /// The stream messages that a rule has not yet queued, cluster-wide.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<StreamBacklog>,
}

impl IntegrationStatus {
    /// Merges the brokers' reports into one per integration, sorted by kind and name. The worst
    /// state wins. `version` is empty if the brokers differ.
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
    /// The error message.
    pub message: String,
    /// When it last happened, Unix seconds.
    pub at: i64,
}

/// The counters of an integration on one broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IntegrationCounts {
    /// Messages that a rule read from its queue, or that a bridge received from the remote broker.
    pub received: u64,
    /// Messages for which a rule's SQL returned at least one row.
    pub matched: u64,
    /// Messages accepted by all of a rule's actions or by a bridge's remote broker, or rows
    /// accepted by a sink.
    pub delivered: u64,
    /// Dead letters of a rule or bridge, or rows that a sink rejected permanently.
    pub failed: u64,
    /// Messages that a bridge skipped, such as echoes and expired messages.
    pub skipped: u64,
    /// Failed attempts that were retried.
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

/// A queue's size and limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueStatus {
    /// Queued messages, including those in flight.
    pub messages: u64,
    /// The total size of the queued messages.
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
    /// The kind of integration. Defaults to `rule`.
    #[serde(default)]
    pub kind: IntegrationKind,
    /// The name of the record.
    pub name: String,
    /// Maximum number of dead letters. Defaults to 100 for listing, and all for replay and discard.
    #[serde(default)]
    pub limit: Option<u64>,
}

/// The oldest dead letters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterList {
    /// The number of stored dead letters.
    pub total: u64,
    /// Up to 1,000 dead letters, oldest first.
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
    /// The publisher's client ID.
    pub client_id: String,
    /// When it was published, Unix seconds.
    pub published_at: i64,
    /// The action that failed, counted from 1; `null` if no action ran.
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
    /// Selected dead letters left unprocessed because the request timed out or the queue filled up.
    /// Repeat the request with this value as `limit`.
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
