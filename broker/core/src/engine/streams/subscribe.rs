//! Handles a SUBSCRIBE with stream filters. The packet stays in the input buffer, and is retried
//! after each wait for Raft:
//!
//! 1. This node catches up. Otherwise `@new` could be in the past, or a new stream unknown.
//! 2. Hooks, identity providers and ACLs check the filters. Groups and durable readers are stored.
//! 3. The readers start, and SUBACK is sent.

use std::borrow::Cow;
use std::collections::BTreeMap;

use broker_admin_api::ClientEventKind;

use super::start::{Plan, Refusal, inner_filter};
use super::{Reader, ReaderCompletion, Readers};
use crate::budget::NameHash;
use crate::codec::ReasonCode;
use crate::codec::packet::{Subscribe, SubscribeFilter};
use crate::connection::{PauseReason, slot_of};
use crate::engine::durable::{DISK_FULL, ProposalResult};
use crate::engine::events::Event;
use crate::engine::hooks::subscriptions_after_hooks;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Streams;
use crate::hooks::HookResult;
use crate::session::SessionSlot;
use crate::state::{ConsumerOperation, GROUP_LIMITS, SessionRef};
use crate::types::{ConnectionId, Millis};

/// Maximum readers per session.
const READERS_MAX: usize = 64;

/// The reason codes of a packet's stream filters, by index.
pub(in crate::engine) type StreamResults = BTreeMap<usize, ReasonCode>;

/// The progress of a SUBSCRIBE with stream filters.
#[derive(Debug, Default)]
pub(super) struct PendingSubscribe {
    /// The number of outstanding operations.
    waits: usize,
    /// Whether the cluster had streams after step 1.
    has_streams: Option<bool>,
    /// The result of step 2 for each filter.
    plans: Option<BTreeMap<usize, Result<Plan, Refusal>>>,
}

impl Readers {
    /// Whether a SUBSCRIBE of the connection waits for the log.
    fn is_proposing(&self, id: ConnectionId) -> bool {
        self.opening.get(&id).is_some_and(|opening| opening.waits > 0)
    }

    pub(in crate::engine) fn on_connection_closed(&mut self, id: ConnectionId) {
        self.opening.remove(&id);
    }
}

impl Streams<'_> {
    /// Step 1. Returns the packet's filters without their prefixes, if any may refer to a stream.
    pub(in crate::engine) fn inner_filters<'a>(
        &mut self,
        id: ConnectionId,
        slot: SessionSlot,
        subscribe: &Subscribe<'a>,
    ) -> Handled<Option<Vec<SubscribeFilter<'a>>>> {
        if !subscribe.filters.iter().any(|one| inner_filter(one.filter, true).is_some()) {
            return Ok(None);
        }
        let store = self.durable.store();
        let has_streams = store.is_some_and(|store| !store.streams().is_empty());
        if store.is_some() && !self.readers.opening.contains_key(&id) {
            self.propose_reader_open(ConsumerOperation::Look, id, 0);
            return Err(Interrupt::Blocked(PauseReason::Stream));
        }
        self.readers.opening.entry(id).or_default().has_streams.get_or_insert(has_streams);
        let inner = subscribe.filters.iter().map(|one| SubscribeFilter {
            filter: self.inner_filter(id, slot, one.filter).unwrap_or(one.filter),
            ..one
        });
        Ok(Some(inner.collect()))
    }

    /// `None` for an ordinary filter, including one subscribed to before any stream existed.
    fn inner_filter<'a>(
        &self,
        id: ConnectionId,
        slot: SessionSlot,
        text: &'a str,
    ) -> Option<&'a str> {
        let inner = inner_filter(text, self.readers.opening.get(&id)?.has_streams?)?;
        let own = self.config.effective_filter(self.listeners().options_of_session(slot), text);
        self.sessions
            .get(slot)?
            .subscription_index(own.as_deref().unwrap_or(text))
            .is_none()
            .then_some(inner)
    }

    /// Steps 2 and 3, for the packet as it was `sent` and with its `inner` filters.
    pub(in crate::engine) fn open_readers(
        &mut self,
        now: Millis,
        (id, slot): (ConnectionId, SessionSlot),
        [sent, inner]: [&Subscribe<'_>; 2],
        hook_results: &[HookResult],
    ) -> Handled<StreamResults> {
        let Some(opening) = self.readers.opening.get(&id) else { return Ok(StreamResults::new()) };
        if opening.plans.is_none() {
            let filters =
                sent.filters.iter().zip(subscriptions_after_hooks(inner, hook_results)).enumerate();
            let count_max = self.config.sessions.subscription_limit();
            let mut remaining =
                READERS_MAX.min(count_max).saturating_sub(self.readers.of_session(slot).count());
            let mut plans = BTreeMap::new();
            for (index, (whole, after_hooks)) in filters.take(count_max) {
                // A filter that a hook rejected is handled like an ordinary one.
                let (Some(_), Ok(after_hooks)) =
                    (self.inner_filter(id, slot, whole.filter), after_hooks)
                else {
                    continue;
                };
                let plan = self.plan_reader(now, slot, sent, whole.filter, &after_hooks).and_then(
                    |plan| {
                        let why = || {
                            format!("the limit is {READERS_MAX} stream subscriptions per session")
                        };
                        let left = remaining.checked_sub(usize::from(!plan.is_existing));
                        remaining = left.ok_or_else(|| (ReasonCode::QuotaExceeded, why()))?;
                        let fits = self.proposals().charge_reader(slot, &plan.state);
                        fits.then_some(plan)
                            .ok_or_else(|| (ReasonCode::QuotaExceeded, DISK_FULL.into()))
                    },
                );
                plan.iter().for_each(|plan| self.propose_reader_plan(id, slot, index, plan));
                plans.insert(index, plan);
            }
            self.readers.opening.entry(id).or_default().plans = Some(plans);
            if self.readers.is_proposing(id) {
                return Err(Interrupt::Blocked(PauseReason::Stream));
            }
        }
        let plans = self.readers.opening.remove(&id).and_then(|it| it.plans).unwrap_or_default();
        if let Some((&index, Err((code, why)))) = plans.iter().find(|(_, plan)| plan.is_err()) {
            // MQTT 3.1.1 has no Reason String.
            let text = sent.filters.iter().nth(index).map_or("", |one| one.filter);
            self.report_reader_problem(slot, text, why.clone());
            if *code != ReasonCode::NotAuthorized {
                self.deliveries().record_rejected_filter(now, slot, text, (*code, why));
            }
            self.events().add_to_timeline(
                now,
                id,
                ClientEventKind::Refused,
                format!("a subscription was refused: {why}"),
            );
            self.connections.set_reason_string(slot_of(id), Some(sent.packet_id), why);
        }
        let codes = plans.into_iter().map(|(index, plan)| match plan {
            Ok(plan) => (index, self.begin_reader(now, slot, plan)),
            Err((code, _)) => (index, code),
        });
        Ok(codes.collect())
    }

    fn propose_reader_plan(
        &mut self,
        id: ConnectionId,
        slot: SessionSlot,
        index: usize,
        plan: &Plan,
    ) {
        let Plan { ref state, is_existing, .. } = *plan;
        if state.selection.group.is_some() && !is_existing {
            let (selection, start) = (state.selection.clone(), state.position);
            let user = NameHash::of_user(self.sessions.author(slot).and_then(|it| it.username));
            let create = ConsumerOperation::CreateFor { selection, start, user };
            self.propose_reader_open(create, id, index);
        }
        if let Some((client_id, attachment)) = self.sessions.durable_key(slot) {
            let session = SessionRef { client_id: &client_id, attachment };
            let reader = Cow::Borrowed(state);
            self.propose_reader_open(
                ConsumerOperation::Open { session, reader, goes_on: is_existing },
                id,
                index,
            );
        }
    }

    fn propose_reader_open(
        &mut self,
        operation: ConsumerOperation<'_>,
        id: ConnectionId,
        index: usize,
    ) {
        self.readers.opening.entry(id).or_default().waits += 1;
        self.propose_consumer(operation, ReaderCompletion::Subscribe(id, index));
    }

    /// Returns whether the SUBSCRIBE can continue.
    pub(super) fn on_reader_open_result(
        &mut self,
        now: Millis,
        id: ConnectionId,
        index: usize,
        is: ProposalResult,
    ) -> bool {
        let Some(opening) = self.readers.opening.get_mut(&id) else { return false };
        opening.waits -= 1;
        if let Some(plans) = opening.plans.as_mut().filter(|_| is == ProposalResult::Full)
            && let Some(Ok(plan)) =
                plans.insert(index, Err((ReasonCode::QuotaExceeded, GROUP_LIMITS.into())))
            && let Some(slot) = self.connections.get(id).and_then(|connection| connection.session)
            && !self.end_reader(now, slot, plan.state.tag.text())
        {
            self.propose_reader_removal(slot, plan.state.tag.text());
        }
        !self.readers.is_proposing(id)
    }

    fn begin_reader(&mut self, now: Millis, slot: SessionSlot, plan: Plan) -> ReasonCode {
        let Plan { state, is_existing, has_begun } = plan;
        self.emit_reader_event(now, Event::Subscribed, slot, &state);
        let code = ReasonCode::granted(state.options.qos);
        match self.readers.find(slot, state.tag.text()) {
            Some((_, reader)) if is_existing => {
                (reader.state.options, reader.state.id) = (state.options, state.id);
            }
            // The reader ended while the packet was blocked.
            None if is_existing => return ReasonCode::UnspecifiedError,
            earlier => {
                if let Some((key, _)) = earlier {
                    self.unload_reader(now, key);
                }
                self.add_reader(slot, Reader::new(state, has_begun));
            }
        }
        code
    }
}
