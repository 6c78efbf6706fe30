//! Stream status, message queries and consumer groups.
//!
//! A *start* position is written as in a subscription, without the `@`: `first`, `new`, `-15m`, an
//! RFC 3339 timestamp, or the message ID to resume after.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationStatus, MessageProperty, MessageSummary, Payload};

/// A stream's status at the broker's last applied Raft log entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StreamStatus {
    /// The topic filters that the stream captures.
    pub topics: Vec<String>,
    /// The number of stored messages.
    pub messages: u64,
    /// The stored size on each broker.
    pub bytes: u64,
    /// The limit of `bytes`.
    pub bytes_max: u64,
    /// The retention period; `null` if unlimited.
    pub age_seconds_max: Option<u64>,
    /// Whether the stream rejects new messages at `bytes_max`, instead of dropping the oldest.
    pub refuses_when_full: bool,
    /// Whether the stream is full and has rejected messages.
    pub refusing: bool,
    /// When the oldest message arrived, Unix seconds.
    pub oldest_at: Option<i64>,
    /// When the newest message arrived, Unix seconds.
    pub newest_at: Option<i64>,
    /// Messages appended since the stream was created.
    pub appended: u64,
    /// Messages rejected since the stream was created.
    pub refused: u64,
    /// The consumer groups, sorted by name.
    pub groups: Vec<StreamGroupStatus>,
}

/// A consumer group, whose members share one position in the stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StreamGroupStatus {
    /// The share name.
    pub name: String,
    /// Whether the group is declared in the stream's definition, not created by a subscription.
    pub declared: bool,
    /// The number of members.
    pub members: u64,
    /// The messages after its position, and those in flight.
    pub lag: u64,
    /// Approximate arrival time of the oldest message in `lag`, in Unix seconds.
    pub oldest_at: Option<i64>,
    /// Messages delivered but not yet acknowledged.
    pub in_flight: u64,
    /// Messages abandoned after the last delivery attempt.
    pub given_up: u64,
    /// Messages removed by retention before the group consumed them.
    pub missed: u64,
}

/// A rule's backlog in its stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StreamBacklog {
    /// The stream's name.
    pub stream: String,
    /// The stream's messages after the rule's position, on any topic.
    pub lag: u64,
}

/// The streams of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamList {
    /// The streams, sorted by name. `stream` is set once a stream starts storing messages.
    pub streams: Vec<IntegrationStatus>,
}

/// Selects messages of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamQuery {
    /// The stream's name.
    pub name: String,
    /// `first` (default), `new`, `-15m`, an RFC 3339 timestamp, or the message ID to resume after.
    #[serde(default)]
    pub start: Option<String>,
    /// The end position, in the same formats as `start`. Defaults to the end of the stream.
    #[serde(default)]
    pub end: Option<String>,
    /// A Topic Filter that the topic matches.
    #[serde(default)]
    pub filter: Option<String>,
    /// Maximum number of messages: 1 to 1,000, default 100.
    #[serde(default)]
    pub limit: Option<usize>,
    /// Maximum bytes returned per payload. Unlimited by default.
    #[serde(default)]
    pub payload_bytes_max: Option<usize>,
}

/// A page of stream messages, oldest first. It is also limited to 4 MiB and a two-second scan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamPage {
    /// The messages. May be empty even if `more` is true.
    pub messages: Vec<StreamMessage>,
    /// The `start` for the next request. At the end of the stream, use it to poll for new messages.
    pub next: String,
    /// Whether the selected range continues after this page.
    pub more: bool,
}

/// A message in a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamMessage {
    /// The message ID, below 2^53: the arrival time in Unix microseconds, or slightly higher.
    pub id: u64,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's username.
    pub username: Option<String>,
    /// Its topic, QoS and size.
    #[serde(flatten)]
    pub summary: MessageSummary,
    /// The payload; `null` for a viewer.
    pub payload: Option<Payload>,
    /// The Content Type; `null` for a viewer.
    pub content_type: Option<String>,
    /// The first 1,000 User Properties; none for a viewer.
    pub user_properties: Vec<MessageProperty>,
}

/// Requests a time series of a numeric value in a stream's payloads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamSeriesQuery {
    /// The stream's name.
    pub name: String,
    /// `first` (default), `-15m`, an RFC 3339 timestamp, or a message ID.
    #[serde(default)]
    pub start: Option<String>,
    /// The end position, in the same formats as `start`. Defaults to the end of the stream.
    #[serde(default)]
    pub end: Option<String>,
    /// A Topic Filter that the topic matches.
    #[serde(default)]
    pub filter: Option<String>,
    /// A rule SQL expression, such as `payload.temp`, or `payload` for a bare number.
    pub value: String,
    /// Maximum number of intervals: 1 to 1,000, default 100.
    #[serde(default)]
    pub limit: Option<usize>,
}

/// A time series, aggregated over equal intervals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StreamSeries {
    /// The length of an interval.
    pub step_ms: u64,
    /// The non-empty intervals, oldest first.
    pub points: Vec<StreamPoint>,
    /// Matching messages without a numeric value.
    pub skipped: u64,
    /// Whether any interval had so many messages that only its first ones were used.
    pub sampled: bool,
}

/// The statistics of one interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StreamPoint {
    /// When the interval begins, Unix milliseconds.
    pub at_ms: u64,
    /// The number of values.
    pub count: u64,
    /// The minimum value.
    pub min: f64,
    /// The mean value.
    pub mean: f64,
    /// The maximum value.
    pub max: f64,
}

/// Moves a group's position, backwards or forwards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamRewindRequest {
    /// The stream's name.
    pub name: String,
    /// The group's name.
    pub group: String,
    /// `first`, `new`, `-15m`, an RFC 3339 timestamp, or the message ID to resume after.
    pub start: String,
}

/// Identifies a stream's consumer group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamGroupRequest {
    /// The stream's name.
    pub name: String,
    /// The group's name.
    pub group: String,
}
