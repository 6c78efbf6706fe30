//! Export and erasure of a user's personal data.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClientDetail;

/// Identifies a user and their topics for the three `/v1/person` routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PersonRequest {
    /// The username; never empty.
    pub username: String,
    /// The topic filters of the user's messages, usually `topics` from `/v1/person/describe`.
    /// Export and erasure use only these filters.
    pub topics: BTreeSet<String>,
    /// Covers only this broker's in-memory data, when another broker handles the replicated state.
    pub local_only: bool,
    /// The `next` value of the previous response.
    pub after: Option<PersonCursor>,
    /// Omits message content from an export.
    pub without_content: bool,
    /// After an erasure, the age at which audit entries have the username removed. Defaults to 30
    /// days.
    pub audit_term_seconds: Option<u64>,
}

impl PersonRequest {
    /// Thirty days.
    pub const AUDIT_TERM_SECONDS: u64 = 30 * 86_400;
    /// Maximum number of topic filters.
    pub const TOPICS_MAX: usize = 256;
}

/// An opaque cursor for resuming a message scan. Pass it back unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonCursor {
    /// The position of the next batch.
    pub step: PersonStep,
    /// Messages of that batch that earlier pages already returned.
    pub skip: usize,
}

/// The start position of a scan batch. Variants are in scan order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PersonStep {
    /// In-memory sessions: the worker and the session index.
    Memory(usize, usize),
    /// The replicated wills and delayed messages.
    Pending,
    /// Durable queues: the shard, client ID and message.
    Queues(usize, String, u64),
    /// Retained messages: the filter index and the topic to resume after.
    Retained(usize, Option<String>),
}

/// The data that one broker stores about a user, excluding messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Person {
    /// The client record.
    pub record: Option<PersonRecord>,
    /// The origins or keys of other records that mention the user. Erasure does not change them.
    pub named_in: BTreeSet<String>,
    /// The identity providers with a cached response, each with the user's groups.
    pub cached: BTreeMap<String, Vec<String>>,
    /// The identity provider that has this account, if it can be queried.
    pub source: Option<String>,
    /// The sessions.
    pub sessions: Vec<ClientDetail>,
    /// The topic filters that ACLs grant specifically to this user.
    pub topics: BTreeSet<String>,
    /// Filters that contain the username or client ID, but may be shared with other users.
    pub uncertain_topics: BTreeSet<String>,
    /// The user's events in this broker's timeline, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<crate::ClientEvent>,
}

/// A record without its secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonRecord {
    /// The record's owner.
    pub owner: String,
    /// The resource or file that defines the record.
    pub origin: String,
    /// The record's content, one attribute per entry.
    pub facts: Vec<String>,
}

/// Where a broker stores a message.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum MessagePlace {
    /// The queue of one of the user's sessions.
    Queued,
    /// The queue of another user's session.
    QueuedForOthers,
    /// The will of one of the user's sessions.
    Will,
    /// The delayed messages (`$delayed`).
    Delayed,
    /// The retained messages.
    Retained,
    /// A stream.
    Stream,
}

/// One page of an export.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonMessages {
    /// The messages. May be empty even if `next` is set.
    pub messages: Vec<PersonMessage>,
    /// The cursor for the next page; `null` on the last page.
    pub next: Option<PersonCursor>,
}

/// A message in an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonMessage {
    /// Where the message is stored.
    pub place: MessagePlace,
    /// The Topic Name.
    pub topic: String,
    /// The QoS that it was published with.
    pub qos: u8,
    /// The length of the payload.
    pub payload_bytes: u64,
    /// The payload, if it is text of at most 1 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// Any other payload, in Base64. Messages over 8 MiB are exported without payload or
    /// properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    /// The User Properties.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_properties: Vec<(String, String)>,
}

/// The progress of an erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forgotten {
    /// The `after` of the next request; `null` when the erasure is complete.
    pub next: Option<PersonCursor>,
}
