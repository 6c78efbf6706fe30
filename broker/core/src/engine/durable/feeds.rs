//! Proposes messages for integration queues (feeds). Streams count as feeds here.

use std::borrow::Cow;
use std::sync::Arc;

use super::outcomes::ProposalResult;
use super::{CommitLevel, Completion, DurablePart};
use crate::cluster_state::Feature;
use crate::codec::packet::Publish;
use crate::connection::PauseReason;
use crate::engine::publish::expiry;
use crate::engine::split_borrows::Proposals;
use crate::engine::{DropReason, Engine};
use crate::feed::{EVENTS_PREFIX, Stamp};
use crate::router::{Message, Route};
use crate::session::SessionSlot;
use crate::state::feeds::FeedOperation;
use crate::state::{MessageForm, Operation, ReplicatedState};
use crate::types::{ConnectionId, Millis};

/// Maximum uncommitted bytes of fire-and-forget messages. Above it, clients that cause events are
/// paused, so that they cannot fill the shared proposal queue.
const OFFERED_BYTES_MAX: usize = 2 << 20;

/// The accounting overhead per fire-and-forget message.
const OFFER_BYTES: usize = 256;

/// An engine's feed state. It allocates nothing until a feed exists.
#[derive(Debug, Default)]
pub(super) struct FeedProposals {
    offered_bytes: usize,
    /// Connections paused until the Raft log catches up, without duplicates.
    slowed: Vec<ConnectionId>,
}

impl Engine {
    /// Serves the feeds of `store`, while the clients' sessions stay in memory.
    /// [`Self::with_durable_sessions`] serves both.
    #[must_use]
    pub fn with_feeds_only(self, store: Arc<ReplicatedState>) -> Self {
        let mut engine = self.with_durable_sessions(store);
        if let Some(durable) = engine.durable.get_mut() {
            durable.keeps_sessions = false;
        }
        engine
    }

    /// Handles the outcome of a fire-and-forget proposal.
    pub(super) fn offered(&mut self, now: Millis, bytes: usize, verdict: ProposalResult) {
        if super::retry::is_lost(verdict) {
            self.counters.dropped.count(DropReason::QueueFull);
        }
        let Some(durable) = self.durable.get_mut() else { return };
        durable.feeding.offered_bytes -= bytes;
        if durable.feeding.offered_bytes <= OFFERED_BYTES_MAX / 2 {
            for id in std::mem::take(&mut durable.feeding.slowed) {
                self.resume(now, id, PauseReason::EventBacklog);
            }
        }
    }
}

impl DurablePart {
    /// A version that changes whenever feed filters change; 0 without feeds.
    #[inline]
    pub(in crate::engine) fn feeds_version(&self) -> u64 {
        self.proposer().map_or(0, |durable| durable.store.feeds().version())
    }

    #[inline]
    pub(in crate::engine) fn has_feeds(&self) -> bool {
        self.feeds_version() != 0
    }

    /// This cluster's ID for bridge loop detection, while feeds exist.
    pub(in crate::engine) fn site(&self) -> Option<u64> {
        let site = self.proposer().filter(|_| self.has_feeds())?.store.feeds().site();
        (site != 0).then_some(site)
    }

    /// Whether a feed matches the topic, including event topics.
    pub(in crate::engine) fn feeds_want(&self, topic: &str) -> bool {
        self.proposer().is_some_and(|durable| durable.store.feeds().want(topic))
    }

    /// Whether a feed accepts client messages on the topic.
    pub(in crate::engine) fn feeds_take(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX) && self.feeds_want(topic)
    }

    /// Whether a stream, or a feed that refuses messages when full, matches the topic.
    #[inline(never)]
    pub(in crate::engine) fn needs_commit(&self, topic: &str) -> bool {
        let store = self.proposer().map(|durable| &durable.store);
        store.is_some_and(|store| {
            !store.streams().is_empty() && store.feeds().is_streamed(topic)
                || !store.feeds().refusing(topic).is_empty()
        })
    }

    /// Whether a feed not yet replicated to this node could accept client messages on the topic.
    #[cold]
    pub(in crate::engine) fn may_be_fed(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX)
            && self.proposer().is_some_and(|durable| durable.store.has_feature(Feature::Feeds))
    }

    /// Like [`Self::feeds_take`], with the result cached in the route.
    #[inline]
    pub(in crate::engine) fn is_fed(&self, route: &mut Route) -> bool {
        let version = self.feeds_version();
        if version == 0 {
            return false;
        }
        if route.feeds_version != version {
            (route.is_fed, route.feeds_version) = (self.feeds_take(&route.topic), version);
        }
        route.is_fed
    }

    /// The size of the uncommitted fire-and-forget messages.
    pub(in crate::engine) fn offered_bytes(&self) -> usize {
        self.proposer().map_or(0, |durable| durable.feeding.offered_bytes)
    }

    /// Accounts for a fire-and-forget message until [`Engine::offered`].
    pub(super) fn begin_offer(&mut self, message: &Message) -> Completion {
        let Some(durable) = self.get_mut() else { return Completion::Nothing };
        let bytes = message.bytes() + OFFER_BYTES;
        durable.feeding.offered_bytes += bytes;
        Completion::Offer(bytes)
    }
}

impl Proposals<'_> {
    /// The origin metadata for a message that this session publishes now.
    #[inline(never)]
    pub(in crate::engine) fn stamp_of(&self, now: Millis, slot: SessionSlot) -> Stamp {
        let Some(session) = self.sessions.get(slot) else { return Stamp::of(now, "", None) };
        let connection = self.connections.of(session);
        Stamp {
            address: connection.and_then(|connection| self.connections.address(connection.id)),
            from_bridge: connection.is_some_and(|connection| connection.is_bridge),
            ..Stamp::of(now, session.client_id.as_str(), session.identity.username.as_deref())
        }
    }

    /// Proposes a message or event to the matching feeds only, without awaiting the commit.
    pub(in crate::engine) fn offer(&mut self, publish: &Publish<'_>, stamp: Stamp) {
        self.offer_to(None, publish, stamp);
    }

    /// Proposes a message to the given `feed` only, ignoring its filters.
    pub(in crate::engine) fn offer_to(
        &mut self,
        feed: Option<&str>,
        publish: &Publish<'_>,
        stamp: Stamp,
    ) {
        if self.durable.proposer().is_some_and(super::Durable::rejects_offer) {
            return self.counters.dropped.count(DropReason::DiskFull);
        }
        let Ok(message) = Message::new(publish, expiry(stamp.received_at, publish)) else {
            return self.counters.dropped.count(DropReason::TooLarge);
        };
        let wait = self.durable.begin_offer(&message);
        let message = MessageForm::of(&message);
        let offer = match feed {
            None => FeedOperation::Offer { stamp, message },
            Some(_) => FeedOperation::Publish { feed, stamp: Cow::Owned(stamp), message },
        };
        self.durable.push_operation(&Operation::Feed(offer), wait, CommitLevel::Committed);
    }

    /// Proposes a will, delayed message or `$SYS` value if a feed matches it.
    pub(in crate::engine) fn offer_due(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        client_id: &str,
        username: Option<&str>,
    ) {
        if self.durable.feeds_take(publish.topic) {
            self.offer(publish, Stamp::of(now, client_id, username));
        }
    }

    /// Proposes a session's QoS 0 message to the feeds.
    #[inline(never)]
    pub(super) fn offer_from(&mut self, now: Millis, publish: &Publish<'_>, slot: SessionSlot) {
        self.offer(publish, self.stamp_of(now, slot));
    }

    /// Pauses a client while the Raft log is too far behind.
    pub(in crate::engine) fn slow_if_ahead(&mut self, slot: SessionSlot) {
        if let Some(durable) = self.durable.get_mut()
            && durable.feeding.offered_bytes > OFFERED_BYTES_MAX
            && let Some(slot) = self.sessions.get(slot).and_then(|session| session.connection)
            && let Some(connection) = self.connections.at_mut(slot)
            && !connection.pauses.contains(PauseReason::EventBacklog)
        {
            connection.pauses.insert(PauseReason::EventBacklog);
            durable.feeding.slowed.push(connection.id);
        }
    }
}
