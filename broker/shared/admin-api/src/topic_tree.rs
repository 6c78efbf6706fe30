//! The live tree of the topics that are published to. It is polled like a trace, without a cursor.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// Starts counting, or reads the counts. All callers share one tree, which lives while any of them polls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TreeRequest {
    /// The caller's name for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// The `topic` of each node whose children are wanted; at most 100.
    #[serde(default)]
    pub open: Vec<String>,
    /// Gives a flat list of the topics that hold this text instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// Adds the last payloads. It needs the role operator, and is audited.
    #[serde(default)]
    pub payloads: bool,
}

/// The top level, and the children of the open nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TopicTree {
    /// In the order of their levels: each node is followed by its children.
    pub nodes: Vec<TopicNode>,
    /// Since when the brokers count.
    pub since_ms: u64,
    /// All messages since then.
    pub messages: u64,
    /// Their present rate.
    pub messages_per_second: f64,
    /// What the tree or this answer leaves out.
    pub cut: TreeCut,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether it has reached it. There are no nodes then, and another `id` starts a new view.
    pub ended: bool,
}

/// What a tree leaves out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TreeCut {
    /// Whether the answer lacks some nodes that were asked for. A search finds them.
    pub more: bool,
    /// Messages whose topics found no room in the tree. They count for their nearest node.
    pub unlisted_messages: u64,
    /// Whether a broker is so busy that it looks at a sample. Counts are estimates then.
    pub sampled: bool,
}

/// A topic, or the first levels of some topics. Counts and rates include all that is below it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TopicNode {
    /// Its levels, joined by `/`. A level may be empty: the parent of `/a` has the topic "".
    pub topic: String,
    /// Its children. It is an estimate if there are many, and some reach several brokers.
    pub children: u64,
    /// The topics with messages here and below. It may be an estimate too.
    pub topics: u64,
    /// Messages here and below.
    pub messages: u64,
    /// Messages with exactly this topic.
    pub own_messages: u64,
    /// The rate over the last seconds.
    pub messages_per_second: f64,
    /// The rate of their payloads.
    pub bytes_per_second: f64,
    /// When the last message came, here or below.
    pub last_at_ms: u64,
    /// The last message with exactly this topic.
    pub last: Option<LastMessage>,
}

/// The last message of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastMessage {
    /// When it came.
    pub at_ms: u64,
    /// Its QoS.
    pub qos: u8,
    /// Its RETAIN flag.
    pub retain: bool,
    /// The size of its payload.
    pub bytes: u64,
    /// The payload's beginning, if it was asked for.
    pub payload: Option<Payload>,
}
