//! Keeps the subscriptions that ACLs deny, so that they work again once they are allowed.

use std::sync::Arc;

use super::Engine;
use super::split_borrows::{Membership, Registry, Sharing};
use super::timers::TimerKey;
use crate::session::{Session, SessionSlot, Subscription};
use crate::topic::is_shared;
use crate::types::Millis;

/// The time in which other engines apply the same policy, and withdraw the members that it denies.
const WITHDRAWAL_MILLIS: u64 = 2_000;

impl Engine {
    /// Makes a session's denied subscriptions dormant, and its allowed ones active.
    pub(super) fn recheck_subscriptions(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get(slot) else { return };
        let is_admitted = session.orphan.is_none() && session.is_admitted_by(&self.policy);
        let is_allowed = |it: &&Subscription| {
            is_admitted && session.authorizer.allows_subscription(&it.filter, it.options.qos)
        };
        let allowed = Vec::from_iter(session.dormant.values().filter(is_allowed).cloned());
        let denied = session.subscriptions.iter().filter(|it| !is_allowed(it));
        for filter in Vec::from_iter(denied.map(|it| Arc::clone(&it.filter))) {
            if let Some(subscription) = self.registry().take_subscription(slot, &filter) {
                self.registry().add_dormant(slot, subscription);
                if self.membership().has_active_member(&filter) {
                    self.sharing().redispatch_group_queue(now, slot, &filter);
                } else if let Some(it) = self.sessions.get_mut(slot).filter(|_| is_shared(&filter))
                {
                    let key = TimerKey::Session(slot, it.serial);
                    self.timers.arm(key, now.plus(WITHDRAWAL_MILLIS), &mut it.timer_at);
                }
            }
        }
        self.durable.watch_presence(allowed.iter().map(|it| &*it.filter));
        for subscription in allowed {
            self.registry().add_subscription(slot, subscription);
        }
        self.send_pending(now, slot);
    }
}

impl Sharing<'_> {
    /// Hands a dormant member's messages on to the members that other engines have not withdrawn.
    pub(super) fn reassign_dormant_queue(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get(slot) else { return };
        let served = session.dormant.keys().filter(|it| self.router.in_memory_members(it) > 0);
        for filter in Vec::from_iter(served.cloned()) {
            self.redispatch_group_queue(now, slot, &filter);
        }
    }
}

impl Membership<'_> {
    /// Whether a session's queue waits for a rollback, because all its subscriptions are dormant.
    /// Its denied messages then block nothing, unless another member of a group could take them.
    #[cold]
    pub(super) fn is_queue_dormant(&self, slot: SessionSlot, session: &Session) -> bool {
        !session.dormant.is_empty()
            && self.readers.of_session(slot).next().is_none()
            && !session.dormant.keys().any(|it| self.has_active_member(it))
    }

    /// Whether a filter names a group with a connected member that the policy is known to allow.
    fn has_active_member(&self, key: &str) -> bool {
        let is_allowed =
            |slot| self.sessions.get(slot).is_some_and(|it| it.may_keep_subscription(key));
        is_shared(key)
            && (self.router.has_local_member(key, is_allowed)
                || self
                    .durable
                    .session_store()
                    .is_some_and(|it| it.has_active_member(key, self.policy)))
    }
}

impl Registry<'_> {
    pub(super) fn add_dormant(&mut self, slot: SessionSlot, subscription: Subscription) {
        if let Some(session) = self.sessions.get_mut(slot) {
            session.dormant.insert(Arc::clone(&subscription.filter), subscription);
        }
    }

    pub(super) fn take_dormant(&mut self, slot: SessionSlot, filter: &str) -> Option<Subscription> {
        self.sessions.get_mut(slot)?.dormant.allocated_mut()?.remove(filter)
    }

    /// Removes an active or dormant subscription.
    pub(super) fn take_subscription(
        &mut self,
        slot: SessionSlot,
        filter: &str,
    ) -> Option<Subscription> {
        match self.sessions.get(slot)?.subscription_index(filter) {
            Some(at) => self.drop_subscription(slot, at),
            None => self.take_dormant(slot, filter),
        }
    }
}
