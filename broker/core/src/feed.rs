//! Feeds: the durable queues of rules and bridges, as their members see them. Pure data.
//!
//! The replicated state keeps the queues (`feeds`). See ADR 14.

use std::net::SocketAddr;
use std::pin::Pin;

pub use broker_config::WhenFull;
use broker_redact::Sensitive;
use serde::{Deserialize, Serialize};

use crate::router::Message;
use crate::types::{Millis, NodeId};

/// Topics of events. Only the broker's own messages reach a feed from there.
pub const EVENTS_PREFIX: &str = "$events/";

/// What a feed collects, and how much of it. The log and snapshots hold this form.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedSpec {
    /// Unique in the cluster, such as `rule/hot`.
    pub name: String,
    /// Valid Topic Filters, none of them shared. A message that matches several is queued once.
    pub filters: Vec<String>,
    /// Most messages in the queue.
    pub messages_max: u64,
    /// Most bytes in the queue, stamps included. An empty queue takes a message of any size.
    pub bytes_max: u64,
    /// What happens at either limit.
    pub when_full: WhenFull,
    /// Whether the first member gets all messages. Otherwise each gets those of its own broker.
    pub is_ordered: bool,
    /// Whether the filters leave out messages whose [`Stamp::feed`] is this feed.
    pub skips_own: bool,
    /// Whether a new filter also collects the retained messages, at [`FeedMember::turn`].
    pub wants_retained: bool,
}

/// How far a feed has been filled from a stream. The log and snapshots hold this form.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPlace {
    /// The stream's name.
    pub stream: String,
    /// The start, as the rule gives it.
    pub start: String,
    /// The serial of records with that start. A broker with older ones must not start anew.
    pub serial: u64,
    /// What the start meant when the feed began: messages with a lower identifier are left out.
    pub least_id: u64,
    /// The stream's incarnation and the next offset; `None` before the first read.
    pub next: Option<(u64, u64)>,
}

/// Where a message comes from. Clients never see it. The log and snapshots hold this form.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Unique in the cluster, below 2^53, and the same in every feed and at every delivery.
    /// A publisher passes 0 to get a new one.
    pub id: u64,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's user name, without realm or source.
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
    /// The stamp of a client's message. `username` is the name as a session holds it.
    #[must_use]
    pub fn of(received_at: Millis, client_id: &str, username: Option<&str>) -> Self {
        let username = broker_policy::realm::split(username).name.map(str::to_owned);
        Self { client_id: client_id.to_owned(), username, received_at, ..Self::default() }
    }
}

/// A message in a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queued {
    /// Its place in the queue. Numbers rise, with gaps.
    pub number: u64,
    /// Where it comes from.
    pub stamp: Stamp,
    /// The message, with QoS and RETAIN as published. It may have expired.
    pub message: Message,
}

/// A message from a member. No rights, quotas or rewrites apply to it. Schemas do, unless it names a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    /// The only feed that gets it, whatever its filters. `None`: all matching subscribers and feeds.
    pub feed: Option<String>,
    /// The stamp that feeds get.
    pub stamp: Stamp,
    /// The message.
    pub message: Message,
}

/// What became of a [`Publication`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Accepted {
    /// It is committed.
    Yes,
    /// It has failed a schema for this reason, and is committed as diverted or flagged.
    Marked(Sensitive),
    /// A schema, an extension or a full stream has refused it for this reason, and nobody gets it.
    Refused(Sensitive),
    /// The named feed is full and has counted it as dropped. Or it found no room among the retained
    /// messages, or in any of the durable sessions that want it; other receivers have it.
    Full,
    /// The named feed does not exist.
    NoFeed,
    /// It can never be published: it is too large, or its topic is invalid or reserved.
    Invalid,
}

/// How far a feed is behind, in the whole cluster.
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
    /// The cluster's feature level is too low.
    #[error("rules and bridges need feature level 5: upgrade all brokers")]
    TooOld,
    /// The change may or may not be committed.
    #[error("the cluster has no leader or is overloaded")]
    Unavailable,
    /// Nothing was proposed.
    #[error("the broker's disk is nearly full: free some space or enlarge the volume")]
    DiskFull,
    /// The feed is removed, or the cluster has given up on this member. It has to join again.
    #[error("the queue was removed, or has moved to another broker")]
    Lost,
    /// A file of this broker is damaged.
    #[error("a queued message can't be read from this broker's disk")]
    Unreadable,
    /// Nothing was proposed.
    #[error("this broker is still compiling schemas or extensions")]
    Compiling,
    /// The declaration does not fit into an entry of the log.
    #[error("the topic filters of all rules and bridges are too long together: remove some")]
    TooLarge,
}

/// One answer for each [`Publication`], in order. After an error any of them may be committed.
pub type Publishing = Pin<Box<dyn Future<Output = Result<Vec<Accepted>, FeedError>> + Send>>;

/// One broker's share in a feed. All futures are cancel-safe.
pub trait FeedMember {
    /// Waits until this is the feed's first member. It stays the first until it is lost or leaves.
    fn turn(&self) -> impl Future<Output = Result<(), FeedError>>;

    /// Queues the retained messages of all the feed's filters. Their stamps name no client.
    fn queue_retained(&self) -> impl Future<Output = Result<(), FeedError>>;

    /// Waits until the membership has ended, or this broker is cut off from its cluster.
    fn lost(&self) -> impl Future<Output = ()>;

    /// Waits for messages that this member has not read yet, and gives at least one, oldest first.
    /// It stops at `count_max` messages, or at the message that reaches `bytes_max`.
    fn read(
        &self,
        count_max: usize,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<Queued>, FeedError>>;

    /// Removes messages by [`Queued::number`], in any order. The commit follows in the background.
    fn acknowledge(&self, numbers: &[u64]);

    /// Proposes messages at once, in the order of the calls. Several calls may be under way.
    fn publish(&self, publications: &[Publication]) -> Publishing;
}

#[test]
fn when_full_keeps_its_stored_encoding() {
    assert_eq!(postcard::from_bytes(&[0, 1]), Ok([WhenFull::DropOldest, WhenFull::DropNewest]));
}
