//! Makes subscribers end with the retained value when publishers race on one topic.
//!
//! Each engine routes its own values, so those of two engines can arrive in another order than the log's.
//! So can a QoS 0 value and those in a durable queue. If the last one has been replaced, and a barrier
//! shows that no other is in transit, the engine sends the current one again.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::barrier::{AfterBarrier, Barriers};
use crate::cluster_state::RetainedJournal;
use crate::codec::packet::{Publish, PublishProperties};
use crate::engine::Engine;
use crate::engine::durable::RaftAccess;
use crate::engine::outgoing::Outgoing;
use crate::recent_map::RecentMap;
use crate::retained::payload_digest;
use crate::router::{Message, OwnMessages, Target, hash_topic};
use crate::session::{SessionSlot, Sessions};
use crate::types::{Millis, QoS};

/// Maximum bytes of tracked topics. Conflicts on further ones go unnoticed.
const BYTES_MAX: usize = 2 << 20;
/// The accounting overhead of a topic.
const ENTRY_BYTES: usize = 96;
const CHECK_MILLIS: u64 = 50;
/// How long a topic is tracked after its last value.
const TRACKED_MILLIS_MAX: u64 = 3_000;

/// Subscribers that receive a topic's values in the same order: one session with a durable queue, by
/// its slot and serial number, or all sessions without.
type Audience = Option<(SessionSlot, u32)>;

fn audience(sessions: &Sessions, target: &Target) -> Audience {
    let session = sessions.get(target.session).filter(|_| target.qos != QoS::AtMostOnce)?;
    session.durable.is_some().then_some((target.session, session.serial))
}

/// The delivered values that are not known to be the retained ones, by the hash of their topic.
#[derive(Default)]
pub(in crate::engine) struct RetainedConflicts {
    values: BTreeMap<(u64, Audience), DeliveredValue>,
    bytes: usize,
    next_check: Millis,
    /// The numbers of the subscriptions that were added meanwhile, by session and filter.
    subscriptions: RecentMap<u64, 4_096>,
    last_subscription: u64,
}

fn subscription_key(slot: SessionSlot, filter: &str) -> u64 {
    foldhash::fast::FixedState::default().hash_one((slot, filter))
}

struct DeliveredValue {
    topic: Box<str>,
    digest: u64,
    at: Millis,
    /// Later subscriptions have not received it, and look up the current value.
    last_subscription: u64,
    /// Whether a different value preceded it, or may follow it from a durable queue.
    is_contested: bool,
    /// The number of the topic's last change, and of a barrier that follows it.
    checked: Option<(u64, u64)>,
}

impl DeliveredValue {
    const fn replace(&mut self, now: Millis, digest: u64, last_subscription: u64) {
        self.is_contested |= self.digest != digest;
        self.last_subscription = last_subscription;
        (self.digest, self.at, self.checked) = (digest, now, None);
    }
}

/// A topic whose current value must be sent again.
struct Conflict {
    topic: Box<str>,
    digest: u64,
    /// Each with its [`DeliveredValue::last_subscription`].
    audiences: BTreeMap<Audience, u64>,
}

impl RetainedConflicts {
    pub(in crate::engine) fn next_check(&self) -> Option<Millis> {
        (!self.values.is_empty()).then_some(self.next_check)
    }

    /// Records a subscription that is new, or has a new QoS.
    pub(in crate::engine) fn record_subscription(&mut self, slot: SessionSlot, filter: &str) {
        if !self.values.is_empty() {
            self.last_subscription += 1;
            self.subscriptions.insert(subscription_key(slot, filter), self.last_subscription);
        }
    }

    /// Whether a session has matched a topic since the subscription with this number.
    fn was_subscribed(
        &self,
        sessions: &Sessions,
        slot: SessionSlot,
        topic: &str,
        last: u64,
    ) -> bool {
        let number = |filter: &str| self.subscriptions.get(subscription_key(slot, filter));
        sessions.get(slot).is_some_and(|session| {
            session.subscriptions.matching(topic).any(|it| number(&it.filter) <= Some(last))
        })
    }

    /// Records the live delivery of a retained value. Nothing is resent after one that was not stored.
    #[inline(never)]
    pub(in crate::engine) fn record_live(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        is_stored: bool,
        (sessions, durable, targets): (&Sessions, &RaftAccess, &[Target]),
    ) {
        if self.values.is_empty() {
            (self.next_check, self.bytes) = (now.plus(CHECK_MILLIS), 0);
        }
        let (hash, digest) = (hash_topic(publish.topic), payload_digest(publish.payload));
        let targets = if publish.qos == QoS::AtMostOnce { targets } else { &[] };
        let queues = targets.iter().map(|it| audience(sessions, it)).filter(Option::is_some);
        for audience in [None].into_iter().chain(queues) {
            // At a full window, QoS 0 overtakes the queue, as on a single broker.
            let overtakes = audience.is_some_and(|(slot, _)| {
                sessions.has_durable_pending(slot)
                    && sessions
                        .get(slot)
                        .is_some_and(|it| it.queue.is_empty() && durable.has_unsent(it))
            });
            // One large fan-out must leave room for other topics.
            let bytes_max = if audience.is_some() { BYTES_MAX / 2 } else { BYTES_MAX };
            if !is_stored || overtakes {
                self.values.remove(&(hash, audience));
            } else if let Some(known) = self.values.get_mut(&(hash, audience)) {
                known.replace(now, digest, self.last_subscription);
            } else if self.bytes < bytes_max {
                self.bytes += publish.topic.len() + ENTRY_BYTES;
                let value = DeliveredValue {
                    topic: publish.topic.into(),
                    digest,
                    at: now,
                    last_subscription: self.last_subscription,
                    is_contested: audience.is_some(),
                    checked: None,
                };
                self.values.insert((hash, audience), value);
            }
        }
    }

    /// Records a message from one of a session's queues. In a durable session, a retained value can
    /// conflict with one at QoS 0.
    #[inline]
    pub(in crate::engine) fn record_queued(
        &mut self,
        now: Millis,
        (sessions, slot): (&Sessions, SessionSlot),
        message: &Message,
    ) {
        if !self.values.is_empty()
            && message.retain()
            && let Some((publish, session)) = message.as_publish().zip(sessions.get(slot))
            && let key = (hash_topic(publish.topic), Some((slot, session.serial)))
            && let Some(known) = self.values.get_mut(&key)
        {
            known.replace(now, payload_digest(publish.payload), self.last_subscription);
        }
    }

    /// An audience is only compared with the replica once it `is_settled`.
    fn check(
        &mut self,
        now: Millis,
        journal: &RetainedJournal,
        is_settled: impl Fn(Audience) -> bool,
        barriers: &mut Barriers,
    ) -> Vec<Conflict> {
        let (mut conflicts, mut needs_barrier) = (Vec::<Conflict>::new(), false);
        self.next_check = now.plus(CHECK_MILLIS);
        self.values.retain(|&(_, audience), value| {
            let (topic, is_tracked) = (&value.topic, now.since(value.at) <= TRACKED_MILLIS_MAX);
            let current =
                journal.last_change(topic).filter(|_| journal.contains(topic, value.digest));
            let Some(current) = current.filter(|_| is_tracked) else { return is_tracked };
            let (digest, is_current) = (current.digest, current.digest == value.digest);
            match value.checked {
                _ if is_current && !value.is_contested => return false,
                Some((_, barrier)) if barrier > barriers.passed || !is_settled(audience) => {}
                Some((change, barrier))
                    if change == current.number && barrier <= barriers.complete =>
                {
                    let audiences = BTreeMap::from([(audience, value.last_subscription)]);
                    match conflicts.last_mut() {
                        _ if is_current => {}
                        Some(last) if last.topic == *topic => last.audiences.extend(audiences),
                        _ => conflicts.push(Conflict { topic: topic.clone(), digest, audiences }),
                    }
                    return false;
                }
                _ => {
                    value.checked = Some((current.number, barriers.next_number()));
                    needs_barrier = true;
                }
            }
            true
        });
        if needs_barrier {
            barriers.request(AfterBarrier::Nothing);
        }
        self.bytes = self.values.values().map(|it| it.topic.len() + ENTRY_BYTES).sum();
        conflicts
    }
}

impl Engine {
    /// Sends the current value of each topic whose live values have arrived out of order.
    pub(in crate::engine) fn resolve_retained_conflicts(&mut self, now: Millis) {
        let (source, order) = (Arc::clone(&self.retained), &mut self.order);
        let is_due = order.conflicts.next_check().is_some_and(|at| at <= now);
        let Some(journal) = source.journal().filter(|_| is_due) else { return };
        // Without a quorum, the replica may be older than a delivered value.
        let is_confirmed = self.durable.store().is_some_and(|it| it.is_confirmed_at(now));
        let is_drained = |(slot, _)| {
            let is_queued = self.sessions.get(slot).is_some_and(|it| !it.queue.is_empty());
            !is_queued && !self.sessions.has_durable_pending(slot)
        };
        let is_settled = |audience: Audience| is_confirmed && audience.is_none_or(is_drained);
        let conflicts = order.conflicts.check(now, journal, is_settled, &mut order.retained);
        for Conflict { topic, digest, audiences } in conflicts {
            let mut message = None;
            let _ = source.for_each_match(&topic, None, now, &mut 1, &mut |found| {
                message = (!self.lookups().should_withhold(found)).then(|| found.clone());
                ControlFlow::Break(())
            });
            let publish = message.as_ref().and_then(Message::as_publish).unwrap_or(Publish {
                dup: false,
                qos: QoS::AtLeastOnce,
                retain: false,
                topic: &topic,
                packet_id: None,
                properties: PublishProperties::default(),
                payload: b"",
            });
            if payload_digest(publish.payload) != digest {
                continue;
            }
            let publish = Publish { qos: publish.qos.min(QoS::AtLeastOnce), ..publish };
            let expires_at = message.as_ref().map_or(Millis::NEVER, Message::expires_at);
            let mut outgoing = Outgoing::new(&publish, expires_at);
            let route = self.router.take_route(&topic, &self.sessions);
            // A subscriber with No Local may be the publisher.
            for target in route.targets.iter().filter(|it| it.own_messages != OwnMessages::Kept) {
                let audience = audience(&self.sessions, target);
                // Only QoS 0 bypasses a durable queue.
                let qos = audience.map_or(target.qos, |_| QoS::AtMostOnce);
                let target = Target { qos, retain_as_published: true, ..target.clone() };
                if let Some(&last) = audiences.get(&audience)
                    && self.order.conflicts.was_subscribed(
                        &self.sessions,
                        target.session,
                        &topic,
                        last,
                    )
                    && self.deliveries().admit_live_value(&target, &publish)
                {
                    self.deliveries().deliver_one(now, &mut outgoing, &target);
                }
            }
            self.router.put_route(route);
        }
    }
}
