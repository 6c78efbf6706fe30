//! Raft operations on stream readers and consumer groups. Pure data.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::budget::NameHash;
use crate::codec::packet::SubscriptionOptions;
use crate::session::ReaderTag;
use crate::state::streams::StreamReference;
use crate::state::{MessageForm, SessionRef};
use crate::types::{NodeId, SubscriptionId};

/// A reader's position in a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The offset of the next message to read.
    pub(crate) offset: u64,
    /// Messages with a lower ID precede the start position. The index only locates their chunk.
    pub(crate) least_id: u64,
    /// Messages lost to retention, to be reported with the reader's next message.
    pub(crate) missed: u64,
}

/// The subset of a stream that a reader or a group's queue consumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub(crate) stream: Arc<str>,
    /// Distinguishes the stream from earlier ones with the same name.
    pub(crate) incarnation: u64,
    pub(crate) group: Option<Arc<str>>,
    /// The Topic Filter, after hooks, mount point and rewrites.
    pub(crate) filter: Arc<str>,
}

/// A Subscription to a stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReaderState {
    pub(crate) tag: ReaderTag,
    pub(crate) selection: Selection,
    pub(crate) options: SubscriptionOptions,
    pub(crate) id: Option<SubscriptionId>,
    /// Messages up to this ID predate the SUBSCRIBE, and require replay permission.
    pub(crate) past_id: u64,
    pub(crate) position: Position,
}

/// Identifies one membership of a client in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberId {
    pub(crate) node: NodeId,
    pub(crate) worker: u8,
    pub(crate) number: u64,
}

/// How a member's lease on a message ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseEnd {
    /// It is acknowledged, or has expired or was erased.
    Done,
    /// The client rejected the message, disconnected or timed out. Counts as an attempt.
    Failed,
    /// This member is not authorised or not able to receive it.
    Passed,
    /// Retention has removed it.
    Missed,
}

/// The result of a worker's scan of a stream range for a group's queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The queue's epoch when the scan began. A rewind makes the scan void.
    pub(crate) epoch: u64,
    /// Retention has removed the messages before this offset.
    pub(crate) first: u64,
    /// The start of the range. Unscanned earlier messages count as missed.
    pub(crate) from: u64,
    /// The offset and the identifier of each matching message.
    pub(crate) found: Vec<(u64, u64)>,
    /// The end of the range, exclusive.
    pub(crate) to: u64,
}

/// A member's progress report. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub(crate) selection: Selection,
    pub(crate) member: MemberId,
    /// By the number of the lease.
    pub(crate) ends: Vec<(u64, LeaseEnd)>,
    /// The member is leaving. Its other leases were not sent, and do not count as attempts.
    pub(crate) is_last: bool,
}

/// An operation on readers or groups. Persisted: never change a variant, and only append new ones.
/// The outcome is `NoFeed` if the stream, group or reader does not exist.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ConsumerOperation<'a> {
    /// A read barrier: a node that has applied it has applied all earlier commits.
    Look,
    /// Adds a reader to a durable session, or replaces its options.
    Open {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader.
        reader: Cow<'a, ReaderState>,
        /// Whether to resume from a stored position.
        goes_on: bool,
    },
    /// Removes a reader from a durable session.
    Close {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader's whole Topic Filter.
        text: &'a str,
    },
    /// Enqueues messages for a session and advances its reader, skipping messages already read. The
    /// outcome is `Full` if they do not fit in the queue.
    Fill {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader's whole Topic Filter.
        text: &'a str,
        /// The messages with their offsets.
        messages: Vec<(u64, MessageForm<'a>)>,
        /// The position after all of them. A member of a group has none.
        to: Option<Position>,
    },
    /// Creates a group and its queue if absent. The outcome is `Full` at a limit.
    Create {
        /// The queue.
        selection: Selection,
        /// Where a new group starts.
        start: Position,
    },
    /// A member joins a queue, or rejoins after an ACL change. The outcome is `Full` at a limit.
    Join {
        /// The queue.
        selection: Selection,
        /// The member.
        member: MemberId,
        /// Its maximum number of leases.
        window: u16,
    },
    /// Adds scan results to a queue.
    Supply(Selection, Scan),
    /// Ends a member's leases.
    Report(Cow<'a, Report>),
    /// Resets a group's position, discarding unfinished work.
    Rewind {
        /// The stream's name.
        stream: &'a str,
        /// The group's name.
        group: &'a str,
        /// Its next message.
        offset: u64,
    },
    /// Deletes a group. The outcome is `Stale` if its stream declares it.
    DeleteGroup {
        /// The stream's name.
        stream: &'a str,
        /// The group's name.
        group: &'a str,
    },
    /// Like `Supply`, with the hash of each message's topic. Since feature level 9.
    SupplyOrdered(Selection, Scan, Vec<u64>),
    /// Finishes the messages at these offsets, whose leases had timed out. Since feature level 9.
    AcknowledgeLate(Selection, Vec<u64>),
    /// Like `Fill`, without the bodies. The outcome is `Stale` if the stream may no longer have one
    /// of them. Since feature level 9.
    FillByReference {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader's whole Topic Filter.
        text: &'a str,
        /// The messages.
        messages: Vec<StreamReference>,
        /// As in `Fill`.
        to: Option<Position>,
    },
    /// Like `Create`, and charges a new group to a user. Since feature level 10.
    CreateFor {
        /// The queue.
        selection: Selection,
        /// Where a new group starts.
        start: Position,
        /// The user of its first member.
        user: NameHash,
    },
}
