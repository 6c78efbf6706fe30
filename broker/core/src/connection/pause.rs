//! The reasons for which the engine stops reading from a connection.

/// Why a connection's input is paused. Each reason has one owner, which sets and clears it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PauseReason {
    /// A PUBLISH is blocked because this event-loop iteration has used up its validation budget.
    ValidationBudget,
    /// A packet is blocked until the identity provider has authorised its topics.
    Authorisation,
    /// A packet is blocked until an extension hook returns.
    Extension,
    /// A SUBSCRIBE to a stream is blocked until its Raft proposals are applied.
    Stream,
    /// The client or its listener has exceeded a rate limit.
    RateLimit,
    /// Memory is low, and the client is one of the heaviest publishers.
    MemoryPressure,
    /// Too many messages for integrations and streams are not yet committed to the Raft log.
    LogBacklog,
}

/// A set of pause reasons.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pauses(u8);

impl Pauses {
    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn contains(self, reason: PauseReason) -> bool {
        self.0 & (1 << reason as u8) != 0
    }

    /// Whether the first buffered packet is partly handled, and must be retried.
    pub(crate) fn blocks_packet(self) -> bool {
        use PauseReason::{Authorisation, Extension, Stream, ValidationBudget};
        [ValidationBudget, Authorisation, Extension, Stream].into_iter().any(|it| self.contains(it))
    }

    pub(crate) const fn insert(&mut self, reason: PauseReason) {
        self.0 |= 1 << reason as u8;
    }

    pub(crate) const fn remove(&mut self, reason: PauseReason) {
        self.0 &= !(1 << reason as u8);
    }
}
