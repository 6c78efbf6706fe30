//! Proposes messages for integration queues (feeds). Streams count as feeds here.

use std::borrow::Cow;
use std::sync::Arc;

use super::outcomes::ProposalResult;
use super::{CommitLevel, Completion, DiskSpace, RaftAccess};
use crate::codec::packet::Publish;
use crate::connection::PauseReason;
use crate::engine::Engine;
use crate::engine::publish::expiry;
use crate::engine::split_borrows::Feeds;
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
    paused: Vec<ConnectionId>,
}

impl Engine {
    /// Serves the feeds of `store`, while the clients' sessions stay in memory.
    /// [`Self::with_durable_sessions`] serves both.
    #[must_use]
    pub fn with_feeds_only(self, store: Arc<ReplicatedState>) -> Self {
        let mut engine = self.with_durable_sessions(store);
        if let Some(durable) = engine.durable.get_mut() {
            durable.stores_sessions = false;
        }
        engine
    }

    /// Handles the outcome of a fire-and-forget proposal.
    pub(super) fn on_feed_result(&mut self, now: Millis, bytes: usize, result: ProposalResult) {
        if super::retry::needs_retry(result) {
            self.counters.dropped.queue_full += 1;
        }
        let Some(durable) = self.durable.get_mut() else { return };
        durable.feed_proposals.offered_bytes -= bytes;
        if durable.feed_proposals.offered_bytes <= OFFERED_BYTES_MAX / 2 {
            for id in std::mem::take(&mut durable.feed_proposals.paused) {
                self.resume_input(now, id, PauseReason::EventBacklog);
            }
        }
    }
}

impl RaftAccess {
    /// A version that changes whenever feed filters change; 0 without feeds.
    #[inline]
    pub(in crate::engine) fn feeds_version(&self) -> u64 {
        self.proposer_state().map_or(0, |durable| durable.store.feeds().version())
    }

    #[inline]
    pub(in crate::engine) fn has_feeds(&self) -> bool {
        self.feeds_version() != 0
    }

    /// This cluster's ID for bridge loop detection, while feeds exist.
    pub(in crate::engine) fn site_id(&self) -> Option<u64> {
        let site = self.proposer_state().filter(|_| self.has_feeds())?.store.feeds().site_id();
        (site != 0).then_some(site)
    }

    /// Whether a feed matches the topic, including event topics.
    pub(in crate::engine) fn has_matching_feed(&self, topic: &str) -> bool {
        self.proposer_state().is_some_and(|durable| durable.store.feeds().matches_topic(topic))
    }

    /// Whether a feed accepts client messages on the topic.
    pub(in crate::engine) fn feeds_accept(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX) && self.has_matching_feed(topic)
    }

    /// Whether a stream, or a feed that refuses messages when full, matches the topic.
    #[inline(never)]
    pub(in crate::engine) fn needs_commit(&self, topic: &str) -> bool {
        let store = self.proposer_state().map(|durable| &durable.store);
        store.is_some_and(|store| {
            !store.streams().is_empty() && store.feeds().is_streamed(topic)
                || !store.feeds().refusing_feeds(topic).is_empty()
        })
    }

    /// Whether a feed not yet replicated to this node could accept client messages on the topic.
    #[cold]
    pub(in crate::engine) fn may_have_unknown_feed(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX) && self.proposer_state().is_some()
    }

    /// Like [`Self::feeds_accept`], with the result cached in the route.
    #[inline]
    pub(in crate::engine) fn route_has_feed(&self, route: &mut Route) -> bool {
        let version = self.feeds_version();
        if version == 0 {
            return false;
        }
        if route.feeds_version != version {
            (route.has_feed, route.feeds_version) = (self.feeds_accept(&route.topic), version);
        }
        route.has_feed
    }

    /// The size of the uncommitted fire-and-forget messages.
    pub(in crate::engine) fn pending_feed_bytes(&self) -> usize {
        self.proposer_state().map_or(0, |durable| durable.feed_proposals.offered_bytes)
    }

    /// Accounts for a fire-and-forget message until [`Engine::on_feed_result`].
    pub(super) fn track_feed_proposal(&mut self, message: &Message) -> Completion {
        let Some(durable) = self.get_mut() else { return Completion::Nothing };
        let bytes = message.bytes() + OFFER_BYTES;
        durable.feed_proposals.offered_bytes += bytes;
        Completion::Offer(bytes)
    }
}

impl Feeds<'_> {
    /// The origin metadata for a message that this session publishes now.
    #[inline(never)]
    pub(in crate::engine) fn origin_stamp(&self, now: Millis, slot: SessionSlot) -> Stamp {
        let Some(session) = self.sessions.get(slot) else { return Stamp::of(now, "", None) };
        let connection = self.connections.of_session(session);
        Stamp {
            address: connection.and_then(|connection| self.connections.address(connection.id)),
            from_bridge: connection.is_some_and(|connection| connection.is_bridge),
            ..Stamp::of(now, session.client_id.as_str(), session.identity.username.as_deref())
        }
    }

    /// Proposes a message or event to the matching feeds only, without awaiting the commit.
    pub(in crate::engine) fn propose_to_feeds(&mut self, publish: &Publish<'_>, stamp: Stamp) {
        self.propose_to_feed(None, publish, stamp, DiskSpace::Unreserved);
    }

    /// Proposes a message to the given `feed` only, ignoring its filters.
    pub(in crate::engine) fn propose_to_feed(
        &mut self,
        feed: Option<&str>,
        publish: &Publish<'_>,
        stamp: Stamp,
        space: DiskSpace,
    ) {
        if space == DiskSpace::Unreserved && self.durable.store().is_some_and(|it| it.is_disk_low())
        {
            self.counters.dropped.disk_full += 1;
            return;
        }
        let Ok(message) = Message::new(publish, expiry(stamp.received_at, publish)) else {
            self.counters.dropped.too_large += 1;
            return;
        };
        let wait = self.durable.track_feed_proposal(&message);
        let message = MessageForm::of(&message);
        let offer = match feed {
            None => FeedOperation::Offer { stamp, message },
            Some(_) => FeedOperation::Publish { feed, stamp: Cow::Owned(stamp), message },
        };
        self.durable.push_operation(&Operation::Feed(offer), wait, CommitLevel::Committed);
    }

    /// Proposes a will, delayed message or `$SYS` value if a feed matches it.
    pub(in crate::engine) fn feed_broker_message(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        client_id: &str,
        username: Option<&str>,
        space: DiskSpace,
    ) {
        if self.durable.feeds_accept(publish.topic) {
            self.propose_to_feed(None, publish, Stamp::of(now, client_id, username), space);
        }
    }

    /// Proposes a session's QoS 0 message to the feeds.
    #[inline(never)]
    pub(super) fn feed_qos0_message(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        slot: SessionSlot,
    ) {
        self.propose_to_feeds(publish, self.origin_stamp(now, slot));
    }

    /// Pauses a client while the Raft log is too far behind.
    pub(in crate::engine) fn pause_if_log_behind(&mut self, slot: SessionSlot) {
        if let Some(durable) = self.durable.get_mut()
            && durable.feed_proposals.offered_bytes > OFFERED_BYTES_MAX
            && let Some(slot) = self.sessions.get(slot).and_then(|session| session.connection)
            && let Some(connection) = self.connections.at_mut(slot)
            && !connection.pauses.contains(PauseReason::EventBacklog)
        {
            connection.pauses.insert(PauseReason::EventBacklog);
            durable.feed_proposals.paused.push(connection.id);
        }
    }
}
