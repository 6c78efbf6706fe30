//! PUBLISH step two: routes a message to local sessions, other workers and nodes, one member of
//! each shared subscription, and durable sessions.

use std::sync::Arc;

use super::super::Engine;
use super::super::durable::{DiskSpace, DurableRecipients, Proposed, Published};
use super::super::outgoing::{Outgoing, seconds_left};
use super::super::reason::of_limit;
use super::{Outcome, expiry};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::engine::split_borrows::{Feeds, Proposals, Sequencing};
use crate::engine::trace::Source;
use crate::forward_batch_format::{Mark, visit_batch};
use crate::interest::Destination;
use crate::message_store::Health;
use crate::router::{Route, hash_topic};
use crate::session::{SessionSlot, Sessions, share_tag};
use crate::state::{LiveAudience, LiveBody, LiveMessage};
use crate::types::{ClientId, Millis, QoS};

/// The publisher of a message.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) enum Publisher {
    /// A session of this engine.
    Session(SessionSlot),
    /// The client of a session that has ended, by the hash of its identifier.
    Gone(u64),
}

/// The subscribers to route a message to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Scope<'a> {
    /// All subscribers.
    All,
    /// All subscribers of a will.
    Will,
    /// In-memory sessions only. The replicated state has served durable ones, and these groups.
    Live(&'a [Arc<str>]),
    /// The other shared subscriptions only.
    Groups(&'a [Arc<str>]),
}

impl Scope<'_> {
    /// Whether a member of the group has the message already.
    pub(in crate::engine) fn is_served(&self, key: &str) -> bool {
        match self {
            Self::All | Self::Will => false,
            Self::Live(served) | Self::Groups(served) => served.iter().any(|known| **known == *key),
        }
    }

    pub(in crate::engine) const fn disk_space(&self) -> DiskSpace {
        if matches!(self, Self::Will) { DiskSpace::Reserved } else { DiskSpace::Unreserved }
    }
}

impl Publisher {
    pub(in crate::engine) fn disconnected(client_id: &ClientId) -> Self {
        Self::Gone(hash_topic(client_id.as_str()))
    }

    /// The hash of its client ID.
    pub(in crate::engine) fn client_hash(self, sessions: &Sessions) -> u64 {
        match self {
            Self::Gone(hash) => hash,
            Self::Session(slot) => {
                sessions.get(slot).map_or(0, |it| hash_topic(it.client_id.as_str()))
            }
        }
    }

    pub(in crate::engine) const fn session(self) -> Option<SessionSlot> {
        match self {
            Self::Session(slot) => Some(slot),
            Self::Gone(_) => None,
        }
    }
}

impl Engine {
    /// Delivers a batch from another engine's [`take_forward`](Self::take_forward) to local
    /// sessions only.
    pub fn deliver_forwarded(&mut self, now: Millis, batch: &[u8]) {
        self.deliver_forwarded_from(now, None, batch);
    }

    /// Like [`Self::deliver_forwarded`], with the worker or peer that has sent the batch.
    pub fn deliver_forwarded_from(
        &mut self,
        now: Millis,
        source: Option<Destination>,
        batch: &[u8],
    ) {
        let is_whole = visit_batch(batch, |forwarded| {
            self.counters.forwards_received += 1;
            let mut route = self.router.take_route(forwarded.publish.topic, &self.sessions);
            let mut outgoing = Outgoing::new(&forwarded.publish, forwarded.expires_at)
                .with_number(forwarded.number);
            if let Some(author) = forwarded.author() {
                outgoing.set_author(Some(author));
            }
            if forwarded.publish.retain {
                self.order.record_forwarded_value(forwarded.publish.topic);
            }
            match forwarded.shared {
                None => self.routing().deliver_locally(now, &mut outgoing, None, &route),
                Some(shared) => {
                    self.durable.refresh_subscribers(&mut route, forwarded.publish.qos);
                    self.sharing().receive_shared(now, &mut outgoing, (shared, source), &route);
                    self.durable.propose_forwarded(forwarded, &outgoing.stored_for);
                }
            }
            self.router.put_route(route);
        });
        self.counters.dropped.forward_malformed += u64::from(!is_whole);
    }

    /// Delivers the messages with a [`LiveMessage::local_number`] to this engine's sessions.
    pub fn publish_local(&mut self, now: Millis, messages: &[LiveMessage]) {
        for live in messages {
            if let (LiveBody::New(message), Some(number)) = (&live.message, live.local_number)
                && let Some(publish) = message.to_publish_at(now)
            {
                let route = self.router.take_route(publish.topic, &self.sessions);
                self.routing().deliver_locally(
                    now,
                    &mut Outgoing::new(&publish, message.expires_at()).with_number(number),
                    None,
                    &route,
                );
                self.router.put_route(route);
            }
        }
    }

    /// Routes an admitted message, and retains it if requested. `is_own_topic`: the client chose
    /// the topic, so the retained message depends on the client's permission.
    #[inline(always)]
    pub(in crate::engine) fn route_publish(
        &mut self,
        now: Millis,
        session: SessionSlot,
        publish: &Publish<'_>,
        mut route: Box<Route>,
        is_own_topic: bool,
    ) -> Outcome {
        if self.backpressure().is_refused_in_memory(publish) {
            self.router.put_route(route);
            let proposal = self.proposals().failed_proposal(now, of_limit::QUEUE);
            return Outcome::new(ReasonCode::QuotaExceeded, proposal);
        }
        let mut outgoing = Outgoing::new(publish, expiry(now, publish));
        let (published, is_replica_stale) =
            self.proposals().plan_storage(now, (session, is_own_topic), &mut outgoing, &mut route);
        let taken = &*route;
        self.outputs().tap(move |tap| tap.trace_accepted(now, session, publish, taken));
        let has_subscribers =
            self.fan_out(now, &mut outgoing, published, &mut route, is_replica_stale);
        let position = self.durable.backlog.position();
        let Proposed { proposal, is_full } = self.store_publish(now, &mut outgoing, published);
        let awaits_barrier =
            self.sequencing().hold_until_commit(now, &mut outgoing, published, &route, position);
        self.router.put_route(route);
        let reason_code = match has_subscribers || is_replica_stale {
            _ if is_full => ReasonCode::QuotaExceeded,
            true => ReasonCode::Success,
            false if published.has_feed => self.feeds().report_feeds_only(now, session, publish),
            false => ReasonCode::NoMatchingSubscribers,
        };
        Outcome { reason_code, proposal: proposal.filter(|_| published.is_awaited), awaits_barrier }
    }

    /// Sends a client's message to in-memory sessions and other engines. Returns whether it has subscribers.
    #[inline(always)]
    fn fan_out(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        published: Published,
        route: &mut Route,
        is_replica_stale: bool,
    ) -> bool {
        // The same stall may have kept a peer's new filters from this engine.
        let remote = route.remote_above_qos0;
        if is_replica_stale {
            route.remote_above_qos0 |= self.router.peers;
        }
        let has_subscribers =
            self.routing().send_along_route(now, outgoing, published.publisher, Scope::All, route);
        route.remote_above_qos0 = remote;
        has_subscribers
    }

    /// Proposes a client's message for durable sessions, feeds and the retained store.
    #[inline(always)]
    fn store_publish(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        published: Published,
    ) -> Proposed {
        let publish = outgoing.publish;
        let is_disk_checked = self.begin_disk_check(now, publish);
        let mut proposals = self.proposals();
        let mut proposed =
            proposals.propose_publish(now, publish, published, &mut outgoing.stored_for);
        if publish.retain && !proposed.is_full && proposed.proposal.is_none() {
            let author = published.publisher.session().filter(|_| published.is_own_topic);
            let author = author.and_then(|slot| proposals.sessions.author(slot));
            let message = proposals.to_retained_message(publish, author);
            proposed.proposal = proposals.propose_retained(now, publish, message, published.space);
        }
        if is_disk_checked {
            self.durable.end_disk_check(proposed.proposal, publish.payload.len());
        }
        proposed
    }

    /// Routes an already authorised message that needs no acknowledgement.
    pub(in crate::engine) fn route(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        publisher: Publisher,
        scope: Scope<'_>,
    ) {
        let mut route = self.router.take_route(publish.topic, &self.sessions);
        self.durable.refresh_subscribers(&mut route, publish.qos);
        let mut outgoing = Outgoing::new(publish, expiry(now, publish));
        outgoing.stored_for = match scope {
            Scope::All | Scope::Will => DurableRecipients::for_shards(route.durable.shards),
            Scope::Live(_) | Scope::Groups(_) => DurableRecipients::NONE,
        };
        match scope {
            Scope::Groups(_) => {
                self.sharing().deliver_to_groups(now, &mut outgoing, publisher, scope, &route)
            }
            _ => self.routing().send_along_route(now, &mut outgoing, publisher, scope, &route),
        };
        let published = Published {
            publisher,
            packet_id: None,
            is_retained: false,
            is_own_topic: true,
            is_awaited: true,
            has_feed: false,
            space: scope.disk_space(),
        };
        if !self.config.sessions.rejects_when_full() {
            self.proposals().propose_publish(now, publish, published, &mut outgoing.stored_for);
        } else if publish.qos != QoS::AtMostOnce
            && let Some(message) = outgoing.stored_message()
        {
            if scope == Scope::Will {
                self.durable.limit_will(&mut outgoing.stored_for);
            }
            self.durable.propose_acked_message(&message, &outgoing.stored_for);
        }
        if let Some(held) = outgoing.held.take() {
            self.order.held.push(now, held, self.durable.backlog.position());
        }
        self.router.put_route(route);
    }

    /// Routes a message from the replicated state to in-memory sessions.
    pub fn publish_live(&mut self, now: Millis, live: &LiveMessage) {
        let message = match &live.message {
            LiveBody::New(message) => Arc::clone(message),
            LiveBody::Reassigned(id, stored) => match stored.load() {
                Ok(message) => message,
                // Its loss has been reported.
                Err(_) if stored.health() == Health::Lost => return,
                Err(_) => return self.durable.deliver_after_repair(*id, live),
            },
        };
        let Some(mut publish) = message.as_publish() else { return };
        let expires_at = message.expires_at();
        match &live.audience {
            LiveAudience::Others { client_id, served } => {
                publish.properties.message_expiry_seconds = seconds_left(now, expires_at);
                let source = Source::from_replicated_state(client_id.as_str());
                self.outputs().tap(|tap| tap.trace_originated(now, source, &publish));
                let scope = if live.local_number.is_some() { Scope::Groups } else { Scope::Live };
                self.route(now, &publish, Publisher::disconnected(client_id), scope(served));
            }
            LiveAudience::Group(_) if expires_at <= now => {
                self.deliveries().record_group_expiry(&publish);
            }
            LiveAudience::Group(tag) if share_tag::split(tag).1.is_some() => {
                self.connections
                    .decline(now, Some(&Arc::from(&**tag)), || Some(Arc::clone(&message)));
            }
            LiveAudience::Group(key) => {
                let mut route = self.router.take_route(publish.topic, &self.sessions);
                self.durable.refresh_subscribers(&mut route, publish.qos);
                let mut outgoing = Outgoing::from_stored(&publish, &message);
                if self.sharing().deliver_delegated(now, &mut outgoing, key, &route) {
                    self.counters.shared_redispatched += 1;
                } else {
                    self.deliveries().record_no_member(&publish, key);
                }
                self.durable.propose_acked_message(&message, &outgoing.stored_for);
                self.router.put_route(route);
            }
        }
    }
}

impl Sequencing<'_> {
    /// Holds a message that was marked for it. `position` is the backlog's before the message's proposal.
    /// Returns whether its acknowledgement must wait until other brokers have received it.
    #[inline(always)]
    fn hold_until_commit(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        published: Published,
        route: &Route,
        position: u64,
    ) -> bool {
        let Some(mut held) = outgoing.held.take() else { return false };
        let is_retained = outgoing.publish.retain;
        if is_retained && self.durable.backlog.position() == position {
            held.number = Mark::Unstored.set_in(held.number);
        }
        held.awaited_since = published.is_awaited.then_some(now);
        self.order.held.push(now, held, self.durable.backlog.position());
        // A retained message is routed at its commit, which suffices for this broker's subscribers.
        published.is_awaited
            && self.router.peers & if is_retained { route.remote_above_qos0 } else { u64::MAX } != 0
    }
}

impl Proposals<'_> {
    /// Decides how a client's message is stored and acknowledged. Also returns whether the local
    /// replica may be missing a recipient.
    #[inline(always)]
    fn plan_storage(
        &mut self,
        now: Millis,
        (session, is_own_topic): (SessionSlot, bool),
        outgoing: &mut Outgoing<'_>,
        route: &mut Route,
    ) -> (Published, bool) {
        let publish = outgoing.publish;
        self.durable.refresh_subscribers(route, publish.qos);
        let has_feed = self.durable.route_has_feed(route);
        // The guarantees of streams and refusing queues override the topic's setting.
        let is_awaited = !route.acks_before_commit
            || self.config.sessions.rejects_when_full()
            || (has_feed && self.durable.needs_commit(publish.topic));
        let fallback = self.durable.fallback_recipients(now, publish.qos);
        let is_stale = fallback.is_some();
        // A stale replica may be missing a feed as well as a session.
        let has_feed = has_feed
            || (is_stale && is_awaited && self.durable.may_have_unknown_feed(publish.topic));
        if self.durable.wants_authors() {
            outgoing.set_author(self.sessions.author(session));
        }
        outgoing.stored_for =
            fallback.unwrap_or_else(|| DurableRecipients::for_shards(route.durable.shards));
        let packet_id = publish.packet_id.filter(|_| publish.qos == QoS::ExactlyOnce);
        let (publisher, is_retained) = (Publisher::Session(session), publish.retain);
        let space = DiskSpace::Unreserved;
        let published = Published {
            publisher,
            packet_id,
            is_retained,
            is_own_topic,
            is_awaited,
            has_feed,
            space,
        };
        (published, is_stale)
    }
}

impl Feeds<'_> {
    /// Accepts a message that only rules or streams receive. EMQX reports that as a drop.
    fn report_feeds_only(
        &mut self,
        now: Millis,
        session: SessionSlot,
        publish: &Publish<'_>,
    ) -> ReasonCode {
        if self.config.mqtt.emqx_compatibility {
            self.emit_message_dropped(now, session, publish, ReasonCode::NoMatchingSubscribers);
        }
        ReasonCode::Success
    }
}
