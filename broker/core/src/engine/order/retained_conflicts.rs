//! Makes subscribers end with the retained value when publishers race on one topic.
//!
//! Live copies do not wait for the Raft log, so they can arrive in another order than the log's.
//! If the last ones differ, the engine sends the retained message again.

use std::collections::HashMap;

use crate::codec::packet::Publish;
use crate::engine::Engine;
use crate::engine::outgoing::Outgoing;
use crate::engine::retained_catch_up::{LOOK_MILLIS, UNDER_WAY_MILLIS_MAX, retained_delete_packet};
use crate::retained::{RetainedJournalEntry, payload_digest};
use crate::router::{OwnMessages, Route, Target, hash_topic};
use crate::types::{Millis, QoS};

/// Maximum tracked topics. Conflicts on further ones go unnoticed.
const TOPICS_MAX: usize = 16_384;

/// The topics whose live values are not all committed yet.
#[derive(Default)]
pub(in crate::engine) struct RetainedConflicts {
    topics: HashMap<u64, LiveValues, foldhash::fast::FixedState>,
    /// The last change processed, and the latest one at the previous check.
    changes: (u64, u64),
    pub(in crate::engine) next_check: Option<Millis>,
}

struct LiveValues {
    /// The sum of the weights of the live values, minus those of the committed ones.
    balance: u64,
    last: u64,
    since: Millis,
}

/// What a value with this digest adds to a balance. A deletion, whose digest is zero, counts too.
const fn weight(digest: u64) -> u64 {
    digest + 1
}

impl Engine {
    /// Records the live delivery of a message that is being retained.
    #[inline(never)]
    pub(in crate::engine) fn record_live_retained(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        route: &Route,
    ) {
        let conflicts = &mut self.order.conflicts;
        if route.targets.is_empty()
            || conflicts.topics.len() >= TOPICS_MAX
            || self.durable.store().is_none()
        {
            return;
        }
        conflicts.next_check.get_or_insert_with(|| {
            conflicts.changes = [self.retained.watch(); 2].into();
            now.plus(LOOK_MILLIS)
        });
        let last = payload_digest(publish.payload);
        let values = conflicts.topics.entry(route.hash).or_insert(LiveValues {
            balance: 0,
            last,
            since: now,
        });
        (values.balance, values.last) = (values.balance.wrapping_add(weight(last)), last);
    }

    /// Compares live values with the changes that were applied before the previous check.
    pub(in crate::engine) fn check_retained_conflicts(&mut self, now: Millis) {
        if self.order.conflicts.next_check.is_none_or(|at| at > now) {
            return;
        }
        let (done, known) = self.order.conflicts.changes;
        for note in self.retained.changes(done, known).unwrap_or_default() {
            let (topics, hash) = (&mut self.order.conflicts.topics, hash_topic(&note.topic));
            let Some(values) = topics.get_mut(&hash) else { continue };
            values.balance = values.balance.wrapping_sub(weight(note.payload));
            if values.balance == 0 && topics.remove(&hash).is_some_and(|it| it.last != note.payload)
            {
                self.republish_retained(now, &note);
            }
        }
        let conflicts = &mut self.order.conflicts;
        conflicts.changes = (known, self.retained.latest_change());
        conflicts.topics.retain(|_, it| now.since(it.since) < UNDER_WAY_MILLIS_MAX);
        conflicts.next_check = Some(now.plus(LOOK_MILLIS));
        if conflicts.topics.is_empty() {
            *conflicts = RetainedConflicts::default();
            self.retained.unwatch();
        }
    }

    fn republish_retained(&mut self, now: Millis, note: &RetainedJournalEntry) {
        let message = self.read_retained(now, &note.topic);
        let publish = message
            .as_ref()
            .and_then(|it| it.as_publish())
            .unwrap_or_else(|| retained_delete_packet(&note.topic));
        if payload_digest(publish.payload) != note.payload {
            // A newer value is in transit.
            return;
        }
        let publish = Publish { qos: publish.qos.min(QoS::AtLeastOnce), ..publish };
        let mut outgoing =
            Outgoing::new(&publish, message.as_ref().map_or(Millis::NEVER, |it| it.expires_at()));
        let route = self.router.take_route(&note.topic, &self.sessions);
        // A subscriber with No Local may be the publisher.
        for target in route.targets.iter().filter(|it| it.own_messages != OwnMessages::Kept) {
            let target = Target { retain_as_published: true, ..target.clone() };
            self.deliveries().deliver_one(now, &mut outgoing, &target);
        }
        self.router.put_route(route);
    }
}
