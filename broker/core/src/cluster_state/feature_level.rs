//! Feature levels, which keep mixed-version clusters compatible. Pure.
//!
//! A level defines the content of log entries and snapshots, and how entries are applied. The
//! cluster's level is part of the replicated state, and only increases.
//!
//! Brokers read every level, but write and serve only from [`FEATURE_LEVEL_FLOOR`]. Stored log
//! entries must still be applied by the rules of their own level: replicas take snapshots at
//! different indexes, and would otherwise diverge.

/// The initial level: the formats from before feature levels existed.
pub const FEATURE_LEVEL_FIRST: u16 = 1;

/// The level of the previous release. Below it, a broker only replays its log, replicates it and
/// raises the level.
pub const FEATURE_LEVEL_FLOOR: u16 = 10;

/// The highest level that this broker supports.
pub const FEATURE_LEVEL_MAX: u16 = 10;

/// A change in how log entries are applied or snapshots are read. Data of lower levels lacks it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Feature {
    /// A retained message for a new subscription is skipped if it has since been replaced.
    CurrentRetainedOnly,
    /// Sessions and their operations carry a claim, so an older connection cannot take over or
    /// discard a newer connection's session.
    Claims,
    /// A durable session's will may use any topic that its user may publish to, including bridge
    /// state topics under `$SYS`.
    BridgeStateWills,
    /// Records have owners and may be of any kind. The state holds the audit trail, and a user's data
    /// can be erased from it.
    OwnedRecords,
    /// The state holds the queues of rules and bridges.
    Feeds,
    /// A retained message may record its publisher after the packet.
    RetainedAuthors,
    /// An administrator can delete a single delayed message, an offline client's subscription, or
    /// (silently) a retained message.
    SingleRemovals,
    /// A will or delayed message on a schema's topic is held until a broker validates it.
    Verdicts,
    /// The wills of in-memory sessions are replicated.
    KeptWills,
    /// A session's queue may be longer than the number of Packet Identifiers.
    LongQueues,
    /// A message with a very large fan-out is stored once and enqueued in batches.
    Broadcasts,
    /// Large sets of sessions are detached or removed in batches, as are very long queues.
    Sweeps,
    /// The state holds streams, with the positions of their readers.
    Streams,
    /// The state stores the idempotency keys of messages published over HTTP.
    IdempotencyKeys,
    /// Searches for capacity in a group or long queue, and for a user's delayed messages, are
    /// bounded. Policy changes share one session scan.
    BoundedSearches,
    /// A stored user name may carry the ACL of its login.
    LoginAcls,
    /// The state records cluster time and its offset from the date.
    ClusterTime,
    /// A stream, consumer group or feed outlives its definition for a limited time.
    Orphans,
    /// The state records the start of each term.
    TermHistory,
    /// Each broker delivers a will to its own subscribers when it applies the entry.
    LocalWills,
    /// Unsent and declined messages move between the members of a shared subscription.
    WorkQueues,
    /// Consumer groups back off, accept late acknowledgements, can keep each topic's order, and keep
    /// their position when a filter changes.
    GroupBackoff,
    /// A full queue of a session, rule or bridge can refuse a message.
    RefusingQueues,
    /// Rules read the Sparkplug birth that was current when a message arrived.
    BirthHistory,
    /// The state holds the device registry, and publishes presence.
    DeviceRegistry,
    /// The state publishes an event when a durable session ends.
    SessionEvents,
    /// A limit that clients share has a reserve for those that use little of it.
    Reserves,
    /// A denied subscription queues nothing, a deleted user's sessions are orphaned, and downtime does
    /// not count towards the broker's cap on session expiry.
    Dormancy,
    /// A member that has left its group hands on its unacknowledged messages when it disconnects.
    FormerMembers,
    /// A subscription's retained message is queued although another connection has resumed the session.
    LateRetainedCopies,
    /// Broadcasts and bulk cleanups advance in batches of half the size, so publishers wait less.
    ShortBatches,
    /// The device registry records when devices last published, ends refusals, and raises alerts.
    DeviceActivity,
}

impl Feature {
    /// The level that introduced the feature.
    const fn level(self) -> u16 {
        match self {
            Self::CurrentRetainedOnly => 2,
            Self::Claims | Self::BridgeStateWills => 3,
            Self::OwnedRecords => 4,
            Self::Feeds => 5,
            Self::SingleRemovals | Self::RetainedAuthors | Self::Verdicts => 6,
            Self::KeptWills | Self::LongQueues | Self::Broadcasts | Self::Sweeps => 7,
            Self::Streams | Self::IdempotencyKeys | Self::BoundedSearches => 8,
            Self::LoginAcls
            | Self::Orphans
            | Self::TermHistory
            | Self::ClusterTime
            | Self::LocalWills
            | Self::WorkQueues
            | Self::GroupBackoff
            | Self::RefusingQueues
            | Self::BirthHistory
            | Self::DeviceRegistry
            | Self::SessionEvents => 9,
            Self::Reserves
            | Self::FormerMembers
            | Self::Dormancy
            | Self::LateRetainedCopies
            | Self::DeviceActivity
            | Self::ShortBatches => 10,
        }
    }

    /// Whether the feature is enabled at `level`.
    pub(crate) const fn is_enabled_at(self, level: u16) -> bool {
        level >= self.level()
    }
}
