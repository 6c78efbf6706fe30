//! Handles SUBSCRIBE and UNSUBSCRIBE, and defers responses until filters have propagated.
//!
//! Spec: MQTT 5.0 sections 3.8 to 3.11.

use std::collections::BTreeMap;

use broker_config::OnDenial;
use broker_policy::Action;

use super::events::Event;
use super::hooks::{filter_after_hook, subscriptions_after_hooks};
use super::listener_restrictions::ListenerRules as _;
use super::subscribe_response::{Added, SubscribeResponse};
use super::{Claim, Engine, InterestSeq};

use crate::codec::packet::{
    Packet, ReasonCodes, SubAck, Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions,
    UnsubAck, Unsubscribe,
};
use crate::codec::{ReasonCode, UserProperties};
use crate::connection::slot_of;
use crate::engine::receive::Handled;
use crate::engine::split_borrows::{Deliveries, Outputs, Registry};
use crate::hooks::{HookEvent, HookResult};
use crate::router::Subscriber;
use crate::session::{SessionSlot, Sessions, Subscription};
use crate::topic::{TopicFilter, is_shared};
use crate::types::{ConnectionId, Millis, PacketId, QoS, SubscriptionId};

/// An action deferred until all peers have confirmed a subscription interest change.
#[derive(Debug)]
pub(super) enum Waiting {
    ConnAck {
        connection: ConnectionId,
    },
    SubAck {
        connection: ConnectionId,
        response: Box<SubscribeResponse>,
    },
    /// Fetch the remaining messages from the session's previous engine.
    FetchRemainder {
        claim: Claim,
    },
    /// Insert the fetched messages into the session's queue.
    MergeRemainder {
        claim: Claim,
        remainder: Box<super::handover::Remainder>,
    },
    /// Mark a handed-over session's remaining messages as complete.
    RemainderComplete {
        claim: Claim,
    },
}

/// The deferred actions, in the order of their interest changes and then of their arrival.
#[derive(Debug, Default)]
pub(super) struct InterestWaiters {
    actions: BTreeMap<(InterestSeq, u64), Waiting>,
    count: u64,
}

impl InterestWaiters {
    pub(super) fn defer_until_confirmed(&mut self, seq: InterestSeq, waiting: Waiting) {
        self.count += 1;
        self.actions.insert((seq, self.count), waiting);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.actions.is_empty()
    }
}

impl Engine {
    pub(super) fn handle_subscribe(
        &mut self,
        now: Millis,
        id: ConnectionId,
        sent: &Subscribe<'_>,
    ) -> Handled {
        let session = self.connections.get(id).and_then(|connection| connection.session);
        let session = session.ok_or(ReasonCode::ProtocolError)?;
        let inner = self.streams().inner_filters(id, session, sent)?;
        let filters = inner.as_deref().map_or(sent.filters, SubscribeFilters::from_slice);
        let subscribe = &Subscribe { filters, ..*sent };
        let mut hook_results = Vec::new();
        if self.connections.is_hook_enabled(|hooks| hooks.subscribe) {
            let filters = subscribe.filters.iter();
            let subjects = filters.map(|one| HookEvent::Subscribe(one.filter, one.options.qos));
            hook_results = self.validation().run_filter_hooks(now, slot_of(id), subjects)?;
        }
        let checked = self.deliveries().check_filters(now, (id, session), subscribe, &hook_results);
        let served = checked.and_then(|()| {
            self.streams().open_readers(now, (id, session), [sent, subscribe], &hook_results)
        });
        if served.is_err() && !hook_results.is_empty() {
            self.connections.client_hooks(slot_of(id)).hook_results =
                std::mem::take(&mut hook_results);
        }
        let served = served?;
        self.connections.flow(id).into_iter().for_each(|flow| flow.subscribes += 1);
        self.connections.set_hook_reason(slot_of(id), subscribe.packet_id, &hook_results);
        if self.sessions.get(session).is_some_and(|session| session.durable.is_some())
            && (served.is_empty() || served.len() < filters.iter().count())
        {
            self.propose_subscribe(now, id, session, subscribe, (&hook_results, &served));
            return Ok(());
        }
        let mut response = SubscribeResponse::new(subscribe.packet_id);
        for (position, filter) in subscriptions_after_hooks(subscribe, &hook_results).enumerate() {
            if let Some(reason_code) = served.get(&position) {
                response.reason_codes.push(*reason_code);
                continue;
            }
            if position >= self.config.sessions.subscription_limit() {
                // Filters beyond the session's limit are rejected unchecked.
                self.counters.limits.subscriptions += 1;

                response.reason_codes.push(ReasonCode::QuotaExceeded);
                continue;
            }
            match filter
                .and_then(|it| self.subscribe_one(now, session, &it, subscribe.subscription_id))
            {
                Ok(added) => response.grant(added, 0),
                Err(reason_code) => {
                    self.counters.limits.count_subscription(reason_code);
                    response.reason_codes.push(reason_code);
                }
            }
        }
        if response.reason_codes.iter().any(|it| it.is_error()) {
            let codes = response.reason_codes.iter().copied();
            self.deliveries().record_subscribe(
                now,
                session,
                subscribe,
                (&hook_results, &served),
                codes,
            );
        }
        self.sessions.number_cursors(session, &mut response.cursors);
        self.start_lookups(now, id, response);
        Ok(())
    }

    pub(super) fn subscribe_one(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        filter: &SubscribeFilter<'_>,
        id: Option<SubscriptionId>,
    ) -> Result<Added, ReasonCode> {
        let subscription = self.deliveries().check_subscription(now, slot, filter, id)?;
        self.events().emit_subscription(now, Event::Subscribed, slot, &subscription);
        Ok(self.registry().add_subscription(slot, subscription))
    }

    /// Removes a session's subscription, and returns whether it existed.
    pub(super) fn remove_subscription(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        filter: &str,
    ) -> bool {
        let Some(subscription) = self.registry().take_subscription(slot, filter) else {
            return false;
        };
        self.events().emit_subscription(now, Event::Unsubscribed, slot, &subscription);
        self.sharing().redispatch_group_queue(now, slot, filter);
        if self.sessions.get(slot).is_some_and(|session| session.durable.is_some()) {
            self.proposals().propose_unsubscribe(slot, filter);
        }
        true
    }

    /// Reports that all other workers and live nodes have the interest changes up to `seq`.
    pub fn on_interest_confirmed(&mut self, now: Millis, seq: InterestSeq) {
        self.router.confirm(seq);
        let later =
            self.waiting.actions.split_off(&(InterestSeq(self.router.confirmed_seq().0 + 1), 0));
        for (_, waiting) in std::mem::replace(&mut self.waiting.actions, later) {
            match waiting {
                Waiting::ConnAck { connection } => self.finish_connect(now, connection),
                Waiting::SubAck { connection, response } => {
                    self.start_lookups(now, connection, *response);
                }
                Waiting::FetchRemainder { claim } => {
                    self.effects.push(self.handovers.fetch_remainder(&mut self.sessions, claim))
                }
                Waiting::MergeRemainder { claim, remainder } => {
                    self.merge_remainder(now, claim, *remainder)
                }
                Waiting::RemainderComplete { claim } => self.mark_handover_complete(now, claim),
            }
        }
    }

    /// Sends SUBACK, followed by the retained messages.
    pub(super) fn send_suback(
        &mut self,
        now: Millis,
        id: ConnectionId,
        response: SubscribeResponse,
    ) {
        let Some(connection) = self.connections.get(id).filter(|state| state.is_open()) else {
            return;
        };
        let session = connection.session;
        let SubscribeResponse { packet_id, reason_codes, cursors, .. } = response;
        let packet = SubAck {
            packet_id,
            reason_string: None,
            user_properties: UserProperties::NONE,
            reason_codes: ReasonCodes::from_slice(&reason_codes),
        };
        self.outputs().send_rejection_ack(slot_of(id), Packet::SubAck(packet), &reason_codes);
        let Some(slot) = session else { return };
        if let Some(session) = self.sessions.get_mut(slot) {
            for cursor in cursors {
                // The subscription may have been removed or revoked meanwhile.
                if session.subscription_index(&cursor.filter).is_some() {
                    session.retained_cursors.restart(cursor);
                }
            }
        }
        self.send_pending(now, slot);
        self.finish_subscription_change(now, id, |flow| &mut flow.subscribes);
        self.deliveries().end_new_subscriptions(slot);
    }

    pub(super) fn handle_unsubscribe(
        &mut self,
        now: Millis,
        id: ConnectionId,
        unsubscribe: &Unsubscribe<'_>,
    ) -> Handled {
        let Some(slot) = self.connections.get(id).and_then(|state| state.session) else {
            return Ok(());
        };
        let mut hook_results = Vec::new();
        if self.connections.is_hook_enabled(|hooks| hooks.unsubscribe) {
            let subjects = unsubscribe.filters.iter().map(HookEvent::Unsubscribe);
            hook_results = self.validation().run_filter_hooks(now, slot_of(id), subjects)?;
            // An MQTT 3 UNSUBACK always means success.
            if !self.connections.version(slot_of(id)).is_v5()
                && hook_results.iter().any(|it| matches!(it, HookResult::Failed(_)))
            {
                return Err(ReasonCode::ImplementationSpecificError.into());
            }
            self.connections.set_hook_reason(slot_of(id), unsubscribe.packet_id, &hook_results);
        }
        let served = self.streams().unsubscribe_readers(now, slot, unsubscribe, &hook_results);
        if self.sessions.get(slot).is_some_and(|session| session.durable.is_some()) {
            self.proposals().propose_client_unsubscribe(
                id,
                slot,
                unsubscribe,
                &hook_results,
                &served,
            );
            return Ok(());
        }
        let mut reason_codes = Vec::new();
        for (position, filter) in unsubscribe.filters.iter().enumerate() {
            // Filters beyond the session's limit are not checked.
            reason_codes.push(match position < self.config.sessions.subscription_limit() {
                true if served.contains_key(&position) => served[&position],
                true => filter_after_hook(filter, hook_results.get(position))
                    .map_or_else(|code| code, |filter| self.unsubscribe_one(now, slot, filter)),
                false => ReasonCode::ImplementationSpecificError,
            });
        }
        self.outputs().send_unsuback(id, unsubscribe.packet_id, &reason_codes);
        Ok(())
    }

    fn unsubscribe_one(&mut self, now: Millis, slot: SessionSlot, filter: &str) -> ReasonCode {
        let other = self.config.effective_filter(self.listeners().options_of_session(slot), filter);
        let filter = other.as_deref().unwrap_or(filter);
        if !self.sessions.may_unsubscribe(slot, filter) {
            return ReasonCode::NotAuthorized;
        }
        match self.remove_subscription(now, slot, filter) {
            true => ReasonCode::Success,
            false => ReasonCode::NoSubscriptionExisted,
        }
    }
}

impl Registry<'_> {
    /// Adds or replaces a Subscription in its session and in the router.
    pub(super) fn add_subscription(
        &mut self,
        slot: SessionSlot,
        subscription: Subscription,
    ) -> Added {
        self.take_dormant(slot, &subscription.filter);
        let session = self.sessions.get(slot);
        let is_connected = session.is_some_and(|session| session.connection.is_some());
        let is_durable = session.is_some_and(|session| session.durable.is_some());
        let subscriber = Subscriber::new(slot, subscription.options, subscription.id);
        let subscriber = subscriber.with_durability(is_durable);
        let (filter, seq) = self.router.subscribe(&subscription.filter, subscriber, is_connected);
        let subscription = Subscription { filter, ..subscription };
        let mut added = Added { subscription: subscription.clone(), is_new: false, seq };
        let Some(session) = self.sessions.get_mut(slot) else { return added };
        let at = session.subscription_index(&subscription.filter);
        let replaced = at.and_then(|at| session.subscriptions.get(at));
        if replaced.is_none_or(|it| it.options.qos != subscription.options.qos) {
            self.order.conflicts.record_subscription(slot, &subscription.filter);
        }
        match at {
            Some(at) => {
                session.subscriptions.replace(at, subscription);
            }
            None => {
                self.counters.shared_subscriptions += u64::from(is_shared(&subscription.filter));
                session.subscriptions.push(subscription);
                self.counters.subscriptions += 1;
                added.is_new = true;
                self.sessions.subscriptions.add(&added.subscription.filter);
            }
        }
        if added.subscription.is_group_membership() {
            self.update_member_window(slot, true);
        }
        added
    }

    /// Takes a Subscription out of its session and of the router.
    pub(super) fn drop_subscription(
        &mut self,
        slot: SessionSlot,
        at: usize,
    ) -> Option<Subscription> {
        let session = self.sessions.get_mut(slot)?;
        let subscription = session.subscriptions.swap_remove(at);
        if let Some(cursors) = session.retained_cursors.allocated_mut() {
            cursors.cancel(&subscription.filter);
        }
        self.router.unsubscribe(&subscription.filter, slot);
        self.sessions.subscriptions.remove(&subscription.filter);
        self.counters.subscriptions -= 1;
        if is_shared(&subscription.filter) {
            self.counters.shared_subscriptions -= 1;
            self.update_member_window(slot, false);
        }
        Some(subscription)
    }
}

impl Deliveries<'_> {
    /// Validates and authorises a filter, and builds its subscription.
    pub(super) fn check_subscription(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        filter: &SubscribeFilter<'_>,
        id: Option<SubscriptionId>,
    ) -> Result<Subscription, ReasonCode> {
        let listener = self.listeners().options_of_session(slot);
        let other = self.config.effective_filter(listener, filter.filter);
        let text = other.as_deref().unwrap_or(filter.filter);
        TopicFilter::parse(text, self.config.mqtt.topic_levels_max as usize)
            .map_err(|_| ReasonCode::TopicFilterInvalid)?;
        let qos = filter.options.qos.min(listener.qos_max());
        let is_refused = self.sessions.get(slot).is_some_and(|session| {
            let connection = self.connections.of_session(session);
            connection.is_some_and(|state| state.provider_denies(&session.authorizer, text, qos))
        });
        if is_refused || !self.sessions.may_subscribe(slot, text, qos) {
            self.counters.subscriptions_denied += 1;
            self.record_denial(now, slot, Action::Subscribe, text);
            return Err(ReasonCode::NotAuthorized);
        }
        let session = self.sessions.get(slot).ok_or(ReasonCode::UnspecifiedError)?;
        let is_new = session.subscription_index(text).is_none();
        if is_new && !self.has_subscription_capacity(text, session.subscription_count(), 0) {
            return Err(ReasonCode::QuotaExceeded);
        }
        // Members would see each device's changes out of order.
        if is_shared(text)
            && self.durable.device_registry(self.config).is_some()
            && text.splitn(3, '/').last().is_some_and(crate::state::is_presence_filter)
        {
            return Err(ReasonCode::SharedSubscriptionsNotSupported);
        }
        self.durable.watch_presence([text]);
        let mut options = SubscriptionOptions { qos, ..filter.options };
        let connection = self.connections.of_session(session);
        if connection.is_some_and(|connection| connection.is_bridge) {
            // A bridge must not get its own messages back, and needs the RETAIN flag preserved.
            // Shared subscriptions do not allow No Local [MQTT-3.8.3-4].
            options.no_local = !is_shared(text);
            options.retain_as_published = true;
        }
        Ok(Subscription { filter: text.into(), options, id })
    }

    /// Awaits the identity provider and applies `mqtt.on_denial`, before any filter is added.
    fn check_filters(
        &mut self,
        now: Millis,
        (id, slot): (ConnectionId, SessionSlot),
        subscribe: &Subscribe<'_>,
        hook_results: &[HookResult],
    ) -> Handled {
        if self.connections.get(id).is_some_and(|it| it.topic_auth.is_some()) {
            self.request_filter_decisions(now, id, slot, subscribe, hook_results)?;
        }
        if self.config.mqtt.on_denial != OnDenial::Disconnect
            || self.sessions.get(slot).is_none_or(|it| it.client_id.is_http())
        {
            return Ok(());
        }
        let count_max = self.config.sessions.subscription_limit();
        for filter in subscriptions_after_hooks(subscribe, hook_results).take(count_max).flatten() {
            if let Err(code @ ReasonCode::NotAuthorized) =
                self.check_subscription(now, slot, &filter, None)
            {
                return Err(code.into());
            }
        }
        Ok(())
    }
}

impl Outputs<'_> {
    pub(super) fn send_unsuback(
        &mut self,
        id: ConnectionId,
        packet_id: PacketId,
        reason_codes: &[ReasonCode],
    ) {
        let packet = UnsubAck {
            packet_id,
            reason_string: None,
            user_properties: UserProperties::NONE,
            reason_codes: ReasonCodes::from_slice(reason_codes),
        };
        self.send_rejection_ack(slot_of(id), Packet::UnsubAck(packet), reason_codes);
    }
}

impl Sessions {
    pub(super) fn may_subscribe(&self, slot: SessionSlot, filter: &str, qos: QoS) -> bool {
        let session = self.get(slot);
        session.is_some_and(|session| session.authorizer.allows_subscription(filter, qos))
    }

    pub(super) fn may_unsubscribe(&self, slot: SessionSlot, filter: &str) -> bool {
        let session = self.get(slot);
        session.is_some_and(|it| it.authorizer.allows(Action::Unsubscribe, filter))
    }
}
