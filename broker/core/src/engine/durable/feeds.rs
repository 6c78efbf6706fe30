//! Messages on their way from this engine into feeds. Streams count as feeds here.

use std::borrow::Cow;
use std::sync::Arc;

use super::settle::Verdict;
use super::{DurablePart, Reach, Wait};
use crate::cluster_state::Feature;
use crate::codec::packet::Publish;
use crate::connection::PauseReason;
use crate::engine::parts::Proposals;
use crate::engine::publish::expiry;
use crate::engine::{DropReason, Engine};
use crate::feed::{EVENTS_PREFIX, Stamp};
use crate::router::{Message, Route};
use crate::session::SessionSlot;
use crate::state::feeds::FeedOperation;
use crate::state::{MessageForm, Operation, ReplicatedState};
use crate::types::{ConnectionId, Millis};

/// Bytes of uncommitted messages that no publisher waits for. Beyond that their publishers are not
/// read, because they would fill the queue of proposals that all clients share.
const OFFERED_BYTES_MAX: usize = 2 << 20;

/// What such a message counts beside its own bytes.
const OFFER_BYTES: usize = 256;

/// An engine's part in feeds. It holds no memory until a feed exists.
#[derive(Debug, Default)]
pub(super) struct Feeding {
    offered_bytes: usize,
    /// Connections that are not read until the log has caught up, each once.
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

    /// The log has answered for a message that nobody waits for.
    pub(super) fn offered(&mut self, now: Millis, bytes: usize, verdict: Verdict) {
        if super::lost::is_lost(verdict) {
            self.counters.dropped.count(DropReason::QueueFull);
        }
        let Some(durable) = self.durable.get_mut() else { return };
        durable.feeding.offered_bytes -= bytes;
        if durable.feeding.offered_bytes <= OFFERED_BYTES_MAX / 2 {
            for id in std::mem::take(&mut durable.feeding.slowed) {
                self.resume(now, id, PauseReason::LogBacklog);
            }
        }
    }
}

impl DurablePart {
    /// 0 without feeds. Otherwise it differs after each change of their filters.
    #[inline]
    pub(in crate::engine) fn feeds_version(&self) -> u64 {
        self.proposer().map_or(0, |durable| durable.store.feeds().version())
    }

    #[inline]
    pub(in crate::engine) fn has_feeds(&self) -> bool {
        self.feeds_version() != 0
    }

    /// This cluster's number in a ring of bridges, while feeds exist.
    pub(in crate::engine) fn site(&self) -> Option<u64> {
        let site = self.proposer().filter(|_| self.has_feeds())?.store.feeds().site();
        (site != 0).then_some(site)
    }

    /// Whether a feed wants the topic, which may be an event's.
    pub(in crate::engine) fn feeds_want(&self, topic: &str) -> bool {
        self.proposer().is_some_and(|durable| durable.store.feeds().want(topic))
    }

    /// Whether a feed wants a client's messages to the topic.
    fn feeds_take(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX) && self.feeds_want(topic)
    }

    /// Whether a stream wants the topic.
    #[inline(never)]
    pub(in crate::engine) fn is_streamed(&self, topic: &str) -> bool {
        let store = self.proposer().map(|durable| &durable.store);
        store.is_some_and(|store| !store.streams().is_empty() && store.feeds().is_streamed(topic))
    }

    /// Whether a feed that this node doesn't know yet could want a client's messages to the topic.
    #[cold]
    pub(in crate::engine) fn may_be_fed(&self, topic: &str) -> bool {
        !topic.starts_with(EVENTS_PREFIX)
            && self.proposer().is_some_and(|durable| durable.store.has_feature(Feature::Feeds))
    }

    /// As [`Self::feeds_take`]. The route remembers the answer.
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

    /// The bytes of uncommitted messages that nobody waits for.
    pub(in crate::engine) fn offered_bytes(&self) -> usize {
        self.proposer().map_or(0, |durable| durable.feeding.offered_bytes)
    }

    /// Counts a message that nobody waits for, until [`Engine::offered`].
    pub(super) fn begin_offer(&mut self, message: &Message) -> Wait {
        let Some(durable) = self.get_mut() else { return Wait::Nothing };
        let bytes = message.bytes() + OFFER_BYTES;
        durable.feeding.offered_bytes += bytes;
        Wait::Offer(bytes)
    }
}

impl Proposals<'_> {
    /// The stamp of a message that a session publishes now.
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

    /// Proposes a message or an event that a feed wants, for the feeds alone. Nobody waits for it.
    pub(in crate::engine) fn offer(&mut self, publish: &Publish<'_>, stamp: Stamp) {
        self.offer_to(None, publish, stamp);
    }

    /// The same for the named `feed` alone, whatever its filters.
    pub(in crate::engine) fn offer_to(
        &mut self,
        feed: Option<&str>,
        publish: &Publish<'_>,
        stamp: Stamp,
    ) {
        if self.durable.proposer().is_some_and(|durable| durable.store.is_disk_low()) {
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
        self.durable.push_operation(&Operation::Feed(offer), wait, Reach::Committed);
    }

    /// Offers a will, a delayed message or a value of `$SYS`, if a feed wants it.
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

    /// Offers a session's message of QoS 0.
    #[inline(never)]
    pub(super) fn offer_from(&mut self, now: Millis, publish: &Publish<'_>, slot: SessionSlot) {
        self.offer(publish, self.stamp_of(now, slot));
        self.slow_if_ahead(slot);
    }

    /// Stops reading from a publisher while the log is too far behind.
    pub(in crate::engine) fn slow_if_ahead(&mut self, slot: SessionSlot) {
        if let Some(durable) = self.durable.get_mut()
            && durable.feeding.offered_bytes > OFFERED_BYTES_MAX
            && let Some(slot) = self.sessions.get(slot).and_then(|session| session.connection)
            && let Some(connection) = self.connections.at_mut(slot)
            && !connection.pauses.contains(PauseReason::LogBacklog)
        {
            connection.pauses.insert(PauseReason::LogBacklog);
            durable.feeding.slowed.push(connection.id);
        }
    }
}
