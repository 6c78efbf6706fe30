//! Export and erasure of one user's data.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClientDetail;

/// Names a user and its topics. The three `/v1/person` routes take it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PersonRequest {
    /// The user name; never empty.
    pub username: String,
    /// The topic filters of the user's messages, usually [`Person::topics`]. Export and erasure
    /// take these and no others.
    pub topics: BTreeSet<String>,
    /// Only the memory of this broker, because another one is asked for the replicated state.
    pub local_only: bool,
    /// The `next` of the answer before.
    pub after: Option<PersonCursor>,
    /// An export leaves out the content of messages.
    pub without_content: bool,
    /// The age at which an audit entry loses the name after an erasure; by default
    /// [`Self::AUDIT_TERM_SECONDS`].
    pub audit_term_seconds: Option<u64>,
}

impl PersonRequest {
    /// Thirty days.
    pub const AUDIT_TERM_SECONDS: u64 = 30 * 86_400;
    /// Most topic filters.
    pub const TOPICS_MAX: usize = 256;
}

/// The place where a search for messages goes on. A caller hands it back unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonCursor {
    /// The next step.
    pub step: PersonStep,
    /// The messages of that step which an earlier page had.
    pub skip: usize,
}

/// The start of one short step of a search, in the order in which they are taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PersonStep {
    /// In this worker, at this session.
    Memory(usize, usize),
    /// The replicated wills and delayed messages.
    Pending,
    /// In this shard, at this Client Identifier and this message.
    Queues(usize, String, u64),
    /// At the filter with this position, after this topic.
    Retained(usize, Option<String>),
}

/// One broker's knowledge of a user, without messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Person {
    /// The client record.
    pub record: Option<PersonRecord>,
    /// Other records that hold the name, by their origins or keys. An erasure leaves them.
    pub named_in: BTreeSet<String>,
    /// The identity sources whose answers are cached, each with the user's groups.
    pub cached: BTreeMap<String, Vec<String>>,
    /// The identity source that has an account of this name, if it can be asked.
    pub source: Option<String>,
    /// The sessions.
    pub sessions: Vec<ClientDetail>,
    /// The topic filters that the rules give to this user by name.
    pub topics: BTreeSet<String>,
    /// Filters with the user's name or Client Identifier that may belong to others too.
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
    /// The object or file that it comes from.
    pub origin: String,
    /// Its content, one fact each.
    pub facts: Vec<String>,
}

/// The places where a broker keeps messages.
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
    /// The messages to `$delayed`.
    Delayed,
    /// The retained messages.
    Retained,
    /// A stream.
    Stream,
}

/// One page of an export.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonMessages {
    /// It may be empty although `next` is set.
    pub messages: Vec<PersonMessage>,
    /// `None` on the last page.
    pub next: Option<PersonCursor>,
}

/// A message in an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonMessage {
    /// The place where it is kept.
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
    /// Any other payload. A message above 8 MiB has neither, and no properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    /// The User Properties.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_properties: Vec<(String, String)>,
}

/// The progress of an erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forgotten {
    /// The `after` of the next request; `None` when the erasure is complete.
    pub next: Option<PersonCursor>,
}
