//! Sends new subscribers the retained messages that were being committed as they subscribed.
//!
//! A message published before a subscription propagates is not delivered live, and the retained
//! lookup misses it if it commits later. During that window the engine checks for retained changes
//! and sends those that the client missed. It tracks live deliveries to avoid duplicates, but never
//! suppresses one: a late copy is indistinguishable from a new publish.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use super::Engine;
use super::outgoing::Outgoing;
use super::split_borrows::Deliveries;
use super::subscribe::Added;
use crate::codec::packet::{Publish, PublishProperties, RetainHandling};
use crate::retained::{RetainedJournalEntry, RetainedMessage, payload_digest};
use crate::router::{OwnMessages, Target};
use crate::session::{RetainedCursor, RetainedProgress, SessionSlot, Sessions, Subscription};
use crate::topic::is_shared;
use crate::types::{Millis, QoS};

/// Maximum time from PUBLISH to retained commit: the proposal timeout plus a margin.
pub(super) const UNDER_WAY_MILLIS_MAX: u64 = 6_000;

/// The check interval. A change must be at least this old, as it may still arrive live.
pub(super) const LOOK_MILLIS: u64 = 50;

/// Sessions with new subscriptions, and the progress through retained changes.
#[derive(Debug, Default)]
pub(super) struct RetainedCatchUp {
    /// By slot and serial number, the oldest first.
    sessions: VecDeque<(Millis, SessionSlot, u32)>,
    /// The last change processed.
    processed: u64,
    /// The latest change seen at the previous check.
    latest_seen: u64,
    next_check: Millis,
}

impl RetainedCatchUp {
    /// The time of the next check.
    pub(super) fn next_check_at(&self) -> Option<Millis> {
        (!self.sessions.is_empty()).then_some(self.next_check)
    }
}

impl Engine {
    /// Starts tracking new subscriptions that have propagated and need retained messages.
    pub(super) fn track_new(&mut self, now: Millis, slot: SessionSlot, cursors: &[RetainedCursor]) {
        if !cursors.is_empty() {
            self.watch_retained_changes(now, slot, cursors);
        }
    }

    pub(super) fn watch_retained_changes(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        cursors: &[RetainedCursor],
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let flow = self.connections.of_session(session).and_then(|it| it.flow.as_ref());
        let is_pipelined = flow.is_some_and(|it| it.subscribes > 1);
        let until = now.plus(UNDER_WAY_MILLIS_MAX);
        if let Some(known) = &mut session.new_subscriptions {
            known.until = until;
            return cursors
                .iter()
                .for_each(|cursor| known.on_subscribed(&cursor.filter, is_pipelined));
        }
        session.new_subscriptions.get_or_insert_default().until = until;
        if self.retained_catch_up.sessions.is_empty() {
            self.retained_catch_up.latest_seen = self.retained.watch();
            self.retained_catch_up.processed = self.retained_catch_up.latest_seen;
            self.retained_catch_up.next_check = now.plus(LOOK_MILLIS);
        }
        self.retained_catch_up.sessions.push_back((until, slot, session.serial));
    }

    /// Processes the retained changes since the previous check.
    pub(super) fn process_retained_changes(&mut self, now: Millis) {
        if self.retained_catch_up.next_check_at().is_none_or(|at| at > now) {
            return;
        }
        let (done, known) = (self.retained_catch_up.processed, self.retained_catch_up.latest_seen);
        match self.retained.changes(done, known) {
            Some(notes) => self.find_missed(now, &notes, None),
            None => self.restart_retained_lookups(now, None),
        }
        self.retained_catch_up.processed = known;
        self.retained_catch_up.latest_seen = self.retained.latest_change();
        self.retained_catch_up.next_check = now.plus(LOOK_MILLIS);
        self.expire_new_subscriptions(now);
    }

    fn expire_new_subscriptions(&mut self, now: Millis) {
        while let Some((_, slot, serial)) =
            self.retained_catch_up.sessions.pop_front_if(|(until, ..)| *until <= now)
        {
            let Some(session) = self.sessions.get_mut(slot) else { continue };
            if session.serial != serial {
                continue;
            }
            // It may have subscribed again.
            match session.new_subscriptions.as_ref().map(|new| new.until) {
                Some(until) if until > now => {
                    self.retained_catch_up.sessions.push_back((until, slot, serial));
                }
                _ => session.new_subscriptions = None,
            }
        }
        if self.retained_catch_up.sessions.is_empty() {
            self.retained.unwatch();
        }
    }

    /// Records retained changes for a received session until the handover completes and shows
    /// whether its subscriptions are new.
    pub(super) fn await_retained_progress(&mut self, now: Millis, slot: SessionSlot) {
        if self.sessions.filters_of(slot).next().is_none() {
            return;
        }
        self.watch_retained_changes(now, slot, &[]);
        if let Some(new) = self.sessions.get_mut(slot).and_then(|s| s.new_subscriptions.as_mut()) {
            new.arrived = Some(self.retained.latest_change());
        }
    }

    /// Queues the values that a departed session has missed so far, and returns the unfinished work.
    pub(super) fn take_retained_progress(
        &mut self,
        now: Millis,
        slot: SessionSlot,
    ) -> Option<Box<RetainedProgress>> {
        if self.sessions.get(slot)?.new_subscriptions.is_some() {
            self.catch_up_retained(
                now,
                slot,
                self.retained_catch_up.processed,
                self.retained.latest_change(),
            );
        }
        let session = self.sessions.get_mut(slot)?;
        let cursors = std::mem::take(&mut session.retained_cursors).into_inner().into_cursors();
        let searches = cursors.into_iter().map(|cursor| (cursor.filter, cursor.after)).collect();
        let mut progress = RetainedProgress { searches, ..RetainedProgress::default() };
        if let Some(new) = session.new_subscriptions.take() {
            let filters = session.subscriptions.iter().map(|subscription| &subscription.filter);
            progress.new_filters = filters.filter(|filter| new.includes(filter)).cloned().collect();
            progress.millis_left = new.until.0.saturating_sub(now.0);
            progress.live = new.into_live();
        }
        let is_done = progress.searches.is_empty() && progress.new_filters.is_empty();
        (!is_done).then(|| Box::new(progress))
    }

    /// Continues the work that the session's previous engine left unfinished.
    pub(super) fn resume_retained(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        progress: RetainedProgress,
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        for (filter, after) in progress.searches {
            let held =
                session.subscription_index(&filter).and_then(|at| session.subscriptions.get(at));
            if let Some(cursor) =
                held.and_then(|held| Added::for_resend(held.clone()).retained_cursor())
            {
                session.retained_cursors.push_back(RetainedCursor { after, ..cursor });
            }
        }
        let Some(new) = &mut session.new_subscriptions else { return };
        let Some(arrived) = new.arrived.take() else { return };
        // Automatic Subscriptions may have been made here meanwhile.
        if !new.has_searched() {
            if progress.new_filters.is_empty() {
                session.new_subscriptions = None;
                return;
            }
            new.until = now.plus(progress.millis_left.min(UNDER_WAY_MILLIS_MAX));
        }
        progress.new_filters.iter().for_each(|filter| new.record_search_start(filter, arrived));
        new.inherit_live(&progress.live);
        self.catch_up_retained(now, slot, arrived, self.retained_catch_up.processed);
    }

    /// Processes the changes after `done` up to `known` for one session.
    fn catch_up_retained(&mut self, now: Millis, slot: SessionSlot, done: u64, known: u64) {
        if done < known {
            match self.retained.changes(done, known) {
                Some(notes) => self.find_missed(now, &notes, Some(slot)),
                None => self.restart_retained_lookups(now, Some(slot)),
            }
        }
    }

    /// Finds the sessions that missed a topic's last value. `only` limits this to one session.
    fn find_missed(
        &mut self,
        now: Millis,
        notes: &[RetainedJournalEntry],
        only: Option<SessionSlot>,
    ) {
        let mut missing: BTreeMap<(SessionSlot, &str), &RetainedJournalEntry> = BTreeMap::new();
        for note in notes {
            let route = self.router.take_route(&note.topic, &self.sessions);
            let is_match = |target: &&Target| only.is_none_or(|slot| slot == target.session);
            for target in route.targets.iter().filter(is_match) {
                let Some(session) = self.sessions.get_mut(target.session) else { continue };
                let is_durable = session.durable.is_some();
                let Some(new) = &mut session.new_subscriptions else { continue };
                if new.arrived.is_some() {
                    // The session catches up when its handover completes.
                    continue;
                }
                let had = new.take_delivered_live(&note.topic, note.payload);
                // The replicated state delivers QoS 1 and 2 to durable sessions.
                let is_ours = !is_durable || note.qos.min(target.qos) == QoS::AtMostOnce;
                let key = (target.session, &*note.topic);
                match !had && is_ours && new.may_have_missed(&note.topic, note.number) {
                    true => missing.insert(key, note),
                    false => missing.remove(&key),
                };
            }
            self.router.put_route(route);
        }
        for ((slot, topic), note) in missing {
            let new = self.sessions.get(slot).and_then(|s| s.new_subscriptions.as_ref());
            // A live value that is later in the Raft log supersedes this change.
            if new.is_some_and(|new| new.last_unretained(topic).is_none()) {
                self.send_current_retained(now, slot, note);
            }
        }
    }

    /// Sends a session the topic's current retained message.
    fn send_current_retained(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        note: &RetainedJournalEntry,
    ) {
        let Some(target) = self.sessions.new_subscription_target(slot, &note.topic) else { return };
        let found = self.read_retained(now, &note.topic);
        if let Some(message) = found.map(Arc::new) {
            let Some(publish) = message.as_publish() else { return };
            self.sessions.record_sent_value(slot, &publish);
            let publish = Publish { retain: true, ..publish };
            self.deliveries().deliver_one(
                now,
                &mut Outgoing::from_stored(&publish, &message),
                &target,
            );
        } else if note.is_removal() {
            let publish = retained_delete_packet(&note.topic);
            self.sessions.record_sent_value(slot, &publish);
            self.deliveries().deliver_one(
                now,
                &mut Outgoing::new(&publish, Millis::NEVER),
                &target,
            );
        }
    }

    /// A topic's retained message, unless it is withheld.
    pub(super) fn read_retained(&mut self, now: Millis, topic: &str) -> Option<RetainedMessage> {
        let (source, mut found) = (Arc::clone(&self.retained), None);
        let _ = source.for_each_match(topic, None, now, &mut 1, &mut |message| {
            found = (!self.should_withhold(message)).then(|| message.clone());
            ControlFlow::Break(())
        });
        found
    }

    /// Restarts the retained lookup for new subscriptions after the change history overflows.
    fn restart_retained_lookups(&mut self, now: Millis, only: Option<SessionSlot>) {
        let change = self.retained.latest_change();
        let all = self.retained_catch_up.sessions.iter().copied();
        let new_subscribers: Vec<_> =
            all.filter(|(_, slot, _)| only.is_none_or(|only| only == *slot)).collect();
        for (_, slot, serial) in new_subscribers {
            let Some(session) = self.sessions.get_mut(slot) else { continue };
            let Some(new) = session.new_subscriptions.as_mut().filter(|_| session.serial == serial)
            else {
                continue;
            };
            let again: Vec<RetainedCursor> = session
                .subscriptions
                .iter()
                .filter(|subscription| new.includes(&subscription.filter))
                .filter_map(|subscription| {
                    Added::for_resend(subscription.clone()).retained_cursor()
                })
                .collect();
            for cursor in again {
                new.record_search_start(&cursor.filter, change);
                session.retained_cursors.restart(cursor);
            }
            self.send_pending(now, slot);
        }
    }

    /// Records the start of a subscription's retained lookup.
    pub(super) fn record_lookup_start(&mut self, slot: SessionSlot, cursor: &RetainedCursor) {
        debug_assert_ne!(cursor.options.retain_handling, RetainHandling::DoNotSend);
        let change = self.retained.latest_change();
        let session = self.sessions.get_mut(slot);
        if let Some(new) = session.and_then(|session| session.new_subscriptions.as_mut()) {
            new.record_search_start(&cursor.filter, change);
        }
    }
}

impl Deliveries<'_> {
    /// Records the live delivery of a message that is being retained.
    pub(super) fn record_live_delivery(&mut self, target: &Target, publish: &Publish<'_>) {
        let Some(session) = self.sessions.get_mut(target.session) else { return };
        let connection = self.connections.of_session(session);
        let Some(new) = &mut session.new_subscriptions else { return };
        // QoS 0 reaches only open connections that keep up.
        let bytes_max = self.config.mqtt.output_bytes_max;
        if connection
            .is_some_and(|it| it.is_open() && !self.connections.is_output_full(it, bytes_max))
            || publish.qos.min(target.qos) != QoS::AtMostOnce
        {
            let payload = payload_digest(publish.payload);
            new.record_live(publish.topic, payload);
            if session.durable.is_none() || publish.qos.min(target.qos) == QoS::AtMostOnce {
                new.set_received(publish.topic, payload);
            }
        }
    }
}

impl Sessions {
    /// Whether a message in a durable queue is a retained copy that a live value has overtaken.
    /// Otherwise records it, so that a retained lookup does not repeat it.
    pub(super) fn is_retained_superseded(
        &mut self,
        slot: SessionSlot,
        seq: u64,
        message: &RetainedMessage,
        retain: bool,
    ) -> Option<bool> {
        let session = self.get_mut(slot)?;
        let new = session
            .new_subscriptions
            .as_mut()
            .filter(|it| it.first_seq.is_some_and(|first| seq >= first))?;
        let publish = message.as_publish()?;
        if retain {
            let is_copy = || !session.subscriptions.iter().any(|it| it.options.retain_as_published);
            return Some(new.last_received(publish.topic).is_some() && is_copy());
        }
        new.set_received(publish.topic, payload_digest(publish.payload));
        Some(false)
    }

    fn record_sent_value(&mut self, slot: SessionSlot, publish: &Publish<'_>) {
        let session = self.get_mut(slot);
        if let Some(new) = session.and_then(|session| session.new_subscriptions.as_mut()) {
            new.record_retained_sent(publish.topic, payload_digest(publish.payload));
        }
    }

    /// The delivery options of the session's new subscriptions that match the topic.
    fn new_subscription_target(&self, slot: SessionSlot, topic: &str) -> Option<Target> {
        let session = self.get(slot)?;
        let new = session.new_subscriptions.as_ref()?;
        let is_match = |subscription: &&Subscription| {
            let wants = subscription.options.retain_handling != RetainHandling::DoNotSend;
            wants && !is_shared(&subscription.filter) && new.includes(&subscription.filter)
        };
        let meant: Vec<_> = session.subscriptions.matching(topic).filter(is_match).collect();
        let ids: Box<[_]> = meant.iter().filter_map(|subscription| subscription.id).collect();
        Some(Target {
            session: slot,
            qos: meant.iter().map(|subscription| subscription.options.qos).max()?,
            retain_as_published: true,
            own_messages: OwnMessages::Delivered,
            subscription_ids: (!ids.is_empty()).then_some(ids),
        })
    }
}

/// The empty PUBLISH that deletes a topic's retained message.
pub(super) fn retained_delete_packet(topic: &str) -> Publish<'_> {
    Publish {
        dup: false,
        qos: QoS::AtLeastOnce,
        retain: false,
        topic,
        packet_id: None,
        properties: PublishProperties::default(),
        payload: b"",
    }
}
