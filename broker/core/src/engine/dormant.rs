//! Keeps the subscriptions that ACLs deny, so that they work again once they are allowed.

use std::sync::Arc;

use super::Engine;
use super::split_borrows::Registry;
use crate::session::{SessionSlot, Subscription};
use crate::types::Millis;

impl Engine {
    /// Makes a session's denied subscriptions dormant, and its allowed ones active.
    pub(super) fn recheck_subscriptions(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get(slot) else { return };
        let is_allowed =
            |it: &&Subscription| session.authorizer.allows_subscription(&it.filter, it.options.qos);
        let allowed = Vec::from_iter(session.dormant.values().filter(is_allowed).cloned());
        let denied = session.subscriptions.iter().filter(|it| !is_allowed(it));
        for filter in Vec::from_iter(denied.map(|it| Arc::clone(&it.filter))) {
            if let Some(subscription) = self.registry().take_subscription(slot, &filter) {
                self.registry().add_dormant(slot, subscription);
                self.hand_on_queued(now, slot, &filter);
            }
        }
        self.durable.watch_presence(allowed.iter().map(|it| &*it.filter));
        for subscription in allowed {
            self.registry().add_subscription(slot, subscription);
        }
    }
}

impl Registry<'_> {
    pub(super) fn add_dormant(&mut self, slot: SessionSlot, subscription: Subscription) {
        if let Some(session) = self.sessions.get_mut(slot) {
            let earlier = session.dormant.insert(Arc::clone(&subscription.filter), subscription);
            self.counters.dormant_subscriptions += u64::from(earlier.is_none());
        }
    }

    pub(super) fn take_dormant(&mut self, slot: SessionSlot, filter: &str) -> Option<Subscription> {
        let subscription = self.sessions.get_mut(slot)?.dormant.written()?.remove(filter)?;
        self.counters.dormant_subscriptions -= 1;
        Some(subscription)
    }

    /// Removes an active or dormant subscription.
    pub(super) fn take_subscription(
        &mut self,
        slot: SessionSlot,
        filter: &str,
    ) -> Option<Subscription> {
        match self.sessions.get(slot)?.subscription(filter) {
            Some(at) => self.drop_subscription(slot, at),
            None => self.take_dormant(slot, filter),
        }
    }
}
