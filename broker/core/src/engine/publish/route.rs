//! PUBLISH step two: routes a message to local sessions, other workers and nodes, one member of
//! each shared subscription, and durable sessions.

use std::sync::Arc;

use super::super::durable::{DiskSpace, DurableRecipients, Proposed, Published};
use super::super::outgoing::{HookStage, Outgoing, seconds_left};
use super::super::reason::of_limit;
use super::super::{DropReason, Engine};
use super::{Outcome, expiry};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::engine::split_borrows::Deliveries;
use crate::engine::trace::{Source, TracedDrop};
use crate::forward_batch_format::visit_batch;
use crate::interest::Destination;
use crate::message_store::Health;
use crate::router::{OwnMessages, Route, Subscriber, Target, hash_topic, merge};
use crate::session::{SessionSlot, Sessions, share_tag};
use crate::state::{DropCause, LiveAudience, LiveBody, LiveMessage};
use crate::topic::matches;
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
    /// All subscribers, for a will.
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
            match forwarded.shared {
                None => self.deliver_locally(now, &mut outgoing, &route),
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
                self.deliver_locally(
                    now,
                    &mut Outgoing::new(&publish, message.expires_at()).with_number(number),
                    &route,
                );
                self.router.put_route(route);
            }
        }
    }

    #[inline(always)]
    fn deliver_locally(&mut self, now: Millis, outgoing: &mut Outgoing<'_>, route: &Route) {
        self.deliveries().deliver_to_all(now, outgoing, None, route);
        if outgoing.publish.retain {
            self.record_live_retained(now, outgoing.publish, route);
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
        if self.is_refused_in_memory(publish) {
            self.router.put_route(route);
            let proposal = self.proposals().failed_proposal(now, of_limit::QUEUE);
            return Outcome { reason_code: ReasonCode::QuotaExceeded, proposal, is_awaited: true };
        }
        self.durable.refresh_subscribers(&mut route, publish.qos);
        let taken = &*route;
        self.outputs().tap(move |tap| tap.trace_accepted(now, session, publish, taken));
        let publisher = Publisher::Session(session);
        let has_feed = self.durable.route_has_feed(&mut route);
        // The guarantees of streams and refusing queues override the topic's setting.
        let is_awaited = !route.acks_before_commit
            || self.config.sessions.rejects_when_full()
            || (has_feed && self.durable.needs_commit(publish.topic));
        let unknown = self.durable.fallback_recipients(now, publish.qos);
        let is_known = unknown.is_none();
        // A stale replica may be missing a feed as well as a session.
        let has_feed = has_feed
            || (!is_known && is_awaited && self.durable.may_have_unknown_feed(publish.topic));
        let mut outgoing = Outgoing::new(publish, expiry(now, publish));
        if self.durable.wants_authors() {
            outgoing.set_author(self.sessions.author(session));
        }
        outgoing.stored_for =
            unknown.unwrap_or_else(|| DurableRecipients::for_shards(route.durable.shards));
        let has_subscribers =
            self.send_along_route(now, &mut outgoing, publisher, Scope::All, &route);
        let packet_id = publish.packet_id.filter(|_| publish.qos == QoS::ExactlyOnce);
        let (is_retained, space) = (publish.retain, DiskSpace::Unreserved);
        let published = Published {
            publisher,
            packet_id,
            is_retained,
            is_own_topic,
            is_awaited,
            has_feed,
            space,
        };
        let is_disk_checked = self.begin_disk_check(now, publish);
        let Proposed { mut proposal, is_full } =
            self.proposals().propose_publish(now, publish, published, &mut outgoing.stored_for);
        let reason_code = match has_subscribers || has_feed || !is_known {
            _ if is_full => ReasonCode::QuotaExceeded,
            true => ReasonCode::Success,
            false => ReasonCode::NoMatchingSubscribers,
        };
        if publish.retain {
            self.record_live_retained(now, publish, &route);
        }
        self.router.put_route(route);
        if publish.retain && !is_full && proposal.is_none() {
            let mut proposals = self.proposals();
            let author = proposals.sessions.author(session).filter(|_| is_own_topic);
            let message = proposals.to_retained_message(publish, author);
            proposal = proposals.propose_retained(now, publish, message, space);
        }
        if is_disk_checked {
            self.durable.end_disk_check(proposal, publish.payload.len());
        }
        // In EMQX, a rule is not a subscriber.
        if has_feed
            && self.config.mqtt.emqx_compatibility
            && !has_subscribers
            && is_known
            && !is_full
        {
            let code = ReasonCode::NoMatchingSubscribers;
            self.feeds().emit_message_dropped(now, session, publish, code);
        }
        Outcome { reason_code, proposal, is_awaited }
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
            _ => self.send_along_route(now, &mut outgoing, publisher, scope, &route),
        };
        if publish.retain && !matches!(scope, Scope::Groups(_)) {
            self.record_live_retained(now, publish, &route);
        }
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
                self.counters.dropped.count(DropReason::Expired);
                self.outputs().tap(|tap| tap.trace_drop(None, &publish, TracedDrop::EXPIRED));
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
                    self.counters.dropped.count(DropReason::NoSharedMember);
                    self.outputs()
                        .tap(|tap| tap.trace_drop(None, &publish, TracedDrop::NoMember(key)));
                }
                self.durable.propose_acked_message(&message, &outgoing.stored_for);
                self.router.put_route(route);
            }
        }
    }

    /// Sends a message along its route, and returns whether it has any recipients. Afterwards its
    /// `for_state` lists those that the replicated state must serve.
    #[inline(always)]
    fn send_along_route(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Publisher,
        scope: Scope<'_>,
        route: &Route,
    ) -> bool {
        let publish = outgoing.publish;
        outgoing.number = self.handovers.next_message_number(publish.qos);
        if !route.targets.is_empty() || !route.denied.is_empty() {
            self.deliveries().deliver_to_all(now, outgoing, publisher.session(), route);
        }
        let remote = route.remote_for(publish.qos);
        if remote != 0 {
            let count = self.forwards.push(outgoing, remote);
            self.counters.forwards_sent += u64::from(count);
        }
        let mut is_wanted = !route.targets.is_empty()
            || remote != 0
            || self.durable.has_durable_subscriber(route, publish.qos);
        if !route.groups.is_empty() || !route.durable.groups.is_empty() {
            is_wanted |= self.sharing().deliver_to_groups(now, outgoing, publisher, scope, route);
        }
        is_wanted
    }
}

impl Deliveries<'_> {
    pub(in crate::engine) fn deliver_to_all(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Option<SessionSlot>,
        route: &Route,
    ) {
        if !route.denied.is_empty() {
            self.counters.dropped.receive_denied += route.denied.len() as u64;
            let publish = outgoing.publish;
            if self.durable.device_registry(self.config).is_some() {
                route.denied.iter().for_each(|slot| {
                    self.devices().report_denied(
                        *slot,
                        broker_policy::Action::Receive,
                        publish.topic,
                    )
                });
            }
            self.outputs().tap(move |tap| {
                route
                    .denied
                    .iter()
                    .for_each(|slot| tap.trace_drop(*slot, publish, TracedDrop::Denied));
            });
        }
        if outgoing.expires_at <= now && !route.targets.is_empty() {
            self.counters.dropped.expired += route.targets.len() as u64;
            for target in &route.targets {
                self.emit_undelivered(
                    now,
                    target.session,
                    outgoing.publish,
                    outgoing.author(),
                    DropCause::Expired,
                );
            }
            return;
        }
        outgoing.hook_stage =
            if route.has_delivery_hook { HookStage::Unknown } else { HookStage::Plain };
        let is_retained = outgoing.publish.retain;
        for target in &route.targets {
            if is_retained {
                self.record_live_delivery(target, outgoing.publish);
            }
            if publisher != Some(target.session) || target.own_messages == OwnMessages::Delivered {
                self.deliver_one(now, outgoing, target);
            } else if target.own_messages == OwnMessages::Mixed
                && let Some(target) = without_no_local(self.sessions, target, &route.topic)
            {
                self.deliver_one(now, outgoing, &target);
            }
        }
    }
}

/// Rebuilds the target from the subscriptions without No Local. [MQTT-3.8.3-3]
fn without_no_local(sessions: &Sessions, target: &Target, topic: &str) -> Option<Target> {
    let session = sessions.get(target.session)?;
    let subscribers: Vec<Subscriber> = session
        .subscriptions
        .iter()
        .filter(|sub| !sub.options.no_local && matches(&sub.filter, topic))
        .map(|sub| Subscriber::new(target.session, sub.options, sub.id))
        .collect();
    (!subscribers.is_empty()).then(|| merge(target.session, subscribers.iter()))
}
