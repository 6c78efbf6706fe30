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
    /// Too many events for integrations are not yet committed to the Raft log.
    EventBacklog,
    /// A PUBLISH is blocked until the Raft log has caught up.
    LogBacklog,
    /// A packet is blocked until the connection's earlier packets have taken effect.
    Order,
    /// A PUBLISH is blocked until the connection's timer fires.
    Timer,
    /// An MQTT 3 PUBLISH is blocked until its subscribers have room.
    Subscribers,
}

impl PauseReason {
    /// Whether it blocks a packet before any ACL, schema or extension has seen it.
    pub(crate) const fn precedes_admission(self) -> bool {
        matches!(self, Self::LogBacklog | Self::Order | Self::Timer | Self::Subscribers)
    }
}

/// A set of pause reasons.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pauses(u16);

impl Pauses {
    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn contains(self, reason: PauseReason) -> bool {
        self.0 & (1 << reason as u8) != 0
    }

    /// Whether the first buffered packet is partly handled, and must be retried.
    pub(crate) fn blocks_packet(self) -> bool {
        let mut others = self;
        [PauseReason::RateLimit, PauseReason::MemoryPressure, PauseReason::EventBacklog]
            .into_iter()
            .for_each(|it| others.remove(it));
        !others.is_empty()
    }

    pub(crate) const fn insert(&mut self, reason: PauseReason) {
        self.0 |= 1 << reason as u8;
    }

    pub(crate) const fn remove(&mut self, reason: PauseReason) {
        self.0 &= !(1 << reason as u8);
    }
}
