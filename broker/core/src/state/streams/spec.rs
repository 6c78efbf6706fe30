//! Stream declarations and Raft operations. Pure data. Persisted: never change a variant, and only
//! append new ones.

use serde::{Deserialize, Serialize};

use crate::state::MessageForm;

/// A stream's filters and retention limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamSpec {
    /// Unique in the cluster.
    pub name: String,
    /// Valid Topic Filters, none of them shared. A message that matches several is kept once.
    pub filters: Vec<String>,
    /// Maximum bytes, including stamps. A larger message is rejected.
    pub bytes_max: u64,
    /// The age at which messages are no longer delivered.
    pub age_millis_max: Option<u64>,
    /// Whether a full stream refuses new messages. Otherwise it drops the oldest.
    pub refuses: bool,
    /// The declared consumer groups.
    pub groups: Vec<GroupSpec>,
}

/// A consumer group's declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "GroupSpecForm", into = "GroupSpecForm")]
pub struct GroupSpec {
    /// The share name.
    pub name: String,
    /// Its initial position.
    pub start: GroupStart,
    /// How long a member may keep a message without an acknowledgement.
    pub ack_timeout_millis: u64,
    /// Maximum delivery attempts per message.
    pub tries_max: u32,
    /// Whether each topic's messages are processed one at a time. Requires feature level 9.
    pub is_ordered: bool,
}

/// The stored form, which predates `is_ordered`.
type GroupSpecForm = (String, GroupStart, u64, u32);
/// The bit of the stored `tries_max` that encodes `is_ordered`.
const ORDERED: u32 = 1 << 31;

impl From<GroupSpec> for GroupSpecForm {
    fn from(spec: GroupSpec) -> Self {
        (
            spec.name,
            spec.start,
            spec.ack_timeout_millis,
            spec.tries_max | if spec.is_ordered { ORDERED } else { 0 },
        )
    }
}

impl From<GroupSpecForm> for GroupSpec {
    fn from((name, start, ack_timeout_millis, tries): GroupSpecForm) -> Self {
        Self {
            name,
            start,
            ack_timeout_millis,
            tries_max: tries & !ORDERED,
            is_ordered: tries & ORDERED != 0,
        }
    }
}

/// The first message of a new group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupStart {
    /// The oldest one.
    #[default]
    First,
    /// The next one to arrive.
    New,
    /// The first message no older than this many milliseconds.
    Ago(u64),
    /// The first one with this identifier or a higher one.
    From(u64),
    /// The first one at or after this date, in Unix microseconds. Requires feature level 9.
    At(u64),
}

/// An operation on streams. Messages are appended by the publish operations instead.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum StreamOperation<'a> {
    /// Replaces the set of streams. Remaining streams keep their messages.
    Declare {
        /// The serial of the source records. A declaration with an older serial is ignored.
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
        /// The checksum of the body that the proposer read.
        checksum: u32,
        /// The copy, in the layout of a chunk.
        body: MessageForm<'a>,
    },
}
