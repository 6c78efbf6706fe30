//! Makes subscribers end with the retained value when publishers race on one topic.
//!
//! Each engine routes its own values, so those of two engines can arrive in another order than the log's.
//! If the last one has been replaced, and a barrier shows that no other is in transit, the engine sends
//! the current one again.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::barrier::{AfterBarrier, Barriers};
use crate::cluster_state::RetainedJournal;
use crate::codec::packet::{Publish, PublishProperties};
use crate::engine::Engine;
use crate::engine::outgoing::Outgoing;
use crate::retained::payload_digest;
use crate::router::{Message, OwnMessages, Target};
use crate::types::{Millis, QoS};

/// Maximum bytes of tracked topics. Conflicts on further ones go unnoticed.
const BYTES_MAX: usize = 2 << 20;
/// The accounting overhead of a topic.
const ENTRY_BYTES: usize = 64;
const CHECK_MILLIS: u64 = 50;
/// How long a topic is tracked after its last live value.
const TRACKED_MILLIS_MAX: u64 = 3_000;

/// The topics whose last live value is not known to be the retained one.
#[derive(Default)]
pub(in crate::engine) struct RetainedConflicts {
    topics: BTreeMap<Box<str>, LiveValue>,
    bytes: usize,
    next_check: Millis,
}

struct LiveValue {
    digest: u64,
    at: Millis,
    /// Whether it followed a different value, which the replica may not have applied yet.
    is_contested: bool,
    /// The number of the topic's last change, and of a barrier that follows it.
    checked: Option<(u64, u64)>,
}

impl RetainedConflicts {
    pub(in crate::engine) fn next_check(&self) -> Option<Millis> {
        (!self.topics.is_empty()).then_some(self.next_check)
    }

    /// Records the live delivery of a retained value. Nothing is resent after one that was not stored.
    #[inline(never)]
    pub(in crate::engine) fn record(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        is_stored: bool,
    ) {
        if self.topics.is_empty() {
            (self.next_check, self.bytes) = (now.plus(CHECK_MILLIS), 0);
        }
        let digest = payload_digest(publish.payload);
        let value = LiveValue { digest, at: now, is_contested: false, checked: None };
        if !is_stored {
            self.topics.remove(publish.topic);
        } else if let Some(known) = self.topics.get_mut(publish.topic) {
            *known =
                LiveValue { is_contested: known.is_contested || known.digest != digest, ..value };
        } else if self.bytes < BYTES_MAX {
            self.bytes += publish.topic.len() + ENTRY_BYTES;
            self.topics.insert(publish.topic.into(), value);
        }
    }

    /// Returns the topics whose current value must be sent again, with its digest.
    fn check(
        &mut self,
        now: Millis,
        journal: &RetainedJournal,
        barriers: &mut Barriers,
    ) -> Vec<(Box<str>, u64)> {
        let (mut conflicts, mut needs_barrier) = (Vec::new(), false);
        self.next_check = now.plus(CHECK_MILLIS);
        self.topics.retain(|topic, live| {
            let is_tracked = now.since(live.at) <= TRACKED_MILLIS_MAX;
            let current =
                journal.last_change(topic).filter(|_| journal.contains(topic, live.digest));
            let Some(current) = current.filter(|_| is_tracked) else { return is_tracked };
            let is_current = current.digest == live.digest;
            match live.checked {
                _ if is_current && !live.is_contested => return false,
                Some((_, barrier)) if barrier > barriers.passed => {}
                Some((change, _)) if change == current.number => {
                    conflicts.extend((!is_current).then(|| (topic.clone(), current.digest)));
                    return false;
                }
                _ => {
                    live.checked = Some((current.number, barriers.next_number()));
                    needs_barrier = true;
                }
            }
            true
        });
        if needs_barrier {
            barriers.request(AfterBarrier::Nothing);
        }
        self.bytes = self.topics.keys().map(|topic| topic.len() + ENTRY_BYTES).sum();
        conflicts
    }
}

impl Engine {
    /// Sends the current value of each topic whose live values have arrived out of order.
    pub(in crate::engine) fn resolve_retained_conflicts(&mut self, now: Millis) {
        let (source, order) = (Arc::clone(&self.retained), &mut self.order);
        let is_due = order.conflicts.next_check().is_some_and(|at| at <= now);
        let Some(journal) = source.journal().filter(|_| is_due) else { return };
        let conflicts = order.conflicts.check(now, journal, &mut order.retained);
        // Without a quorum, the replica may be older than the live value.
        if self.durable.store().is_none_or(|it| !it.is_confirmed_at(now)) {
            return;
        }
        for (topic, digest) in conflicts {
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
                let target = Target { retain_as_published: true, ..target.clone() };
                self.deliveries().deliver_one(now, &mut outgoing, &target);
            }
            self.router.put_route(route);
        }
    }
}
