//! Restores, moves and removes stream readers with their sessions, and reports their errors.

use std::sync::Arc;

use broker_admin_api::ClientEventKind;

use super::{Key, Reader, StreamResults, Turn, WaitFor};
use crate::codec::ReasonCode;
use crate::codec::packet::Unsubscribe;
use crate::engine::Effect;
use crate::engine::durable::RaftAccess;
use crate::engine::events::Event;
use crate::engine::reason::Fault;
use crate::engine::split_borrows::Streams;
use crate::hooks::HookResult;
use crate::session::{SessionSlot, Subscription, SubscriptionState};
use crate::state::ReaderState;
use crate::types::{ConnectionId, Millis};

/// Marks a reader encoded as a subscription for a handover. Earlier versions read that format too,
/// so it cannot gain a field.
const PACKED: char = '\0';

const GONE: &str = "the subscribed stream or consumer group was deleted";

const STUCK: &str = "this consumer group member accepted no message within the timeout: \
    acknowledge each message";

impl Streams<'_> {
    /// Extracts a received session's readers from `subscriptions` and restores them.
    pub(in crate::engine) fn restore_readers(
        &mut self,
        slot: SessionSlot,
        subscriptions: &mut Vec<SubscriptionState>,
    ) {
        let packed = subscriptions.extract_if(.., |it| it.filter.starts_with(PACKED));
        let mut states: Vec<ReaderState> =
            packed.filter_map(|it| serde_json::from_str(&it.filter[1..]).ok()).collect();
        if let Some(session) = self.sessions.get(slot).filter(|session| session.durable.is_some())
            && let Some(store) = self.durable.store()
        {
            states = store.consumers().readers_of(session.client_id.as_str());
        }
        states.into_iter().for_each(|state| self.add_reader(slot, Reader::new(state, true)));
    }

    /// Removes and encodes an offline in-memory session's readers for a handover.
    pub(in crate::engine) fn export_readers(
        &mut self,
        slot: SessionSlot,
    ) -> Vec<SubscriptionState> {
        let pack = |state: &ReaderState| {
            let filter = format!("{PACKED}{}", serde_json::to_string(state).ok()?).into();
            Some(SubscriptionState { filter, options: state.options, id: state.id })
        };
        let packed = self.readers.of_session(slot).filter_map(pack).collect();
        self.drop_readers(slot);
        packed
    }

    /// Drops the readers of a session that leaves this engine.
    pub(in crate::engine) fn drop_readers(&mut self, slot: SessionSlot) {
        for key in self.readers.keys(slot) {
            self.take_reader(key);
        }
    }

    pub(super) fn add_reader(&mut self, slot: SessionSlot, reader: Reader) {
        self.readers.insert(slot, reader);
        self.counters.stream_readers = self.readers.len();
    }

    fn take_reader(&mut self, key: Key) -> Option<ReaderState> {
        let reader = self.readers.remove(key)?;
        self.counters.stream_readers = self.readers.len();
        Some(reader.state)
    }

    /// On disconnect, leaves consumer groups and saves durable positions.
    pub(in crate::engine) fn pause_readers(&mut self, now: Millis, slot: SessionSlot) {
        let is_durable = self.sessions.get(slot).is_some_and(|session| session.durable.is_some());
        let mut has_moved = false;
        for key in self.readers.keys(slot) {
            self.leave_group(now, key);
            if is_durable
                && let Some(state) = self.take_reader(key)
                && state.selection.group.is_none()
            {
                self.save_reader_position(slot, &state);
                has_moved |= state.options.qos == crate::types::QoS::AtMostOnce;
            }
        }
        if has_moved {
            // The client's next Attach must not come first.
            self.proposals().submit_batches();
        }
    }

    fn leave_group(&mut self, now: Millis, key: Key) -> Option<()> {
        self.readers.wake(key);
        let reader = self.readers.get_mut(key)?;
        let (mut member, state) = (reader.member.take()?, reader.state.clone());
        self.apply_late_acks(now, &state, &mut member);
        let report = member.take_report(now, &state, true)?;
        self.propose_lease_report(Box::new(report));
        Some(())
    }

    /// Removes a reader from this engine, but not from the replicated state.
    pub(super) fn unload_reader(&mut self, now: Millis, key: Key) -> Option<ReaderState> {
        self.leave_group(now, key);
        self.take_reader(key)
    }

    /// Ends the session's reader with this Topic Filter. False if there is none.
    pub(in crate::engine) fn end_reader(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        text: &str,
    ) -> bool {
        let key = self.readers.find(slot, text).map(|(key, _)| key);
        let Some(state) = key.and_then(|key| self.unload_reader(now, key)) else { return false };
        self.propose_reader_removal(slot, text);
        self.emit_reader_event(now, Event::Unsubscribed, slot, &state);
        true
    }

    /// Handles the stream filters of an UNSUBSCRIBE.
    pub(in crate::engine) fn unsubscribe_readers(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        unsubscribe: &Unsubscribe<'_>,
        hook_results: &[HookResult],
    ) -> StreamResults {
        let mut served = StreamResults::new();
        let filters = unsubscribe.filters.iter().take(self.config.sessions.subscription_limit());
        for (index, text) in filters.enumerate() {
            let Some((_, reader)) = self.readers.find(slot, text) else {
                served.extend(self.unsubscribe_absent_reader(slot, text).map(|code| (index, code)));
                continue;
            };
            if !self.sessions.may_unsubscribe(slot, &reader.state.selection.filter) {
                served.insert(index, ReasonCode::NotAuthorized);
            } else if hook_results.get(index).and_then(HookResult::refusal).is_none() {
                self.end_reader(now, slot, text);
                served.insert(index, ReasonCode::Success);
            }
        }
        served
    }

    /// The UNSUBACK code for a stream that the session does not read; `None` for other filters.
    fn unsubscribe_absent_reader(&self, slot: SessionSlot, text: &str) -> Option<ReasonCode> {
        let inner = super::inner_filter(text, true)
            .and_then(|_| super::inner_filter(text, self.durable.has_streams()))?;
        let listener = self.listeners().options_of_session(slot);
        let real = |text: &str| {
            self.config.effective_filter(listener, text).unwrap_or_else(|| text.into())
        };
        let is_ordinary = self.sessions.get(slot)?.subscription_index(&real(text)).is_some();
        (!is_ordinary).then(|| match self.sessions.may_unsubscribe(slot, &real(inner)) {
            true => ReasonCode::NoSubscriptionExisted,
            false => ReasonCode::NotAuthorized,
        })
    }

    /// Pauses or removes a reader if `next` requires it. Returns a connection that must close.
    pub(super) fn stop_reader(
        &mut self,
        now: Millis,
        key: Key,
        next: WaitFor,
    ) -> Option<(ConnectionId, Fault)> {
        if !matches!(next, WaitFor::Denied(_) | WaitFor::Gone | WaitFor::Stuck) {
            return None;
        }
        let state = self.readers.get_mut(key)?.state.clone();
        let id = self.connections.at(self.sessions.get(key.slot)?.connection?)?.id;
        if next == WaitFor::Gone {
            self.end_reader(now, key.slot, state.tag.text());
        }
        if let WaitFor::Denied(action) = next {
            if self.readers.get_mut(key)?.member.is_some() {
                // This wakes the reader, whose next turn reports the denial.
                self.leave_group(now, key);
                return None;
            }
            self.deliveries().record_denial(now, key.slot, action, &state.selection.filter);
            let why = format!(
                "{} is paused until the client is authorised to read it again",
                state.tag.text()
            );
            self.events().add_to_timeline(now, id, ClientEventKind::Refused, why);
            return None;
        }
        // MQTT has no other way to say that a Subscription has ended.
        let why = if next == WaitFor::Gone { GONE } else { STUCK };
        self.report_reader_problem(key.slot, state.tag.text(), why.into());
        Some((id, Fault::Stream(why)))
    }

    pub(super) fn report_stream_gap(
        &mut self,
        turn: &Turn<'_>,
        reader: &mut ReaderState,
        missed: u64,
    ) {
        reader.position.missed += missed;
        self.counters.stream_readers_overtaken += 1;
        let what = format!("retention removed up to {missed} messages before they were read");
        self.report_reader_problem(turn.key.slot, reader.tag.text(), what);
        self.deliveries().emit_stream_gap(turn.now, turn.key.slot, &reader.selection, missed);
    }

    pub(super) fn report_reader_problem(&mut self, slot: SessionSlot, filter: &str, what: String) {
        let Some(client_id) = self.sessions.get(slot).map(|it| it.client_id.clone()) else {
            return;
        };
        self.effects.push(Effect::ReaderTrouble {
            client_id,
            filter: filter.into(),
            what: what.into(),
        });
    }

    pub(super) fn emit_reader_event(
        &mut self,
        now: Millis,
        event: Event,
        slot: SessionSlot,
        of: &ReaderState,
    ) {
        let subscription =
            Subscription { filter: Arc::from(of.tag.text()), options: of.options, id: of.id };
        self.events().emit_subscription(now, event, slot, &subscription);
    }
}

impl RaftAccess {
    pub(in crate::engine) fn has_streams(&self) -> bool {
        self.store().is_some_and(|store| !store.streams().is_empty())
    }
}
