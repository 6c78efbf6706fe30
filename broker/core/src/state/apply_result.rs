//! The context and results of applying a batch of operations. Pure data.

use std::sync::Arc;

use broker_policy::Policy;

use super::{ClientLoss, OperationOutcome, ReassignmentId, SessionHolder, Undelivered};
#[cfg(doc)]
use crate::cluster_state::Feature;
use crate::message_store::StoredMessage;
use crate::retained::RetainedChange;
use crate::router::Message;
use crate::types::ClientId;

/// The other parts of the replicated state that operations read or change.
pub struct ApplyContext<'a> {
    /// The log entry.
    pub log_index: u64,
    /// The policy at this entry, used to authorise wills.
    pub policy: &'a Policy,
    /// Sets or clears a retained message. Returns false if the store is full.
    pub retain: &'a mut dyn FnMut(RetainedChange) -> bool,
    /// Whether a message is its topic's current retained message; `None` at feature level 1.
    pub is_retained: Option<&'a dyn Fn(&Message) -> bool>,
}

/// A session with messages to send.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ready {
    /// Where its client is connected.
    pub holder: SessionHolder,
    /// The session's client ID.
    pub client_id: ClientId,
}

/// The non-durable recipients of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LiveAudience {
    /// All non-durable subscribers, including group members.
    Others {
        /// The publisher's client ID.
        client_id: ClientId,
        /// Groups that a durable member has already served.
        served: Vec<Arc<str>>,
    },
    /// One non-durable member of this group. Without one, the message returns to the state.
    Group(Arc<str>),
}

/// The content of a [`LiveMessage`].
#[derive(Debug, Clone, PartialEq)]
pub enum LiveBody {
    /// A new message, which never depends on the disk.
    New(Arc<Message>),
    /// A shared subscription's message, which may be on disk.
    Reassigned(ReassignmentId, StoredMessage),
}

impl LiveBody {
    /// The size of topic, properties and payload, plus framing.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::New(message) => message.bytes(),
            Self::Reassigned(_, stored) => stored.bytes(),
        }
    }
}

/// A message for a node to deliver to non-durable subscribers, such as a will or a reassigned
/// shared subscription message.
#[derive(Debug, Clone, PartialEq)]
pub struct LiveMessage {
    /// The proposing node.
    pub node: crate::types::NodeId,
    /// Its process start time, so that log replay after a restart does not resend the message.
    pub start: u64,
    /// The recipients.
    pub audience: LiveAudience,
    /// The message.
    pub message: LiveBody,
    /// For a will: when the node proposed its publication.
    pub will_at: Option<crate::types::Millis>,
    /// Set if every worker delivers it to its own sessions, and the node only to groups. The number
    /// identifies its copies during a session handover.
    pub local_number: Option<u64>,
}

/// Dropped messages, for the proposing node's metrics.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Drops {
    /// Drops due to a full queue, counted per session.
    pub queue_full: u64,
    /// Delayed or reassigned messages that have expired.
    pub expired: u64,
    /// Wills and delayed messages that are not published, and full queues. A queue is listed once
    /// until it empties.
    pub clients: Vec<ClientLoss>,
    /// Messages that were still queued when their session ended.
    pub session_ended: u64,
    /// Messages that were delivered, but not retained because the store was full.
    pub not_retained: u64,
    /// Each dropped delivery, if a feed or a trace needs them.
    pub undelivered: Vec<Undelivered>,
}

/// The result of applying a batch.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SessionBatchResult {
    /// One for each operation, in order.
    pub outcomes: Vec<OperationOutcome>,
    /// Connected sessions, on any node, that have new messages.
    pub ready: Vec<Ready>,
    /// Wills, delayed messages and other messages for non-durable subscribers.
    pub live: Vec<LiveMessage>,
    /// The dropped messages.
    pub drops: Drops,
    /// Whether later operations may depend on this batch.
    pub(crate) is_structural: bool,
    /// Whether a connected session with a long queue accepted a message.
    pub(super) is_congested: bool,
    /// Whether [`Drops::undelivered`] is filled.
    pub(super) lists_undelivered: bool,
}
