//! The live topic tree, with message statistics. It is polled like a trace, but has no cursor.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// Starts or polls the topic tree. All callers share one tree, which exists while any of them
/// polls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TreeRequest {
    /// A caller-chosen ID for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// The `topic` of each node to expand; at most 100.
    #[serde(default)]
    pub open: Vec<String>,
    /// Returns a flat list of the topics that contain this text, instead of a tree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// Includes the latest payloads. Requires the operator role, and is audited.
    #[serde(default)]
    pub payloads: bool,
}

/// The top-level nodes and the children of the expanded nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TopicTree {
    /// The nodes in depth-first order: each is followed by its children.
    pub nodes: Vec<TopicNode>,
    /// When the brokers started counting.
    pub since_ms: u64,
    /// The number of messages since `since_ms`.
    pub messages: u64,
    /// The current message rate.
    pub messages_per_second: f64,
    /// How the tree or this response is incomplete.
    pub cut: TreeCut,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether the view has expired. If so, `nodes` is empty; use a new `id` to start another.
    pub ended: bool,
}

/// Truncation and sampling of a topic tree.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TreeCut {
    /// Whether some requested nodes are omitted. Use `search` to find them.
    pub more: bool,
    /// Messages whose topics did not fit in the tree. They count towards the nearest ancestor.
    pub unlisted_messages: u64,
    /// Whether a busy broker is sampling messages, which makes the counts estimates.
    pub sampled: bool,
}

/// A topic or topic prefix. Counts and rates include all descendants.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TopicNode {
    /// Its levels, joined by `/`. A level may be empty: the parent of `/a` has the topic "".
    pub topic: String,
    /// The number of children. Estimated if there are many and some appear on several brokers.
    pub children: u64,
    /// The number of topics with messages in this subtree. May be an estimate.
    pub topics: u64,
    /// Messages in this subtree.
    pub messages: u64,
    /// Messages with exactly this topic.
    pub own_messages: u64,
    /// The message rate over the last few seconds.
    pub messages_per_second: f64,
    /// The payload throughput.
    pub bytes_per_second: f64,
    /// When the last message in this subtree arrived.
    pub last_at_ms: u64,
    /// The last message with exactly this topic.
    pub last: Option<LastMessage>,
}

/// The last message of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastMessage {
    /// The arrival time.
    pub at_ms: u64,
    /// Its QoS.
    pub qos: u8,
    /// Its RETAIN flag.
    pub retain: bool,
    /// The size of its payload.
    pub bytes: u64,
    /// The start of the payload, if requested.
    pub payload: Option<Payload>,
}
