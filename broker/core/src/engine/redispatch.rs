//! Redispatches shared subscription messages when a group member leaves.
//!
//! Unacknowledged QoS 1 messages are also redispatched once the session ends; sent QoS 2 messages
//! never are. Spec: MQTT 5.0 section 4.8.2 [MQTT-4.8.2-4] [MQTT-4.8.2-5].

use std::sync::Arc;

use super::outgoing::Outgoing;
use crate::engine::split_borrows::{Deliveries, Registry, Sharing};
use crate::session::{Delivery, Session, SessionSlot, share_tag};
use crate::topic::is_shared;
use crate::types::Millis;

impl Sharing<'_> {
    /// Redispatches a disconnected session's unsent messages to connected members, and the
    /// unacknowledged ones of the groups that it has left.
    pub(super) fn redispatch_queued(&mut self, now: Millis, slot: SessionSlot) {
        if let Some(Session { in_flight, subscriptions, .. }) =
            self.sessions.get_mut(slot).filter(|it| it.in_flight.bytes() > 0)
        {
            let left = in_flight.take_shared(|key| {
                subscriptions.position(key).is_none() && self.router.has_connected_member(key)
            });
            self.deliveries().count_in_flight(slot);
            self.redispatch(now, left);
        }
        let Some(session) = self.sessions.get(slot) else { return };
        if session.queue.is_empty() {
            return;
        }
        let filters = session.subscriptions.iter().map(|subscription| &subscription.filter);
        let others: Vec<Arc<str>> = filters
            .filter(|filter| is_shared(filter) && self.router.has_connected_member(filter))
            .cloned()
            .collect();
        if !others.is_empty() {
            let left = self
                .deliveries()
                .take_queued(slot, |share| others.iter().any(|key| **key == *share));
            self.redispatch(now, left);
        }
    }

    /// Gives messages to other members of their groups, in order.
    pub(super) fn redispatch(&mut self, now: Millis, left: Vec<Delivery>) {
        for Delivery { message, share, .. } in left {
            let (Some(publish), Some(key)) =
                (message.as_publish(), share.as_deref().map(share_tag::group_filter))
            else {
                continue;
            };
            if message.expires_at() <= now {
                self.deliveries().record_group_expiry(&publish);
                continue;
            }
            let mut route = self.router.take_route(publish.topic, self.sessions);
            self.durable.refresh_subscribers(&mut route, publish.qos);
            let group = route.groups.iter().find(|group| *group.key == *key);
            let mut outgoing = Outgoing::from_stored(&publish, &message);
            let is_taken = match group {
                Some(group) => self.redispatch_in_group(now, &mut outgoing, group, &route),
                None => self.deliver_delegated(now, &mut outgoing, key, &route),
            };
            if is_taken {
                self.counters.shared_redispatched += 1;
            } else {
                self.deliveries().record_no_member(&publish, key);
            }
            self.durable.propose_acked_message(&message, &outgoing.stored_for);
            self.router.put_route(route);
        }
    }

    /// Redispatches a group's messages from an in-memory queue. In-flight ones stay. [MQTT-3.10.4-3]
    pub(super) fn redispatch_group_queue(&mut self, now: Millis, slot: SessionSlot, filter: &str) {
        if is_shared(filter) {
            let left = self.deliveries().take_queued(slot, |share| share == filter);
            self.redispatch(now, left);
        }
    }
}

impl Registry<'_> {
    /// Updates the session's online status in its groups.
    pub(super) fn set_member_connected(&mut self, slot: SessionSlot, is_connected: bool) {
        let Some(session) = self.sessions.get(slot) else { return };
        for subscription in session.subscriptions.iter() {
            if is_shared(&subscription.filter) {
                self.router.set_connected(&subscription.filter, slot, is_connected);
            }
        }
    }
}

impl Deliveries<'_> {
    /// Takes the session's queued messages that belong to the selected groups.
    pub(super) fn take_queued(
        &mut self,
        slot: SessionSlot,
        is_match: impl Fn(&str) -> bool,
    ) -> Vec<Delivery> {
        self.take_queued_if(slot, |it| {
            it.share.as_deref().map(share_tag::group_filter).is_some_and(&is_match)
        })
    }

    pub(super) fn take_queued_if(
        &mut self,
        slot: SessionSlot,
        is_match: impl FnMut(&Delivery) -> bool,
    ) -> Vec<Delivery> {
        let Some(session) = self.sessions.get_mut(slot) else { return Vec::new() };
        let taken = session.queue.take_matching(is_match);
        self.counters.queued_messages -= taken.len() as u64;
        let bytes = taken.iter().map(|delivery| delivery.message.bytes() as u64).sum::<u64>();
        self.counters.queued_bytes -= bytes;
        taken
    }
}
