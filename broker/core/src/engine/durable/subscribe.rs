//! SUBSCRIBE and UNSUBSCRIBE for durable sessions. Every reachable node applies the change first;
//! then the local router (for QoS 0) and the advertised filters are updated.

use std::sync::Arc;

use super::super::Engine;
use super::super::subscribe_response::SubscribeResponse;
use super::outcomes::ProposalResult;
use super::{CommitLevel, Completion};
use crate::codec::ReasonCode;
use crate::codec::packet::{Subscribe, Unsubscribe};
use crate::engine::events::Event;
use crate::engine::hooks::{filter_after_hook, subscriptions_after_hooks};
use crate::engine::split_borrows::Proposals;
use crate::engine::streams::StreamResults;
use crate::hooks::HookResult;
use crate::session::{DurableView, SessionSlot, Sessions, Subscription, SubscriptionState};
use crate::state::{Operation, SessionRef};
use crate::topic::is_shared;
use crate::types::{ConnectionId, Millis, PacketId};

/// A SUBSCRIBE that awaits its Raft commit.
#[derive(Debug)]
pub(in crate::engine) struct DurableSubscribe {
    packet_id: PacketId,
    /// Per filter, the subscription to add or the reason code of its rejection.
    filters: Vec<Result<Subscription, ReasonCode>>,
    /// The number for its retained lookups.
    number: u32,
}

/// An UNSUBSCRIBE that awaits its Raft commit.
#[derive(Debug)]
pub(in crate::engine) struct DurableUnsubscribe {
    packet_id: PacketId,
    /// One for each filter.
    filters: Vec<Result<Box<str>, ReasonCode>>,
}

impl Engine {
    /// Proposes the authorised subscriptions of a SUBSCRIBE.
    pub(in crate::engine) fn propose_subscribe(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        subscribe: &Subscribe<'_>,
        (hook_results, served): (&[HookResult], &StreamResults),
    ) {
        let mut filters = Vec::new();
        for (position, filter) in subscriptions_after_hooks(subscribe, hook_results).enumerate() {
            filters.push(match position < self.config.sessions.subscription_limit() {
                true if served.contains_key(&position) => Err(served[&position]),
                true => filter.and_then(|filter| {
                    self.deliveries().check_subscription(
                        now,
                        slot,
                        &filter,
                        subscribe.subscription_id,
                    )
                }),
                // Filters beyond the session's limit are rejected unchecked.
                false => Err(ReasonCode::QuotaExceeded),
            });
        }
        self.deliveries().limit_uncommitted_filters(slot, &mut filters);
        for (position, filter) in subscriptions_after_hooks(subscribe, hook_results).enumerate() {
            if let (Ok(_), Err(code), false) =
                (filter, &filters[position], served.contains_key(&position))
            {
                self.counters.limits.count_subscription(*code);
            }
        }
        let codes =
            filters.iter().map(|it| it.as_ref().err().copied().unwrap_or(ReasonCode::Success));
        self.deliveries().record_subscribe(now, slot, subscribe, (hook_results, served), codes);
        self.proposals().charge_subscribe((id, slot), subscribe.packet_id, &mut filters);
        let subscriptions: Vec<SubscriptionState> =
            filters.iter().flatten().map(subscription_state).collect();
        let Some(session) = self.sessions.get_mut(slot) else { return };
        // The queue receives retained values from the commit on.
        let number = session.begin_subscribe();
        session.begin_upgrades(&subscriptions);
        if let Some((store, new)) = self.durable.store().zip(session.new_subscriptions.as_mut()) {
            new.first_seq = store.sessions().next_seq(session.client_id.as_str());
        }
        let response =
            Box::new(DurableSubscribe { packet_id: subscribe.packet_id, filters, number });
        if self.proposals().has_all_subscriptions(slot, &response) {
            return self.on_durable_subscribed(now, id, *response, ProposalResult::Done);
        }
        self.sessions.mark_subscriptions_stale(slot);
        if let Some(view) = self.sessions.durable_view_mut(slot) {
            view.pending_filters.extend(subscriptions.iter().map(|one| Arc::clone(&one.filter)));
        }
        let Some((client_id, attachment)) = self.sessions.durable_key(slot) else { return };
        let session = SessionRef { client_id: &client_id, attachment };
        let operation = Operation::Subscribe { session, subscriptions };
        self.durable.push_operation(
            &operation,
            Completion::Subscribe(id, response),
            CommitLevel::AppliedEverywhere,
        );
    }

    /// Adds the subscriptions locally once every reachable node has applied them.
    pub(super) fn on_durable_subscribed(
        &mut self,
        now: Millis,
        id: ConnectionId,
        subscribe: DurableSubscribe,
        result: ProposalResult,
    ) {
        if !self.close_unless_committed(now, id, result) {
            return;
        }
        let session = self.connections.get(id).and_then(|connection| connection.session);
        let Some(slot) = session else { return };
        if let Some(DurableView { pending_filters, .. }) = self.sessions.durable_view_mut(slot) {
            // Outcomes arrive in proposal order.
            let count = subscribe.filters.iter().flatten().count();
            *pending_filters = pending_filters.split_off(count.min(pending_filters.len()));
        }
        let mut response = SubscribeResponse::new(subscribe.packet_id);
        for filter in subscribe.filters {
            let subscription = match filter {
                Ok(subscription) => subscription,
                Err(reason_code) => {
                    response.reason_codes.push(reason_code);
                    continue;
                }
            };
            self.events().emit_subscription(now, Event::Subscribed, slot, &subscription);
            let number = self.sessions.get_mut(slot).and_then(|it| it.end_change(&subscription));
            let added = self.registry().add_subscription(slot, subscription);
            response.grant(added, number.unwrap_or(subscribe.number));
        }
        self.start_lookups(now, id, response);
    }

    /// Handles the success or failure of a proposal to leave a group.
    pub(super) fn on_group_leave_result(&mut self, now: Millis, slot: SessionSlot, serial: u32) {
        let session = self.sessions.get_mut(slot).filter(|session| session.serial == serial);
        if let Some(view) = session.and_then(|session| session.durable.as_mut()) {
            view.leaving = view.leaving.saturating_sub(1);
            self.send_pending(now, slot);
        }
    }

    pub(super) fn on_durable_unsubscribed(
        &mut self,
        now: Millis,
        id: ConnectionId,
        unsubscribe: DurableUnsubscribe,
        result: ProposalResult,
    ) {
        if !self.close_unless_committed(now, id, result) {
            return;
        }
        let session = self.connections.get(id).and_then(|connection| connection.session);
        let Some(slot) = session else { return };
        let mut reason_codes = Vec::new();
        for filter in unsubscribe.filters {
            reason_codes.push(match filter {
                Err(reason_code) => reason_code,
                Ok(filter) => match self.registry().take_subscription(slot, &filter) {
                    None => ReasonCode::NoSubscriptionExisted,
                    Some(subscription) => {
                        self.events().emit_subscription(
                            now,
                            Event::Unsubscribed,
                            slot,
                            &subscription,
                        );
                        ReasonCode::Success
                    }
                },
            });
        }
        self.outputs().send_unsuback(id, unsubscribe.packet_id, &reason_codes);
        self.finish_subscription_change(now, id, |flow| &mut flow.unsubscribes);
    }
}

impl Proposals<'_> {
    /// Whether the resumed session already has all these subscriptions, so that no proposal is
    /// needed. Single-broker only: in a cluster, the proposal confirms that all brokers have them.
    fn has_all_subscriptions(&self, slot: SessionSlot, request: &DurableSubscribe) -> bool {
        let is_alone = self.durable.get().is_some_and(|durable| durable.store.is_only_replica());
        let session = self.sessions.get(slot).filter(|_| is_alone);
        session.is_some_and(|session| {
            let is_as_attached = session.durable.as_ref().is_some_and(|view| view.is_unchanged);
            let mut requested = request.filters.iter().flatten();
            is_as_attached
                && requested.all(|one| {
                    session.subscription_index(&one.filter).is_some_and(|at| {
                        session
                            .subscriptions
                            .get(at)
                            .is_some_and(|known| is_same_subscription(known, one))
                    })
                })
        })
    }

    /// Proposes removing subscriptions, including ones that are not yet committed.
    pub(in crate::engine) fn propose_client_unsubscribe(
        &mut self,
        id: ConnectionId,
        slot: SessionSlot,
        unsubscribe: &Unsubscribe<'_>,
        hook_results: &[HookResult],
        served: &StreamResults,
    ) {
        let mut filters: Vec<Result<Box<str>, ReasonCode>> = Vec::new();
        for (position, filter) in unsubscribe.filters.iter().enumerate() {
            let after_hooks = filter_after_hook(filter, hook_results.get(position));
            let filter = match served.get(&position).map_or(after_hooks, |code| Err(*code)) {
                Ok(filter) => filter,
                Err(reason_code) => {
                    filters.push(Err(reason_code));
                    continue;
                }
            };
            let other =
                self.config.effective_filter(self.listeners().options_of_session(slot), filter);
            let filter = other.as_deref().unwrap_or(filter);
            filters.push(match position < self.config.sessions.subscription_limit() {
                true if self.sessions.may_unsubscribe(slot, filter) => Ok(filter.into()),
                true => Err(ReasonCode::NotAuthorized),
                false => Err(ReasonCode::ImplementationSpecificError),
            });
        }
        let packet_id = unsubscribe.packet_id;
        let response = DurableUnsubscribe { packet_id, filters: filters.clone() };
        let requested: Vec<&str> = filters.iter().flatten().map(|filter| &**filter).collect();
        // Use the same `CommitLevel` as SUBSCRIBE, so that it cannot overtake an earlier one.
        let wait = Completion::Unsubscribe(id, Box::new(response));
        self.connections.flow(id).into_iter().for_each(|flow| flow.unsubscribes += 1);
        self.push_unsubscribe(slot, requested, wait, CommitLevel::AppliedEverywhere);
    }

    /// Proposes removing subscriptions. Delivery pauses while a session leaves a group, because its
    /// unsent messages go to other members.
    fn push_unsubscribe(
        &mut self,
        slot: SessionSlot,
        filters: Vec<&str>,
        wait: Completion,
        reach: CommitLevel,
    ) {
        self.sessions.mark_subscriptions_stale(slot);
        let Some((client_id, attachment)) = self.sessions.durable_key(slot) else { return };
        let session = SessionRef { client_id: &client_id, attachment };
        if !filters.iter().any(|filter| is_shared(filter)) {
            let operation = Operation::Unsubscribe { session, filters };
            return self.durable.push_operation(&operation, wait, reach);
        }
        let live = self.registry().live_groups(slot);
        let live = live.iter().map(|key| &**key).filter(|key| filters.contains(key)).collect();
        let Some(held) = self.sessions.get_mut(slot) else { return };
        let serial = held.serial;
        let Some(view) = &mut held.durable else { return };
        view.leaving += 1;
        let sent_to = view.next_seq.saturating_sub(1);
        let operation = Operation::Leave { session, filters, sent_to, live };
        self.durable.push_operation(
            &operation,
            Completion::Leave(slot, serial, Box::new(wait)),
            reach,
        );
    }

    /// Proposes removing a subscription without its client's request.
    pub(in crate::engine) fn propose_unsubscribe(&mut self, slot: SessionSlot, filter: &str) {
        self.push_unsubscribe(slot, vec![filter], Completion::Nothing, CommitLevel::Committed);
    }
}

impl Sessions {
    /// Records that the session's replicated subscriptions may now differ from the local ones.
    fn mark_subscriptions_stale(&mut self, slot: SessionSlot) {
        if let Some(view) = self.durable_view_mut(slot) {
            view.is_unchanged = false;
        }
    }

    fn durable_view_mut(&mut self, slot: SessionSlot) -> Option<&mut DurableView> {
        self.get_mut(slot)?.durable.as_deref_mut()
    }

    /// The client ID and attachment number that identify the session in the replicated state.
    pub(in crate::engine) fn durable_key(&self, slot: SessionSlot) -> Option<(Box<str>, u64)> {
        let session = self.get(slot)?;
        let attachment = session.durable.as_ref()?.attachment;
        Some((session.client_id.as_str().into(), attachment))
    }
}

fn is_same_subscription(one: &Subscription, other: &Subscription) -> bool {
    one.options == other.options && one.id == other.id
}

fn subscription_state(subscription: &Subscription) -> SubscriptionState {
    let Subscription { filter, options, id } = subscription;
    SubscriptionState { filter: Arc::clone(filter), options: *options, id: *id }
}
