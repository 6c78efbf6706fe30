//! What the members of a cluster have agreed to write. Pure.
//!
//! A level names everything that may stand in log entries and snapshots, and everything that applying
//! an entry decides otherwise than earlier versions did. The cluster's level is part of the replicated
//! state; it rises, never falls, and only when every member knows the next one. Until then a newer
//! broker writes what the older ones read, and applies entries as they do.
//!
//! [`Feature`] is the one list of these things: whoever writes or applies one asks it.

/// Level of a cluster that has agreed on none: what Dunlin wrote before there were levels.
pub const FEATURE_LEVEL_FIRST: u16 = 1;

/// Highest level that this broker knows.
pub const FEATURE_LEVEL_MAX: u16 = 9;

/// Something that a cluster does only once all of its members know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Snapshots are streams that name the level; messages of sessions are read from them.
    StreamedSnapshots,
    /// Messages of brokers that may not know of all sessions are matched where they are applied.
    PublishAnywhere,
    /// A retained message on its way to a new Subscription is left out when another one has replaced
    /// it.
    CurrentRetainedOnly,
    /// A connection's claim stands beside what it asks of a session, and with the session: an older
    /// connection neither takes nor ends what a newer one has.
    Claims,
    /// The will of a durable session reaches every topic that its user may publish to, the state of
    /// bridges below `$SYS` included.
    BridgeStateWills,
    /// The policy may say from when on a client's certificates are accepted. The operator asks the level itself.
    DatedCertificates,
    /// Records have owners and may be of any kind. The state holds the audit trail, and a user's data
    /// can be erased from it.
    OwnedRecords,
    /// A session may belong to a user of an outside source of identity.
    OutsideIdentities,
    /// The state holds the queues of rules and bridges.
    Feeds,
    /// A retained message may name its publisher, behind its packet.
    RetainedAuthors,
    /// An administrator can delete one delayed message, one Subscription of an absent client, and
    /// one retained message unnoticed.
    SingleRemovals,
    /// Brokers enforce bans. Older ones would store and ignore them.
    Bans,
    /// A will or a delayed message on a topic of a schema waits in the state for a broker's verdict.
    Verdicts,
    /// The leader answers each part of a broker's report of its clients. The two agree on it by the
    /// levels that they know.
    PacedReports,
    /// The state holds the wills of sessions that are in a broker's memory.
    KeptWills,
    /// A session's queue may be longer than the number of Packet Identifiers.
    LongQueues,
    /// Snapshots leave queued messages in segment files, and peers send each other those files.
    Segments,
    /// A message to very many sessions waits in the state, and is given to them in slices.
    Broadcasts,
    /// Very many sessions lose their broker or end in slices, and so does a very long queue.
    Sweeps,
    /// A broker answers each part of a peer's filters, and is told when it has all. The two agree on it
    /// by the levels that they know.
    PacedFilters,
    /// A role may have rules about replay.
    ReplayRights,
    /// The state holds streams, with the positions of their readers.
    Streams,
    /// The state remembers the keys of messages that came by HTTP.
    IdempotencyKeys,
    /// The searches for room in a group or a long queue, and for a user's delayed messages, are
    /// bounded. Changes of the policy share a sweep.
    BoundedSearches,
    /// A stored user name may carry the ACL of its login. Older brokers would ignore it.
    LoginAcls,
}

impl Feature {
    /// The level that it came with.
    #[must_use]
    pub const fn level(self) -> u16 {
        match self {
            Self::StreamedSnapshots | Self::PublishAnywhere | Self::CurrentRetainedOnly => 2,
            Self::Claims | Self::BridgeStateWills | Self::DatedCertificates => 3,
            Self::OwnedRecords | Self::OutsideIdentities => 4,
            Self::Feeds => 5,
            Self::Bans | Self::SingleRemovals | Self::RetainedAuthors | Self::Verdicts => 6,
            Self::PacedReports
            | Self::KeptWills
            | Self::LongQueues
            | Self::Segments
            | Self::Broadcasts
            | Self::Sweeps
            | Self::PacedFilters => 7,
            Self::ReplayRights | Self::Streams | Self::IdempotencyKeys | Self::BoundedSearches => 8,
            Self::LoginAcls => 9,
        }
    }

    /// Whether a cluster of this level has it.
    #[must_use]
    pub const fn is_in(self, level: u16) -> bool {
        level >= self.level()
    }
}
