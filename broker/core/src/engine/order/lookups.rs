//! Orders the retained lookups of new subscriptions against live messages.
//!
//! A lookup starts after a barrier, which applies every value that was routed before the subscription
//! had propagated. It sends the values up to that point, except for topics that the session has
//! received since. Later values arrive live.

use std::sync::Arc;

use super::Order;
use super::barrier::AfterBarrier;
use crate::cluster_state::RetainedJournal;
use crate::codec::packet::{Publish, RetainHandling};
use crate::connection::{Connections, Flow};
use crate::engine::Engine;
use crate::engine::split_borrows::Deliveries;
use crate::engine::subscribe::Waiting;
use crate::engine::subscribe_response::{Added, SubscribeResponse};
use crate::retained::{RetainedMessage, payload_digest};
use crate::router::Target;
use crate::session::{
    LastValue, RetainedCursor, RetainedProgress, Session, SessionSlot, Sessions, Subscription,
    SubscriptionState,
};
use crate::types::{ConnectionId, Millis, QoS};

/// Lookups that wait for a barrier.
#[derive(Debug)]
pub(super) struct PendingLookups {
    connection: ConnectionId,
    /// Without a SUBACK, the cursors are in the session.
    suback: Option<SubscribeResponse>,
    /// The retained store's last change before the barrier.
    last_change: u64,
    is_second_barrier: bool,
}

impl Order {
    /// Requests the barrier for the lookups in a connection's session, unless it is pending.
    pub(in crate::engine) fn delay_lookups(
        &mut self,
        connections: &mut Connections,
        id: ConnectionId,
        last_change: u64,
    ) {
        if connections.flow(id).is_some_and(|it| !std::mem::replace(&mut it.awaits_lookups, true)) {
            self.request_lookups(id, None, last_change);
        }
    }

    fn request_lookups(
        &mut self,
        connection: ConnectionId,
        suback: Option<SubscribeResponse>,
        last_change: u64,
    ) {
        let pending = PendingLookups { connection, suback, last_change, is_second_barrier: false };
        self.retained.request(AfterBarrier::Lookups(pending));
    }
}

impl Engine {
    /// Sends SUBACK once its filters have propagated and their lookups can start. A shared subscription
    /// also waits for the barrier: a peer whose link is interrupted would not choose the new member.
    pub(in crate::engine) fn start_lookups(
        &mut self,
        now: Millis,
        connection: ConnectionId,
        suback: SubscribeResponse,
    ) {
        if suback.seq > self.router.confirmed_seq() {
            let (seq, response) = (suback.seq, Box::new(suback));
            return self
                .waiting
                .defer_until_confirmed(seq, Waiting::SubAck { connection, response });
        }
        let needs_barrier = !suback.cursors.is_empty() || suback.has_shared_filter;
        if !needs_barrier || self.durable.store().is_none() {
            return self.send_suback(now, connection, suback);
        }
        let last_change = self.retained.journal().map_or(0, RetainedJournal::latest);
        self.order.request_lookups(connection, Some(suback), last_change);
    }

    /// A value that was applied during the first barrier may have a live copy in transit, which a second
    /// barrier awaits.
    pub(super) fn continue_lookups(&mut self, now: Millis, pending: PendingLookups) {
        let PendingLookups { connection, suback, last_change, is_second_barrier } = pending;
        let latest = self.retained.journal().map_or(0, RetainedJournal::latest);
        if latest != last_change && !is_second_barrier {
            let pending =
                PendingLookups { connection, suback, last_change: latest, is_second_barrier: true };
            return self.order.retained.request(AfterBarrier::Lookups(pending));
        }
        let start = |it: &mut RetainedCursor| _ = it.last_change.get_or_insert(last_change);
        if let Some(mut suback) = suback {
            suback.cursors.iter_mut().for_each(start);
            return self.send_suback(now, connection, suback);
        }
        let Some(connection) = self.connections.get_mut(connection) else { return };
        connection.flow.take_if(|flow| {
            flow.awaits_lookups = false;
            **flow == Flow::default()
        });
        let Some(slot) = connection.session else { return };
        if let Some(session) = self.sessions.get_mut(slot) {
            session.retained_cursors.iter_mut().for_each(start);
        }
        self.send_pending(now, slot);
    }
}

impl Sessions {
    /// Calls [`Session::begin_subscribe`] for the cursors of subscriptions that were just added.
    pub(in crate::engine) fn number_cursors(
        &mut self,
        slot: SessionSlot,
        cursors: &mut [RetainedCursor],
    ) {
        if let Some(session) = self.get_mut(slot).filter(|_| !cursors.is_empty()) {
            let subscribe = session.begin_subscribe();
            cursors.iter_mut().for_each(|it| it.subscribe = subscribe);
        }
    }

    /// Adds the lookups of subscriptions that get no SUBACK.
    pub(in crate::engine) fn add_lookups(
        &mut self,
        slot: SessionSlot,
        mut cursors: Vec<RetainedCursor>,
    ) {
        self.number_cursors(slot, &mut cursors);
        if let Some(session) = self.get_mut(slot).filter(|_| !cursors.is_empty()) {
            session.retained_cursors.extend(cursors);
        }
    }
}

impl Session {
    /// Starts recording the values that it receives. Returns the number for the cursors.
    pub(in crate::engine) fn begin_subscribe(&mut self) -> u32 {
        // An HTTP request only reads the store.
        match self.client_id.is_http() {
            true => u32::MAX,
            false => self.new_subscriptions.get_or_insert_default().begin(),
        }
    }

    /// Records the subscriptions of a proposed SUBSCRIBE that use the durable queue and have a lookup.
    pub(in crate::engine) fn begin_upgrades(&mut self, proposed: &[SubscriptionState]) {
        let Some(new) = &mut self.new_subscriptions else { return };
        for SubscriptionState { filter, options, .. } in proposed {
            if options.qos != QoS::AtMostOnce
                && options.retain_handling == RetainHandling::SendAtSubscribe
            {
                new.upgrading.insert(Arc::clone(filter));
            }
        }
    }

    /// Records that a proposed subscription is committed. After a change to QoS 0, it returns a new number
    /// for the lookup: a value may have missed both the queue and the direct path.
    pub(in crate::engine) fn end_change(&mut self, committed: &Subscription) -> Option<u32> {
        let at = self.subscription_index(&committed.filter);
        let replaced = at.and_then(|at| self.subscriptions.get(at)).map(|it| it.options.qos);
        let new = self.new_subscriptions.as_mut()?;
        let qos = committed.options.qos;
        if qos != QoS::AtMostOnce {
            new.upgrading.remove(&committed.filter);
        }
        (qos == QoS::AtMostOnce && replaced > Some(qos)).then(|| new.begin())
    }

    /// Whether a lookup must skip a message, because the session receives it or a newer one as a subscriber.
    pub(in crate::engine) fn receives_live(
        &self,
        cursor: &RetainedCursor,
        message: &RetainedMessage,
        journal: Option<&RetainedJournal>,
    ) -> bool {
        let (Some(new), Some(publish)) = (&self.new_subscriptions, message.as_publish()) else {
            return false;
        };
        match new.last_since(cursor.subscribe, publish.topic) {
            Some(LastValue::Live | LastValue::LiveDeletion) => true,
            Some(LastValue::Missing) => false,
            Some(LastValue::Queued(digest)) if digest == payload_digest(publish.payload) => true,
            _ => journal
                .and_then(|it| it.last_change(publish.topic))
                .zip(cursor.last_change)
                .is_some_and(|(change, last)| change.number > last),
        }
    }

    /// Whether a message in its durable queue is a retained copy that a live value has overtaken or repeated.
    /// Otherwise records it, so that a lookup does not repeat it.
    pub(in crate::engine) fn is_copy_superseded(
        &mut self,
        seq: u64,
        message: &RetainedMessage,
        retain: bool,
    ) -> bool {
        let new = self.new_subscriptions.as_mut();
        let new = new.filter(|it| it.first_seq.is_some_and(|first| seq >= first));
        let Some((new, publish)) = new.zip(message.as_publish()) else { return false };
        if retain {
            return new.last_since(0, publish.topic).is_some_and(|it| it != LastValue::Missing)
                && !self.subscriptions.iter().any(|it| it.options.retain_as_published);
        }
        let last = new.last_since(0, publish.topic);
        new.record(publish.topic, LastValue::Queued(payload_digest(publish.payload)));
        publish.payload.is_empty() && last == Some(LastValue::LiveDeletion)
    }

    /// Removes its unfinished lookups, for the engine that has taken it over.
    pub(in crate::engine) fn take_lookups(&mut self) -> Option<Box<RetainedProgress>> {
        let cursors = std::mem::take(&mut self.retained_cursors).into_inner().into_cursors();
        let searches = Vec::from_iter(cursors.map(|cursor| (cursor.filter, cursor.after)));
        (!searches.is_empty())
            .then(|| Box::new(RetainedProgress { searches, ..Default::default() }))
    }

    /// Continues the lookups of its previous engine.
    pub(in crate::engine) fn resume_lookups(&mut self, progress: RetainedProgress) {
        for (filter, after) in progress.searches {
            let held = self.subscription_index(&filter).and_then(|at| self.subscriptions.get(at));
            if let Some(cursor) =
                held.and_then(|it| Added::for_resend(it.clone()).retained_cursor())
            {
                let subscribe = self.begin_subscribe();
                self.retained_cursors.push_back(RetainedCursor { after, subscribe, ..cursor });
            }
        }
    }
}

impl Deliveries<'_> {
    /// Records the live delivery of a retained value. Returns false if it is left to the durable queue
    /// or a lookup instead.
    pub(in crate::engine) fn admit_live_value(
        &mut self,
        target: &Target,
        publish: &Publish<'_>,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(target.session) else { return true };
        let connection = self.connections.of_session(session);
        let Some(new) = &mut session.new_subscriptions else { return true };
        // The value may be in the durable queue, although it still matches at QoS 0.
        let is_upgrading = |it: &Subscription| {
            it.options.qos == QoS::AtMostOnce && new.upgrading.contains(&it.filter)
        };
        if publish.qos != QoS::AtMostOnce
            && !new.upgrading.is_empty()
            && session.subscriptions.matching(publish.topic).any(is_upgrading)
        {
            return new.admit_upgrading(publish.topic, payload_digest(publish.payload));
        }
        let bytes_max = self.config.mqtt.output_bytes_max;
        let is_qos0 = publish.qos.min(target.qos) == QoS::AtMostOnce;
        let keeps_up = connection
            .is_some_and(|it| it.is_open() && !self.connections.is_output_full(it, bytes_max));
        // The replicated state delivers QoS 1 and 2 to durable sessions.
        if is_qos0 || session.durable.is_none() {
            let is_sent = keeps_up || !is_qos0;
            new.record(publish.topic, if is_sent { LastValue::Live } else { LastValue::Missing });
        }
        true
    }

    /// Stops recording once no lookup can send or queue another message.
    pub(in crate::engine) fn end_new_subscriptions(&mut self, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.new_subscriptions.is_some()
            && session.retained_cursors.is_empty()
            && session.durable.as_ref().is_none_or(|it| it.delivering == 0 && !it.has_more)
            && let Some(connection) = self.connections.of_session(session)
            && connection.flow.as_ref().is_none_or(|it| it.subscribes == 0)
        {
            session.new_subscriptions = None;
        }
    }
}
