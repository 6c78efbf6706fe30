//! What the log says about streams. Pure data. A form is never changed; new ones are added at the end.

use serde::{Deserialize, Serialize};

use crate::state::MessageForm;

/// What a stream keeps, and for how long.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamSpec {
    /// Unique in the cluster.
    pub name: String,
    /// Valid Topic Filters, none of them shared. A message that matches several is kept once.
    pub filters: Vec<String>,
    /// Most bytes, stamps included. A longer message is refused.
    pub bytes_max: u64,
    /// No message is delivered from this age on.
    pub age_millis_max: Option<u64>,
    /// Whether a full stream refuses new messages. Otherwise it drops the oldest.
    pub refuses: bool,
    /// The groups that exist before their first member.
    pub groups: Vec<GroupSpec>,
}

/// A work queue on a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSpec {
    /// The share name.
    pub name: String,
    /// Where it begins when it is created.
    pub start: GroupStart,
    /// How long a member may keep a message without an acknowledgement.
    pub ack_timeout_millis: u64,
    /// How often a message is handed out.
    pub tries_max: u32,
}

/// The first message of a new group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupStart {
    /// The oldest one.
    #[default]
    First,
    /// The next one to arrive.
    New,
    /// The first one within so many milliseconds.
    Ago(u64),
    /// The first one with this identifier or a higher one.
    From(u64),
}

/// A change of streams. Messages enter by the operations that publish them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum StreamOperation<'a> {
    /// Replaces the set of streams. A stream that stays keeps its messages.
    Declare {
        /// The serial of the records behind the set. An older one than the last changes nothing.
        serial: u64,
        /// All streams.
        streams: Vec<StreamSpec>,
    },
    /// Replaces messages by a copy in which some are erased. The outcome is `Stale` if they have
    /// changed, or were sealed together with later ones.
    Rewrite {
        /// The stream's name.
        stream: &'a str,
        /// The offset at which a chunk or the tail begins.
        first: u64,
        /// The checksum of what the proposer has read there.
        checksum: u32,
        /// The copy, in the layout of a chunk.
        body: MessageForm<'a>,
    },
}
