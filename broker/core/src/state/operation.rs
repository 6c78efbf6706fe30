//! The operations that Raft log entries apply to the replicated state. Pure data.

use serde::{Deserialize, Serialize};

use super::message_format::{MessageForm, WillForm};
#[cfg(doc)]
use crate::cluster_state::Feature;
use crate::feed::Stamp;
use crate::session::SubscriptionState;
use crate::state::feeds::FeedOperation;
use crate::types::{Claim, Millis, NodeId, PacketId, QoS, SubscriptionId};

/// A session's attachment to one connection. After a takeover, proposals with the old attachment
/// have no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRef<'a> {
    /// The session's client ID.
    pub client_id: &'a str,
    /// The ID from [`super::OperationOutcome::Attached`].
    pub attachment: u64,
}

/// The durable session that publishes a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublisherForm<'a> {
    /// The session.
    #[serde(borrow)]
    pub session: SessionRef<'a>,
    /// For QoS 2: the Packet Identifier, which detects duplicates until PUBREL.
    pub packet_id: Option<PacketId>,
}

/// How to select a durable group member. Connected members are preferred to offline ones. If a
/// member cannot accept the message, the next is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// Round-robin, in client ID order.
    Next,
    /// By its position in that order, modulo the number of members: a hash, or a random number.
    At(u32),
    /// The previous recipient, while it stays connected.
    Sticky,
    /// The next member connected to this node, if any.
    Near(NodeId),
    /// The offline member at this position, if there is one.
    Offline(u32),
}

/// A target shared subscription group. One member receives the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupForm<'a> {
    /// Its whole Topic Filter, `$share/` and the share name included.
    pub key: &'a str,
    /// The selection strategy.
    pub pick: Pick,
    /// Whether it has connected non-durable members, which are preferred to offline durable ones.
    pub has_live: bool,
}

/// The proposer's limits on `$delayed` messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayLimits {
    /// Maximum number of messages.
    pub messages_max: u64,
    /// Bytes of topics, properties and payloads.
    pub bytes_max: u64,
}

/// A message to store until it is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayForm<'a> {
    /// The durable session that publishes it; `None` for others.
    #[serde(borrow)]
    pub publisher: Option<PublisherForm<'a>>,
    /// The publisher's client ID. Its ACLs are checked when the message is due.
    pub client_id: &'a str,
    /// The user of that client.
    pub username: Option<&'a str>,
    /// Seconds from now.
    pub seconds: u32,
    /// The storage limits.
    pub limits: DelayLimits,
    /// The message, under its real topic.
    pub message: MessageForm<'a>,
}

/// The session parameters of a connecting client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AttachForm<'a> {
    /// The client ID.
    pub client_id: &'a str,
    /// The client's user. Another user's session is never resumed.
    pub username: Option<&'a str>,
    /// The worker that has the connection.
    pub worker: u8,
    /// Clean Start.
    pub clean_start: bool,
    /// Session Expiry Interval granted, in seconds.
    pub expiry_seconds: u32,
    /// The will of this connection.
    #[serde(borrow)]
    pub will: Option<WillForm<'a>>,
    /// Subscriptions to add, unless the session already has the filter.
    pub subscriptions: Vec<SubscriptionState>,
}

/// A change to the replicated state. Persisted: never change a variant, and only append new ones.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Operation<'a> {
    /// Resumes or creates a session, and attaches it to a connection. Only in stored logs; see
    /// `AttachClaimed`.
    Attach(#[serde(borrow)] AttachForm<'a>),
    /// Detaches a session from its closed connection.
    Detach {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The last message that was sent to the client.
        sent_to: u64,
        /// Whether to drop the will, after a normal DISCONNECT or a disconnect by an administrator.
        is_will_dropped: bool,
        /// A Session Expiry Interval that came with DISCONNECT.
        expiry_seconds: Option<u32>,
    },
    /// Discards a session, whichever connection has claimed it.
    Discard {
        /// The session's client ID.
        client_id: &'a str,
    },
    /// Adds or replaces subscriptions.
    Subscribe {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The subscriptions.
        subscriptions: Vec<SubscriptionState>,
    },
    /// Removes subscriptions.
    Unsubscribe {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// Whole Topic Filters.
        filters: Vec<&'a str>,
    },
    /// Enqueues a QoS 1 or 2 message for all matching durable sessions.
    Publish {
        /// The durable session that publishes it; `None` for others.
        #[serde(borrow)]
        publisher: Option<PublisherForm<'a>>,
        /// Shards with matching sessions, as bits.
        shards: u16,
        /// Groups that receive it round-robin. Written by older versions; see `PublishShared`.
        groups: Vec<&'a str>,
        /// Whether it sets or clears the topic's retained message.
        is_retained: bool,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Completes messages after PUBACK, PUBCOMP or a PUBREC error, or if they are undeliverable.
    Acknowledge {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The messages' sequence numbers.
        seqs: Vec<u64>,
    },
    /// Records the client's PUBREC for outbound QoS 2 messages.
    Receive {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The messages' sequence numbers.
        seqs: Vec<u64>,
    },
    /// Records the client's PUBREL for inbound QoS 2 messages.
    Release {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The messages' Packet Identifiers.
        packet_ids: Vec<PacketId>,
    },
    /// Enqueues a retained message for one session's new subscription.
    Deliver {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// QoS of the delivery.
        qos: QoS,
        /// RETAIN of the delivery.
        retain: bool,
        /// Identifier of the Subscription.
        subscription_id: Option<SubscriptionId>,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Publishes due wills and delayed messages, expires sessions, and continues batched work.
    Expire {
        /// Maximum sessions to process.
        sessions_max: u32,
    },
    /// Detaches all connections of a terminated broker process.
    NodeGone {
        /// The node.
        node: NodeId,
        /// Its process start time.
        start: u64,
    },
    /// As `Publish`, also for one member of each of these groups.
    PublishShared {
        /// The durable session that publishes it; `None` for others.
        #[serde(borrow)]
        publisher: Option<PublisherForm<'a>>,
        /// Shards with matching sessions, as bits.
        shards: u16,
        /// The groups.
        groups: Vec<GroupForm<'a>>,
        /// Whether it sets or clears the topic's retained message.
        is_retained: bool,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Like `Detach`, for a member of shared subscription groups.
    DetachMember {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The last message that was sent to the client.
        sent_to: u64,
        /// As for `Detach`.
        is_will_dropped: bool,
        /// As for `Detach`.
        expiry_seconds: Option<u32>,
        /// Its groups with connected non-durable members.
        live: Vec<&'a str>,
    },
    /// Like `Unsubscribe`, but reassigns unsent shared subscription messages to other members.
    Leave {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// Whole Topic Filters.
        filters: Vec<&'a str>,
        /// The last message that was sent to the client; none is sent before the outcome is known.
        sent_to: u64,
        /// The groups with connected non-durable members.
        live: Vec<&'a str>,
    },
    /// Stores a QoS 1 or 2 message for later publication.
    Delay(#[serde(borrow)] DelayForm<'a>),
    /// Like `PublishShared`, from a broker whose view of sessions may be stale. Delivers to every
    /// matching session and every group not in `served`.
    PublishAnywhere {
        /// The durable session that publishes it; `None` for others.
        #[serde(borrow)]
        publisher: Option<PublisherForm<'a>>,
        /// Groups already served by a non-durable member.
        served: Vec<&'a str>,
        /// Groups to serve with a durable member, each with its selection strategy.
        groups: Vec<GroupForm<'a>>,
        /// Whether it sets or clears the topic's retained message.
        is_retained: bool,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Like `Attach`, but ignored if the session has a newer claim.
    AttachClaimed {
        /// The claim.
        claim: Claim,
        /// The session parameters.
        #[serde(borrow)]
        attach: AttachForm<'a>,
    },
    /// Like `Discard`, but ignored if the session has a newer claim.
    DiscardClaimed {
        /// The claim.
        claim: Claim,
        /// The session's client ID.
        client_id: &'a str,
    },
    /// Erases a user's sessions and delayed messages, without publishing wills. Since feature
    /// level 4. The outcome is `Stale` while a bulk cleanup is in progress: propose it again.
    Forget {
        /// The username as sent by clients.
        username: &'a str,
        /// Delayed messages that match these Topic Filters are also erased.
        topics: Vec<&'a str>,
    },
    /// Removes queued messages, whether or not the client is connected. Since feature level 4.
    Withdraw {
        /// The session, with its latest attachment.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// The numbers of the messages.
        seqs: Vec<u64>,
    },
    /// A feed operation.
    Feed(#[serde(borrow)] FeedOperation<'a>),
    /// As `PublishShared` or `PublishAnywhere`, and for the matching feeds.
    PublishStamped(#[serde(borrow)] StampedForm<'a>),
    /// Deletes an offline client's subscription. The outcome is `Stale` if it does not exist.
    DeleteSubscription {
        /// The session's client ID.
        client_id: &'a str,
        /// The whole Topic Filter.
        filter: &'a str,
    },
    /// Deletes a delayed message. The outcome is `Stale` if it does not exist.
    DeleteDelayed {
        /// When it is due.
        due_at: Millis,
        /// Its number.
        number: u64,
    },
    /// Applies the validation result of a will or delayed message. The outcome is `Stale` if it is
    /// no longer pending.
    Validated {
        /// The number from [`super::Unvalidated`].
        number: u64,
        /// Whether to publish it unchanged.
        is_passed: bool,
        /// Messages to publish instead of it, or after it.
        #[serde(borrow)]
        others: Vec<MessageForm<'a>>,
    },
    /// An operation on the wills of in-memory sessions.
    Will(#[serde(borrow)] super::WillOperation<'a>),
    /// Publishes to all subscribers unless the key is known.
    PublishKeyed(#[serde(borrow)] super::KeyedForm<'a>),
    /// A stream operation.
    Stream(#[serde(borrow)] crate::state::streams::StreamOperation<'a>),
    /// An operation on stream readers or consumer groups.
    Reading(#[serde(borrow)] super::ConsumerOperation<'a>),
    /// An operation on orphans.
    Orphan(#[serde(borrow)] super::OrphanOperation<'a>),
    /// Removes an offline session's expired messages.
    DropExpired {
        /// The session's client ID.
        client_id: &'a str,
    },
    /// Moves a group's messages from one member to others.
    Reassign(#[serde(borrow)] super::ReassignForm<'a>),
    /// Like `PublishStamped`, but feeds get the message only if it can be retained. For publishers
    /// that learn of a rejection.
    PublishIfRetained(#[serde(borrow)] StampedForm<'a>),
    /// Like `PublishShared`, for a message that is already acknowledged. It is never refused, and
    /// may exceed a session's limits.
    PublishAccepted {
        /// Shards with matching sessions, as bits.
        shards: u16,
        /// The groups.
        #[serde(borrow)]
        groups: Vec<GroupForm<'a>>,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Carries a rate limit over to the client's next connection.
    QuotaDebt {
        /// The client ID.
        client_id: &'a str,
        /// When the limit has refilled.
        until: Millis,
    },
    /// Publishes an engine's will or delayed message once it is validated.
    PublishDue {
        /// The publisher's client ID.
        client_id: &'a str,
        /// The user of that client.
        username: Option<&'a str>,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Moves messages that count as sent, but were not, to the end of their queue.
    Requeue {
        /// The session.
        #[serde(borrow)]
        session: SessionRef<'a>,
        /// Their sequence numbers.
        seqs: Vec<u64>,
    },
    /// An operation on the device registry.
    Devices(super::DeviceOperation),
}

/// A QoS 1 or 2 message that is committed atomically to sessions and feeds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StampedForm<'a> {
    /// The durable session that publishes it; `None` for others.
    #[serde(borrow)]
    pub publisher: Option<PublisherForm<'a>>,
    /// Shards with matching sessions, as bits.
    pub shards: u16,
    /// One member of each gets the message.
    pub groups: Vec<GroupForm<'a>>,
    /// If given, every other matching group gets the message too, except these.
    pub served: Option<Vec<&'a str>>,
    /// Whether it sets or clears the topic's retained message.
    pub is_retained: bool,
    /// Origin metadata.
    pub stamp: Stamp,
    /// The message.
    pub message: MessageForm<'a>,
}

impl Operation<'_> {
    /// Appends the encoded operation. Returns false on failure, which never occurs in practice.
    #[must_use]
    pub fn encode(&self, out: &mut Vec<u8>) -> bool {
        postcard::to_extend(self, out).is_ok()
    }
}
