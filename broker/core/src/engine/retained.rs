//! Proposes retained messages, and sends them to new subscriptions under flow control.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use broker_policy::Action;

use super::durable::Completion;
use super::durable::DiskSpace;
use super::publish::expiry;
use super::{Effect, Engine};
use crate::budget::Owner;
use crate::cluster_state::RetainedJournal;
use crate::codec::packet::Publish;
use crate::connection::slot_of;
use crate::engine::losses::Lost;
use crate::engine::split_borrows::{Deliveries, Lookups, Outputs, Proposals};
use crate::loss_reason::LossReason;
use crate::retained::{RetainedChange, RetainedMessage, RetainedSearch};
use crate::router::{Author, Message};
use crate::session::{Delivery, LazyBox, RetainedCursor, SessionSlot};
use crate::types::{ConnectionId, Millis, ProposalId, QoS};

/// Maximum topics scanned per call for one session.
const SEARCH_TOPICS_MAX: usize = 256;

/// Maximum topics scanned per event-loop iteration across all unfinished lookups.
const PASS_TOPICS_MAX: usize = 4096;

/// Maximum bytes of retained messages queued for a session when it disconnects.
const PARTING_BYTES_MAX: usize = 1024 * 1024;

/// Sessions with an unfinished retained lookup, in order and without duplicates.
#[derive(Debug, Default)]
pub(super) struct Searches {
    sessions: VecDeque<(SessionSlot, u32)>,
    /// When the first lookup was suspended.
    since: Millis,
}

impl Searches {
    /// When to resume the lookups: immediately, in a new iteration.
    pub(super) fn next_resume_at(&self) -> Option<Millis> {
        (!self.sessions.is_empty()).then_some(self.since)
    }
}

impl Engine {
    /// Resumes suspended lookups.
    pub(super) fn continue_retained_lookups(&mut self, now: Millis) {
        let mut budget = PASS_TOPICS_MAX;
        for _ in 0..self.retained_lookups.sessions.len() {
            if budget == 0 {
                break;
            }
            let Some((slot, serial)) = self.retained_lookups.sessions.pop_front() else { break };
            if let Some(session) = self.sessions.get_mut(slot)
                && session.serial == serial
            {
                session.is_searching = false;
                self.lookups().look_up_retained(now, slot, &mut budget);
                self.deliveries().end_new_subscriptions(slot);
            }
        }
        self.retained_lookups.since = now;
    }
}

impl Proposals<'_> {
    /// Converts a retained PUBLISH to its stored form, without an expiry time yet.
    pub(super) fn to_retained_message(
        &self,
        publish: &Publish<'_>,
        author: Option<Author<'_>>,
    ) -> Option<Message> {
        let message = Message::new(publish, Millis::NEVER).ok()?;
        Some(match author {
            Some(_) if self.config.retained.check_source => message.with_author(author),
            Some(it) => message.owned_by(Owner::of(it.client_id, it.username)),
            None => message,
        })
    }

    /// Proposes retaining the [message](Self::to_retained_message), or deleting the topic's retained message
    /// if the payload is empty. [MQTT-3.3.1-5] [MQTT-3.3.1-6]
    pub(super) fn propose_retained(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        message: Option<Message>,
        space: DiskSpace,
    ) -> Option<ProposalId> {
        // A deletion frees space, so it is always allowed.
        if !publish.payload.is_empty()
            && let Some(proposal) = self.reject_if_disk_low(now, space)
        {
            return Some(proposal);
        }
        let message = match publish.payload {
            [] => None,
            _ => {
                let expires_at = self.outputs().retained_expiry(now, publish);
                Some(message?.expiring_at(expires_at))
            }
        };
        self.propose_retained_batches();
        let proposal = self.proposal_ids.next();
        self.durable
            .backlog
            .add_retained(proposal, message.as_ref().map_or(publish.topic.len(), Message::bytes));
        let change = Box::new(RetainedChange { topic: publish.topic.into(), message });
        self.effects.push(Effect::Propose { proposal, change });
        Some(proposal)
    }

    /// Sends one retained message. Returns `false` if the client cannot accept it yet.
    fn try_send_retained(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        cursor: &RetainedCursor,
        message: &RetainedMessage,
    ) -> bool {
        let Some(session) = self.sessions.get(slot) else { return true };
        let is_durable = session.durable.is_some();
        let Some(connection) = session.connection else { return true };
        let Some(mut qos) = self.deliveries().retained_delivery_qos(now, slot, cursor, message)
        else {
            return true;
        };
        let Some(window) = self.connections.at(connection).map(|state| state.send_window) else {
            return true;
        };
        if !self.outputs().has_output_space(connection)
            || qos != QoS::AtMostOnce
                && !self.deliveries().has_window_space(slot, window, message.bytes())
        {
            return false;
        }
        match self.deliveries().provider_allows(now, connection, message.topic()) {
            Some(true) => {}
            Some(false) => {
                let lost = Lost::Queued(message);
                self.deliveries().record_loss(now, slot, LossReason::ReceiveDenied, lost, "");
                return true;
            }
            None => return false,
        }
        if qos != QoS::AtMostOnce && is_durable {
            if self.durable.charge_retained_copy(message.bytes()) {
                if let Some(connection) = self.connections.at_mut(connection) {
                    connection.flow.get_or_insert_default().needs_barrier = true;
                }
                return self.propose_retained_delivery(slot, message, qos, cursor);
            }
            // QoS 0 needs no disk space, but must not overtake an older value in the queue.
            if self.sessions.has_durable_pending(slot) {
                return false;
            }
            qos = QoS::AtMostOnce;
        }
        let delivery = Delivery {
            subscription_ids: cursor.id.map(|id| [id].into()),
            ..Delivery::new(Arc::new(message.clone()), qos, true)
        };
        self.deliveries().start_delivery(now, slot, connection, delivery);
        true
    }
}

impl Deliveries<'_> {
    /// The session's connection, if it has a lookup, capacity, and no earlier message pending.
    fn lookup_connection(&mut self, slot: SessionSlot) -> Option<ConnectionId> {
        let session = self.sessions.get(slot)?;
        if session.retained_cursors.is_empty() || !session.queue.is_empty() {
            return None;
        }
        let id = self.connections.of_session(session)?.id;
        self.outputs().has_output_space(slot_of(id)).then_some(id)
    }

    /// The delivery QoS; `None` if the session must not receive the message.
    fn retained_delivery_qos(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        cursor: &RetainedCursor,
        message: &RetainedMessage,
    ) -> Option<QoS> {
        let session = self.sessions.get(slot)?;
        if !session.authorizer.allows(Action::Receive, message.topic()) {
            self.record_loss(now, slot, LossReason::ReceiveDenied, Lost::Queued(message), "");
            return None;
        }
        Some(self.config.delivery_qos(message.qos(), cursor.options.qos))
    }
}

impl Outputs<'_> {
    /// A retained message's expiry time, from its own interval or the broker's limit.
    pub(super) fn retained_expiry(&mut self, now: Millis, publish: &Publish<'_>) -> Millis {
        let requested = expiry(now, publish);
        let granted = match self.config.retained.expiry_max_seconds {
            0 | u32::MAX => requested,
            seconds => requested.min(now.plus_seconds(seconds)),
        };
        self.counters.limits.retained_expiry += u64::from(granted < requested);
        granted
    }
}

impl Lookups<'_> {
    /// Sends retained messages until the in-flight window or output buffer is full; an
    /// acknowledgement or a write resumes it. A long lookup is spread over several iterations.
    pub(super) fn send_retained(&mut self, now: Millis, slot: SessionSlot) {
        if self.sessions.get(slot).is_some_and(|session| !session.is_searching) {
            let mut budget = SEARCH_TOPICS_MAX;
            self.look_up_retained(now, slot, &mut budget);
        }
    }

    fn look_up_retained(&mut self, now: Millis, slot: SessionSlot, budget: &mut usize) {
        while let Some(connection) = self.deliveries().lookup_connection(slot)
            && let Some(session) = self.sessions.get_mut(slot)
        {
            if session.retained_cursors.front().is_some_and(|it| it.last_change.is_none())
                && self.durable.store().is_some()
            {
                let last_change = self.retained.journal().map_or(0, RetainedJournal::latest);
                return self.order.delay_lookups(self.connections, connection, last_change);
            }
            let Some(mut cursor) = session.retained_cursors.pop_front() else { return };
            let source = self.retained_source(&cursor.filter);
            let after = cursor.after.take();
            let search = source.for_each_match(
                cursor.topic.as_deref().unwrap_or(&cursor.filter),
                after.as_deref(),
                now,
                budget,
                &mut |message| match self.should_skip(slot, &cursor, message, source.journal())
                    || self.proposals().try_send_retained(now, slot, &cursor, message)
                {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                },
            );
            let Some(session) = self.sessions.get_mut(slot) else { return };
            // Filters that match nothing also consume budget.
            *budget = budget.saturating_sub(1);
            if let RetainedSearch::Stopped { after } = search {
                cursor.after = after;
                session.retained_cursors.push_front(cursor);
                if *budget > 0 {
                    return;
                }
            } else if session.retained_cursors.is_empty() {
                session.retained_cursors = LazyBox::default();
            }
            if *budget == 0 {
                self.suspend_retained_lookup(now, slot);
                return;
            }
        }
    }

    fn should_skip(
        &mut self,
        slot: SessionSlot,
        cursor: &RetainedCursor,
        message: &RetainedMessage,
        journal: Option<&RetainedJournal>,
    ) -> bool {
        self.should_withhold(message)
            || self.sessions.get(slot).is_some_and(|it| it.receives_live(cursor, message, journal))
    }

    /// Whether to withhold (and count) a message whose publisher is no longer authorised.
    pub(super) fn should_withhold(&mut self, message: &RetainedMessage) -> bool {
        let is_withheld =
            self.config.retained.check_source && message.has_lost_permission(self.policy);
        self.counters.dropped.retained_withheld += u64::from(is_withheld);
        is_withheld
    }

    fn suspend_retained_lookup(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.retained_cursors.is_empty() || session.is_searching {
            return;
        }
        session.is_searching = true;
        if self.retained_lookups.sessions.is_empty() {
            self.retained_lookups.since = now;
        }
        self.retained_lookups.sessions.push_back((slot, session.serial));
    }

    /// Queues a durable session's outstanding retained messages on disconnect, because the lookup
    /// is not resumed later.
    pub(super) fn queue_remaining_retained(&mut self, now: Millis, slot: SessionSlot) {
        let (mut budget, mut bytes_left) = (PASS_TOPICS_MAX, PARTING_BYTES_MAX);
        while let Some(session) = self.sessions.get_mut(slot)
            && let Some(cursor) = session.retained_cursors.pop_front()
        {
            let topics = cursor.topic.as_deref().unwrap_or(&cursor.filter);
            let (after, source) = (cursor.after.as_deref(), self.retained_source(&cursor.filter));
            let search = source.for_each_match(topics, after, now, &mut budget, &mut |message| {
                let Some(left) = bytes_left.checked_sub(message.bytes()) else {
                    return ControlFlow::Break(());
                };
                bytes_left = left;
                if !self.should_skip(slot, &cursor, message, source.journal())
                    && let Some(qos @ (QoS::AtLeastOnce | QoS::ExactlyOnce)) =
                        self.deliveries().retained_delivery_qos(now, slot, &cursor, message)
                    && self.durable.charge_retained_copy(message.bytes())
                {
                    self.proposals().queue_retained(
                        slot,
                        message,
                        qos,
                        &cursor,
                        Completion::Nothing,
                    );
                }
                ControlFlow::Continue(())
            });
            // Filters that match nothing also consume budget.
            budget = budget.saturating_sub(1);
            if budget == 0 || matches!(search, RetainedSearch::Stopped { .. }) {
                let lost = Lost::Other(Some(&cursor.filter));
                return self.deliveries().record_loss(
                    now,
                    slot,
                    LossReason::RetainedSkipped,
                    lost,
                    "",
                );
            }
        }
    }
}
