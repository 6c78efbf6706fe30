//! What can be done to the readers and groups of streams. Pure data.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::codec::packet::SubscriptionOptions;
use crate::session::ReaderTag;
use crate::state::{MessageForm, SessionRef};
use crate::types::{NodeId, SubscriptionId};

/// Where a reader goes on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The next message to look at.
    pub(crate) offset: u64,
    /// Messages with a lower identifier lie before the start. The index finds only their chunk.
    pub(crate) least_id: u64,
    /// Messages that retention has taken from the reader, until the next message tells it so.
    pub(crate) missed: u64,
}

/// The part of a stream that a reader or a group's queue takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub(crate) stream: Arc<str>,
    /// Tells the stream from others that had its name.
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
    /// Messages up to this identifier were the past at SUBSCRIBE, and need the right to replay.
    pub(crate) past_id: u64,
    pub(crate) position: Position,
}

/// A client's time in a group.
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
    /// It was sent, and the client has refused it, has left or took too long. That counts as a try.
    Failed,
    /// This member may not or can't have it.
    Passed,
    /// Retention has removed it.
    Missed,
}

/// What a worker has found for a group's queue in a stretch of the stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The queue's epoch when the scan began. A rewind makes the scan void.
    pub(crate) epoch: u64,
    /// Retention has removed what lies before this offset.
    pub(crate) first: u64,
    /// Where the stretch begins. The queue has missed what it has not seen before that.
    pub(crate) from: u64,
    /// The offset and the identifier of each matching message.
    pub(crate) found: Vec<(u64, u64)>,
    /// The offset behind the stretch.
    pub(crate) to: u64,
}

/// What a member has done. A repetition changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub(crate) selection: Selection,
    pub(crate) member: MemberId,
    /// By the number of the lease.
    pub(crate) ends: Vec<(u64, LeaseEnd)>,
    /// The member leaves. Its other leases were not sent, and cost no try.
    pub(crate) is_last: bool,
}

/// A change of readers or groups. A form is never changed; new ones are added at the end. The outcome
/// is `NoFeed` if the stream, group or reader does not exist.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReadingOperation<'a> {
    /// Nothing. A node that has applied it knows all that was committed before.
    Look,
    /// A durable session gains a reader, or has its terms replaced.
    Open {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader.
        reader: Cow<'a, ReaderState>,
        /// Whether a stored position stays.
        goes_on: bool,
    },
    /// A durable session loses a reader.
    Close {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The reader's whole Topic Filter.
        text: &'a str,
    },
    /// Messages enter a session's queue, and its reader moves behind them. Those that it has passed
    /// already are left out. The outcome is `Full` if the queue has no room for them.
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
    /// Makes a group and its queue, unless they exist. The outcome is `Full` at a limit.
    Create {
        /// The queue.
        selection: Selection,
        /// Where a new group starts.
        start: Position,
    },
    /// A member enters a queue, or has other rights now. The outcome is `Full` at a limit.
    Join {
        /// The queue.
        selection: Selection,
        /// The member.
        member: MemberId,
        /// The most leases that it holds.
        window: u16,
    },
    /// A queue gets more messages.
    Supply(Selection, Scan),
    /// Leases end.
    Report(Cow<'a, Report>),
    /// A group starts anew, and forgets what is unfinished.
    Rewind {
        /// The stream's name.
        stream: &'a str,
        /// The group's name.
        group: &'a str,
        /// Its next message.
        offset: u64,
    },
    /// A group ends. The outcome is `Stale` if its stream declares it.
    DeleteGroup {
        /// The stream's name.
        stream: &'a str,
        /// The group's name.
        group: &'a str,
    },
}
