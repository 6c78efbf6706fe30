//! The consumer API of feeds, the durable queues of rules and bridges. Pure data.
//!
//! The queues are in the replicated state (`feeds`). See ADR 14.

use std::net::SocketAddr;
use std::pin::Pin;

pub use broker_config::WhenFull;
use broker_redact::Sensitive;
use serde::{Deserialize, Serialize};

use crate::router::Message;
use crate::types::{Millis, NodeId};

/// The prefix of event topics. Feeds accept only broker-generated messages under it.
pub const EVENTS_PREFIX: &str = "$events/";

/// The name prefix of the feed for an extension's dead letters.
pub const EXTENSION_DEAD_PREFIX: &str = "dead/extension/";
/// The feed that keeps recent Sparkplug births for rules.
pub const BIRTHS_FEED: &str = "schema/$sparkplug";

/// A feed's filters and limits. Persisted in the Raft log and snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedSpec {
    /// Unique in the cluster, such as `rule/hot`.
    pub name: String,
    /// Valid Topic Filters, none of them shared. A message that matches several is queued once.
    pub filters: Vec<String>,
    /// Maximum queued messages.
    pub messages_max: u64,
    /// Maximum queued bytes, including stamps. An empty queue accepts a message of any size.
    pub bytes_max: u64,
    /// The overflow policy for both limits.
    pub when_full: WhenFull,
    /// Whether the first member gets all messages. Otherwise each gets those of its own broker.
    pub is_ordered: bool,
    /// Whether the filters leave out messages whose [`Stamp::feed`] is this feed.
    pub skips_own: bool,
    /// Whether a new filter also collects the retained messages, at [`FeedMember::turn`].
    pub wants_retained: bool,
}

/// A feed's read position in a stream. Persisted in the Raft log and snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPosition {
    /// The stream's name.
    pub stream: String,
    /// The start position as specified in the rule.
    pub start: String,
    /// The records' serial for that start. A broker with older records must not restart the feed.
    pub serial: u64,
    /// The resolved start position: messages with a lower ID are skipped.
    pub least_id: u64,
    /// The stream's incarnation and the next offset; `None` before the first read.
    pub next: Option<(u64, u64)>,
}

/// A message's origin metadata, hidden from clients. Persisted in the Raft log and snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Unique in the cluster, below 2^53, and the same in every feed and at every delivery.
    /// A publisher passes 0 to get a new one.
    pub id: u64,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's username, without realm or provider.
    pub username: Option<String>,
    /// The publisher's address. Wills, delayed messages and Unix sockets have none.
    pub address: Option<SocketAddr>,
    /// Whether the publisher connected as another broker's bridge.
    pub from_bridge: bool,
    /// When the broker received the message.
    pub received_at: Millis,
    /// The broker that received it. It is set together with a new `id`.
    pub node: NodeId,
    /// How many rules and bridges of this cluster the message has passed.
    pub hops: u8,
    /// The feed whose member published it.
    pub feed: Option<String>,
    /// Text from one member to another, such as the action that a replay is for.
    pub note: Option<String>,
}

impl Stamp {
    /// The stamp of a client's message. `username` is in the session's stored form.
    #[must_use]
    pub fn of(received_at: Millis, client_id: &str, username: Option<&str>) -> Self {
        let username = broker_policy::realm::split(username).name.map(str::to_owned);
        Self { client_id: client_id.to_owned(), username, received_at, ..Self::default() }
    }

    /// Whether the message is the replay of an extension's dead letter.
    #[must_use]
    pub fn is_replay(&self) -> bool {
        self.feed.as_ref().is_some_and(|feed| feed.starts_with(EXTENSION_DEAD_PREFIX))
    }
}

/// A message in a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queued {
    /// Its sequence number in the queue: increasing, with gaps.
    pub number: u64,
    /// Origin metadata.
    pub stamp: Stamp,
    /// The message, with QoS and RETAIN as published. It may have expired.
    pub message: Message,
}

/// A message published by a rule or bridge. ACLs, quotas and rewrites do not apply. Schemas apply
/// unless it targets a specific feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    /// The only feed that gets it, whatever its filters. `None`: all matching subscribers and feeds.
    pub feed: Option<String>,
    /// Origin metadata for feeds.
    pub stamp: Stamp,
    /// The message.
    pub message: Message,
}

/// The outcome of a [`Publication`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishOutcome {
    /// It is committed.
    Yes,
    /// It has failed a schema for this reason, and is committed as diverted or flagged.
    Marked(Sensitive),
    /// A schema or an extension rejected it for this reason. It is not delivered.
    Refused(Sensitive),
    /// A full stream rejected it. It is not delivered.
    StreamFull,
    /// The target feed is full and counted a drop. Alternatively, the retained store or all
    /// matching durable sessions are full; other subscribers still received it.
    Full,
    /// A full queue has refused it, and nothing has stored it. Try again later.
    QueueFull,
    /// A schema or an extension has no verdict for this reason. Try again later.
    Retry(Sensitive),
    /// The named feed does not exist.
    NoFeed,
    /// It can never be published: it is too large, or its topic is invalid or reserved.
    Invalid,
}

impl PublishOutcome {
    /// The reason to report for [`Self::StreamFull`].
    pub const STREAM_FULL: &str = "stream of its topic: it is full";

    /// Why nothing was published, if the publisher should try again.
    #[must_use]
    pub const fn temporary_error(&self) -> Option<FeedError> {
        match self {
            Self::QueueFull => Some(FeedError::QueueFull),
            Self::Retry(_) => Some(FeedError::NoVerdict),
            Self::NoFeed => Some(FeedError::Lost),
            Self::Yes
            | Self::Marked(_)
            | Self::Refused(_)
            | Self::StreamFull
            | Self::Full
            | Self::Invalid => None,
        }
    }
}

/// A feed's cluster-wide backlog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FeedLag {
    /// Messages that are not acknowledged.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// When the oldest of them was queued.
    pub oldest: Option<Millis>,
    /// Messages dropped at the limits since the feed was declared.
    pub dropped: u64,
}

/// Why a feed can't be used now. A later attempt may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    /// The change may or may not be committed.
    #[error("the cluster has no leader or is overloaded")]
    Unavailable,
    /// Nothing was proposed.
    #[error("the broker's disk is nearly full: free some space or enlarge the volume")]
    DiskFull,
    /// See [`PublishOutcome::QueueFull`].
    #[error("a queue with whenFull: Refuse is full")]
    QueueFull,
    /// See [`PublishOutcome::Retry`].
    #[error("a schema or an extension is failing: see its status")]
    NoVerdict,
    /// The feed was removed, or this member was evicted and must rejoin.
    #[error("the queue was removed, or has moved to another broker")]
    Lost,
    /// A file of this broker is damaged.
    #[error("cannot read a queued message from this broker's disk")]
    Unreadable,
    /// Nothing was proposed.
    #[error("this broker is still compiling schemas or extensions")]
    Compiling,
    /// The declaration does not fit into an entry of the log.
    #[error("the combined topic filters of all rules and bridges are too long: remove some")]
    TooLarge,
}

/// One outcome per [`Publication`], in order. After an error, any of them may be committed.
pub type Publishing = Pin<Box<dyn Future<Output = Result<Vec<PublishOutcome>, FeedError>> + Send>>;

/// One broker's membership of a feed. All futures are cancel-safe.
pub trait FeedMember {
    /// Waits until this is the feed's first member. It stays the first until it is lost or leaves.
    fn turn(&self) -> impl Future<Output = Result<(), FeedError>>;

    /// Queues the retained messages of all the feed's filters. Their stamps name no client.
    fn queue_retained(&self) -> impl Future<Output = Result<(), FeedError>>;

    /// Waits until the membership has ended, or this broker is cut off from its cluster.
    fn lost(&self) -> impl Future<Output = ()>;

    /// When the oldest message arrived that [`Self::read`] holds back for a hook.
    fn held_since(&self) -> Option<Millis> {
        None
    }

    /// Waits for unread messages and returns at least one, oldest first. Stops at `count_max`
    /// messages, or at the message that reaches `bytes_max`.
    fn read(
        &self,
        count_max: usize,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<Queued>, FeedError>>;

    /// Removes messages by [`Queued::number`], in any order. The commit follows in the background.
    fn acknowledge(&self, numbers: &[u64]);

    /// Proposes messages immediately, in call order. Several calls may be in flight.
    fn publish(&self, publications: &[Publication]) -> Publishing;
}

#[test]
fn when_full_keeps_its_stored_encoding() {
    assert_eq!(postcard::from_bytes(&[0, 1]), Ok([WhenFull::DropOldest, WhenFull::DropNewest]));
}
