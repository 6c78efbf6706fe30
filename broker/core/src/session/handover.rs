//! The state of a session's handover between engines. Pure.

use crate::types::Claim;

/// The progress of a handover. Most sessions never have one.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    /// The claim that took the session over. The remaining stub collects messages from engines that
    /// still route here.
    pub(crate) taken_by: Option<Claim>,
    /// The queue position for messages still expected from the previous engine.
    pub(crate) insert_at: Option<usize>,
    /// The QoS 2 messages that arrived before the fetch. The previous engine got them too.
    pub(crate) early: Vec<u64>,
    /// All engines now route to the new engine, which awaits the messages collected here.
    pub(crate) is_backlog_awaited: bool,
}
