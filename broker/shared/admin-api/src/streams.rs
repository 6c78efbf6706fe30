//! Streams: their state, their messages, and their groups.
//!
//! A *start* is written as in a subscription, without the `@`: `first`, `new`, `-15m`, a time of
//! RFC 3339, or an identifier, which means the message after it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IntegrationStatus, MessageProperty, MessageSummary, Payload};

/// A stream as of the last log entry that a broker has applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StreamStatus {
    /// The Topic Filters whose messages it keeps.
    pub topics: Vec<String>,
    /// The messages that it holds.
    pub messages: u64,
    /// Their size on each broker.
    pub bytes: u64,
    /// The limit of `bytes`.
    pub bytes_max: u64,
    /// How long it keeps a message; `None` without a limit.
    pub age_seconds_max: Option<u64>,
    /// Whether it refuses new messages at `bytes_max`. Otherwise it drops the oldest.
    pub refuses_when_full: bool,
    /// Whether it is full now, and has refused messages.
    pub refusing: bool,
    /// When the oldest message arrived, Unix seconds.
    pub oldest_at: Option<i64>,
    /// When the newest message arrived, Unix seconds.
    pub newest_at: Option<i64>,
    /// Messages that it has taken since it was created.
    pub appended: u64,
    /// Messages that it has refused since then.
    pub refused: u64,
    /// Its groups, ordered by name.
    pub groups: Vec<StreamGroupStatus>,
}

/// A group of readers that share one position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StreamGroupStatus {
    /// The share name.
    pub name: String,
    /// Whether the stream's definition lists it. Otherwise a subscription has created it.
    pub declared: bool,
    /// Its members.
    pub members: u64,
    /// The messages after its position, and those in flight.
    pub lag: u64,
    /// About when the oldest of those arrived, Unix seconds.
    pub oldest_at: Option<i64>,
    /// Messages that were handed out and are not acknowledged.
    pub in_flight: u64,
    /// Messages that it gave up on after their last try.
    pub given_up: u64,
    /// Messages that retention removed before the group had them.
    pub missed: u64,
}

/// How far a rule has read its stream.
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
    /// Ordered by name. Each has a `stream` from the moment at which it stores.
    pub streams: Vec<IntegrationStatus>,
}

/// Selects messages of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamQuery {
    /// The stream's name.
    pub name: String,
    /// `first` (the default), `new`, `-15m`, a time of RFC 3339, or the identifier to go on after.
    #[serde(default)]
    pub start: Option<String>,
    /// Where to stop, in the same forms. The default is the stream's end.
    #[serde(default)]
    pub end: Option<String>,
    /// A Topic Filter that the topic matches.
    #[serde(default)]
    pub filter: Option<String>,
    /// Most messages, 1 to 1,000. The default is 100.
    #[serde(default)]
    pub limit: Option<usize>,
    /// Most bytes of each payload. The default is all of them.
    #[serde(default)]
    pub payload_bytes_max: Option<usize>,
}

/// Messages of a stream, oldest first. A page also ends at 4 MiB, or after a search of two seconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamPage {
    /// The messages. There may be none although `more` is true.
    pub messages: Vec<StreamMessage>,
    /// The `start` of the next request. At the end it leads to the messages that arrive later.
    pub next: String,
    /// Whether the page ends before the selection does.
    pub more: bool,
}

/// A message in a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamMessage {
    /// Its identifier, below 2^53. It is the time of its arrival in Unix microseconds, or just above.
    pub id: u64,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's user.
    pub username: Option<String>,
    /// Its topic, QoS and size.
    #[serde(flatten)]
    pub summary: MessageSummary,
    /// The payload; `None` for a viewer.
    pub payload: Option<Payload>,
    /// The Content Type; `None` for a viewer.
    pub content_type: Option<String>,
    /// The first 1,000 User Properties; none for a viewer.
    pub user_properties: Vec<MessageProperty>,
}

/// Asks for one number of a stream's payloads over time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamSeriesQuery {
    /// The stream's name.
    pub name: String,
    /// `first` (the default), `-15m`, a time of RFC 3339, or an identifier.
    #[serde(default)]
    pub start: Option<String>,
    /// Where to stop, in the same forms. The default is the stream's end.
    #[serde(default)]
    pub end: Option<String>,
    /// A Topic Filter that the topic matches.
    #[serde(default)]
    pub filter: Option<String>,
    /// An expression in the SQL of rules, such as `payload.temp`, or `payload` for a bare number.
    pub value: String,
    /// Most intervals, 1 to 1,000. The default is 100.
    #[serde(default)]
    pub limit: Option<usize>,
}

/// A number over time, in intervals of equal length.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StreamSeries {
    /// The length of an interval.
    pub step_ms: u64,
    /// The intervals that have a number, oldest first.
    pub points: Vec<StreamPoint>,
    /// Matching messages that gave no number.
    pub skipped: u64,
    /// Whether some interval had too many messages, so that only its first ones count.
    pub sampled: bool,
}

/// The numbers of one interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StreamPoint {
    /// When the interval begins, Unix milliseconds.
    pub at_ms: u64,
    /// How many numbers it has.
    pub count: u64,
    /// The lowest.
    pub min: f64,
    /// Their mean.
    pub mean: f64,
    /// The highest.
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
    /// `first`, `new`, `-15m`, a time of RFC 3339, or the identifier to go on after.
    pub start: String,
}

/// Names a group of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamGroupRequest {
    /// The stream's name.
    pub name: String,
    /// The group's name.
    pub group: String,
}
