//! An engine's local view of a durable session. Pure data.

use std::sync::Arc;

use crate::types::PacketId;

/// The additional engine state of a durable session.
#[derive(Debug)]
pub(crate) struct DurableView {
    /// Identifies the session's attachment to this connection.
    pub(crate) attachment: u64,
    /// The next message to read and send.
    pub(crate) next_seq: u64,
    /// Up to here an earlier connection may have sent messages: DUP is set.
    pub(crate) sent_to: u64,
    /// Whether there may be messages from `next_seq` on.
    pub(crate) has_more: bool,
    /// The client's acknowledgements in this event-loop iteration.
    pub(crate) acknowledged: Vec<u64>,
    pub(crate) received: Vec<u64>,
    pub(crate) releases: Vec<PacketId>,
    /// Whether the session is listed as having changes in this iteration.
    pub(crate) is_dirty: bool,
    /// Retained messages proposed for the queue but not yet committed.
    pub(crate) delivering: usize,
    /// Groups that the session is leaving. Until the commit, sending stops at a group's message,
    /// because it may be reassigned to another member.
    pub(crate) leaving: usize,
    /// The filters of pending SUBSCRIBEs. The state may already queue messages for them.
    pub(crate) pending_filters: Vec<Arc<str>>,
    /// Whether the state has a will of this connection.
    pub(crate) has_will: bool,
    /// Whether no subscription change has been proposed since the session was attached.
    pub(crate) is_unchanged: bool,
}

impl DurableView {
    pub(crate) const fn new(attachment: u64, first_seq: u64, sent_to: u64) -> Self {
        Self {
            attachment,
            next_seq: first_seq,
            sent_to,
            has_more: true,
            acknowledged: Vec::new(),
            received: Vec::new(),
            releases: Vec::new(),
            is_dirty: false,
            delivering: 0,
            leaving: 0,
            pending_filters: Vec::new(),
            has_will: false,
            is_unchanged: true,
        }
    }
}
