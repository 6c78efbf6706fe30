//! What an engine knows of a session that the replicated state keeps. Pure data.

use std::sync::Arc;

use crate::types::PacketId;

/// What the engine knows of a durable session beside what every session has.
#[derive(Debug)]
pub(crate) struct DurableView {
    /// Names its time on this connection.
    pub(crate) attachment: u64,
    /// The next message to read and send.
    pub(crate) next_seq: u64,
    /// Up to here an earlier connection may have sent messages: DUP is set.
    pub(crate) sent_to: u64,
    /// Whether there may be messages from `next_seq` on.
    pub(crate) has_more: bool,
    /// What the client did in this pass.
    pub(crate) acknowledged: Vec<u64>,
    pub(crate) received: Vec<u64>,
    pub(crate) releases: Vec<PacketId>,
    /// Whether it stands among those with something of this pass.
    pub(crate) is_marked: bool,
    /// Retained messages on their way into the queue.
    pub(crate) delivering: usize,
    /// Groups that the session is leaving: nothing is sent until the state knows, as what is not
    /// sent goes to others.
    pub(crate) leaving: usize,
    /// The filters of SUBSCRIBEs on their way. The state may queue messages for them already.
    pub(crate) asked: Vec<Arc<str>>,
    /// Whether the state has a will of this connection.
    pub(crate) has_will: bool,
    /// Whether nothing was proposed yet that changes its Subscriptions: they are as the state has them.
    pub(crate) is_as_attached: bool,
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
            is_marked: false,
            delivering: 0,
            leaving: 0,
            asked: Vec::new(),
            has_will: false,
            is_as_attached: true,
        }
    }
}
