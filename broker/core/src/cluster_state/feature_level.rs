//! Feature levels, which keep mixed-version clusters compatible. Pure.
//!
//! A level defines the allowed content of log entries and snapshots, and how entries are applied.
//! The cluster's level is part of the replicated state. It only increases, and only when every
//! member supports the new level. Until then, newer brokers write the older formats and apply
//! entries as older brokers do.
//!
//! [`Feature`] lists every level-dependent behaviour. Check it before writing or applying one.

/// The initial level: the formats from before feature levels existed.
pub const FEATURE_LEVEL_FIRST: u16 = 1;

/// The highest level that this broker supports.
pub const FEATURE_LEVEL_MAX: u16 = 10;

/// A behaviour that is enabled only once all cluster members support it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Snapshots are streamed and record the level. Queued messages are read from them.
    StreamedSnapshots,
    /// Messages from brokers with a possibly stale view of sessions are matched at apply time.
    PublishAnywhere,
    /// A retained message for a new subscription is skipped if it has since been replaced.
    CurrentRetainedOnly,
    /// Sessions and their operations carry a claim, so an older connection cannot take over or
    /// discard a newer connection's session.
    Claims,
    /// A durable session's will may use any topic that its user may publish to, including bridge
    /// state topics under `$SYS`.
    BridgeStateWills,
    /// The policy may set an earliest date for a client's certificates. The operator checks this
    /// level itself.
    DatedCertificates,
    /// Records have owners and may be of any kind. The state holds the audit trail, and a user's data
    /// can be erased from it.
    OwnedRecords,
    /// A session may belong to a user from an external identity provider.
    OutsideIdentities,
    /// The state holds the queues of rules and bridges.
    Feeds,
    /// A retained message may record its publisher after the packet.
    RetainedAuthors,
    /// An administrator can delete a single delayed message, an offline client's subscription, or
    /// (silently) a retained message.
    SingleRemovals,
    /// Brokers enforce bans. Older ones would store and ignore them.
    Bans,
    /// A will or delayed message on a schema's topic is held until a broker validates it.
    Verdicts,
    /// The leader acknowledges each part of a claim report. Negotiated per link, from the levels
    /// that both brokers support.
    PacedReports,
    /// The wills of in-memory sessions are replicated.
    KeptWills,
    /// A session's queue may be longer than the number of Packet Identifiers.
    LongQueues,
    /// Snapshots leave queued messages in segment files, and peers send each other those files.
    Segments,
    /// A message with a very large fan-out is stored once and enqueued in batches.
    Broadcasts,
    /// Large sets of sessions are detached or removed in batches, as are very long queues.
    Sweeps,
    /// A broker acknowledges each part of a peer's filter snapshot, and is notified of its end.
    /// Negotiated per link, from the levels that both brokers support.
    PacedFilters,
    /// A role may have replay ACL rules.
    ReplayRights,
    /// The state holds streams, with the positions of their readers.
    Streams,
    /// The state stores the idempotency keys of messages published over HTTP.
    IdempotencyKeys,
    /// Searches for capacity in a group or long queue, and for a user's delayed messages, are
    /// bounded. Policy changes share one session scan.
    BoundedSearches,
    /// A stored user name may carry the ACL of its login. Older brokers would ignore it.
    LoginAcls,
    /// The state records cluster time and its offset from the date.
    ClusterTime,
    /// Expired messages are removed from offline sessions' queues.
    QueueExpiry,
    /// A stream, consumer group or feed outlives its definition for a limited time.
    Orphans,
    /// Brokers compare checksums of their state at a log entry.
    StateChecksums,
    /// The only voter replaces lost log entries with markers.
    LogGaps,
    /// A message's checksum in a segment also covers its location.
    SaltedSegments,
    /// Each broker delivers a will to its own subscribers when it applies the entry.
    LocalWills,
    /// Unsent and declined messages move between the members of a shared subscription.
    WorkQueues,
    /// Consumer groups back off, accept late acknowledgements, can keep each topic's order, and keep
    /// their position when a filter changes.
    GroupBackoff,
    /// A full queue of a session, rule or bridge can refuse a message.
    RefusingQueues,
    /// A client that disconnects far over its rate limit stays limited on every broker.
    QuotaDebts,
    /// Extensions have dead letters, and engines can store a will until it has a verdict.
    HookRetries,
    /// Rules read the Sparkplug birth that was current when a message arrived.
    BirthHistory,
    /// An HTTP response can wait for the commit of a QoS 0 message.
    ConfirmedPublishes,
    /// A durable reader queues stream messages by reference.
    StreamReferences,
    /// Brokers exchange the round-robin turns of shared subscriptions. Negotiated per link.
    TurnExchange,
    /// The state holds the device registry, and publishes presence.
    DeviceRegistry,
    /// The state publishes an event when a durable session ends.
    SessionEvents,
    /// A client record may have an `$emqx$` password hash.
    EmqxHashes,
    /// A stored user name may defer authorisation to an HTTP service. Older brokers would ignore it.
    HttpAuthorizers,
    /// Forwarded and queued messages can name their publisher, for delivery events.
    MessageAuthors,
    /// A limit that clients share has a reserve for those that use little of it.
    Reserves,
    /// A denied subscription queues nothing, a deleted user's sessions are orphaned, and downtime does
    /// not count towards the broker's cap on session expiry.
    Dormancy,
    /// A member that has left its group hands on its unacknowledged messages when it disconnects.
    FormerMembers,
    /// Brokers exchange heartbeats, and number, acknowledge and resend forwarded batches.
    ReliableLinks,
    /// A follower tells the leader whether its forwarded proposals can wait for a fleet's next round.
    FleetRounds,
    /// A subscription's retained message is queued although another connection has resumed the session.
    LateRetainedCopies,
    /// Broadcasts and bulk cleanups advance in batches of half the size, so publishers wait less.
    ShortBatches,
    /// The device registry records when devices last published, ends refusals, and raises alerts.
    DeviceActivity,

    /// Records may have ACL conditions, client selectors and previous passwords.
    ConditionalAccess,
}

impl Feature {
    /// The level that introduced the feature.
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
            Self::LoginAcls
            | Self::EmqxHashes
            | Self::HttpAuthorizers
            | Self::MessageAuthors
            | Self::Orphans
            | Self::StateChecksums
            | Self::LogGaps
            | Self::SaltedSegments
            | Self::ClusterTime
            | Self::QueueExpiry
            | Self::LocalWills
            | Self::WorkQueues
            | Self::GroupBackoff
            | Self::RefusingQueues
            | Self::QuotaDebts
            | Self::HookRetries
            | Self::BirthHistory
            | Self::ConfirmedPublishes
            | Self::StreamReferences
            | Self::TurnExchange
            | Self::DeviceRegistry
            | Self::SessionEvents => 9,
            Self::Reserves
            | Self::FormerMembers
            | Self::Dormancy
            | Self::ReliableLinks
            | Self::FleetRounds
            | Self::LateRetainedCopies
            | Self::ConditionalAccess
            | Self::DeviceActivity
            | Self::ShortBatches => 10,
        }
    }

    /// Whether the feature is enabled at `level`.
    #[must_use]
    pub const fn is_enabled_at(self, level: u16) -> bool {
        level >= self.level()
    }
}
