//! Moves an in-memory session to another engine without losing concurrent publishes.
//!
//! The old engine keeps the subscriptions in an anonymous stub that goes on collecting messages.
//! The new engine subscribes, waits for its filters to propagate, and then fetches these remaining
//! messages (the *remainder*). Before returning them, the old engine broadcasts an empty interest
//! change as a barrier that flushes messages in transit. CONNACK waits for the remainder, which
//! preserves ordering.
//!
//! A message can reach both engines, with any delay between the copies. So the new engine sends a
//! barrier before the fetch, and discards the QoS 2 copies that precede it: the old engine has
//! them, or has delivered them. After the fetch, another barrier flushes the fetched messages' copies.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::split_borrows::Deliveries;
use super::subscribe::Waiting;
use super::{Claim, Effect, Engine, EngineConfig};
use crate::connection::Stage;
use crate::session::{
    Delivery, HandoverItem, RetainedProgress, Session, SessionSlot, SessionState, Sessions,
    SubscriptionState,
};
use crate::types::{ClientId, Millis, QoS};

/// How long the old engine keeps a session's remaining messages, in milliseconds.
const REMAINDER_MILLIS_MAX: u64 = 10_000;

/// A session's slot, and the serial number that detects slot reuse.
type SessionRef = (SessionSlot, u32);

/// The messages and unfinished retained lookups from a session's previous engine.
#[derive(Debug, Default)]
pub(super) struct Remainder {
    deliveries: Vec<Delivery>,
    progress: RetainedProgress,
    /// False if the previous engine could not be asked.
    is_complete: bool,
}

impl Remainder {
    fn new(items: Vec<HandoverItem>) -> Self {
        let mut remainder = Self { is_complete: true, ..Self::default() };
        for item in items {
            match item {
                HandoverItem::Delivery { number, delivery } => {
                    remainder
                        .deliveries
                        .push(Delivery { number, ..Delivery::from_state(delivery) });
                }
                HandoverItem::Retained(unfinished) => remainder.progress = *unfinished,
            }
        }
        remainder
    }
}

/// Handovers in progress, and the message counter used to deduplicate during them.
#[derive(Debug)]
pub(super) struct Handovers {
    /// The stubs of sessions handed to other engines, by claim.
    given: HashMap<Claim, SessionRef>,
    /// Received sessions that still await their remaining messages, by claim.
    fetching: HashMap<Claim, SessionRef>,
    last_number: u64,
}

impl Handovers {
    /// Each engine starts its message numbers in a different range.
    pub(super) fn new(config: &EngineConfig) -> Self {
        let mut hasher = DefaultHasher::new();
        (config.seed, config.node, config.worker).hash(&mut hasher);
        Self { given: HashMap::new(), fetching: HashMap::new(), last_number: hasher.finish() }
    }

    /// Allocates the next message number; 0 for QoS 0.
    #[inline]
    pub(super) const fn next_message_number(&mut self, qos: QoS) -> u64 {
        if matches!(qos, QoS::AtMostOnce) {
            return 0;
        }
        self.last_number = self.last_number.wrapping_add(1);
        self.last_number
    }

    pub(super) fn stub(&self, sessions: &Sessions, claim: Claim) -> Option<SessionSlot> {
        let (slot, serial) = *self.given.get(&claim)?;
        sessions.get(slot).filter(|session| session.serial == serial).map(|_| slot)
    }

    /// Requests the remainder, once all other engines route to this one.
    pub(super) fn fetch_remainder(&self, sessions: &mut Sessions, claim: Claim) -> Effect {
        if let Some(&(slot, serial)) = self.fetching.get(&claim)
            && let Some(session) = sessions.get_mut(slot).filter(|it| it.serial == serial)
            && let Some(handover) = &mut session.handover
        {
            // After a fault this may be the only copy, and QoS 1 allows a duplicate.
            let once = session.queue.iter().filter(|it| it.qos == QoS::ExactlyOnce);
            handover.early = once.filter_map(Delivery::copy_number).collect();
        }
        Effect::FetchRemainder { claim }
    }
}

impl Engine {
    /// Hands the session to the connection that holds `claim`, and closes its current connection
    /// with 0x8E. `None` if there is no session to resume. Messages that arrive during the handover
    /// are available from [`request_remainder`](Self::request_remainder).
    ///
    /// The old connection's will is published unless the session is resumed and the will has a
    /// delay. Spec: MQTT 5.0 sections 3.1.3.2.2 and 3.1.4 [MQTT-3.1.4-3].
    pub fn hand_over_session(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        claim: Claim,
        clean_start: bool,
    ) -> Option<Box<SessionState>> {
        let slot = self.close_for_takeover(now, client_id, clean_start)?;
        if self.sessions.get(slot)?.durable.is_some() {
            return self.registry().take_session(slot);
        }
        let mut state = self.deliveries().export_for_handover(slot, claim)?;
        state.subscriptions.extend(self.streams().export_readers(slot));
        if let Some(session) = self.sessions.get_mut(slot) {
            session.expires_at = now.plus(REMAINDER_MILLIS_MAX);
            self.handovers.given.insert(claim, (slot, session.serial));
        }
        self.check_offline_session(now, slot);
        Some(Box::new(state))
    }

    /// Requests the messages that arrived since the handover, once the new engine's filters have
    /// propagated. The result is an [`Effect::Remainder`].
    pub fn request_remainder(&mut self, claim: Claim) {
        if self.handovers.stub(&self.sessions, claim).is_none() {
            self.effects.push(Effect::Remainder { claim, messages: Vec::new() });
            return;
        }
        let seq = self.router.barrier();
        self.waiting.defer_until_confirmed(seq, Waiting::RemainderComplete { claim });
    }

    /// Marks the remaining messages as complete: all later ones also reach the new engine.
    pub(super) fn mark_handover_complete(&mut self, now: Millis, claim: Claim) {
        let Some(slot) = self.handovers.stub(&self.sessions, claim) else {
            return self.send_remainder(now, claim, Vec::new());
        };
        if let Some(handover) = self.sessions.get_mut(slot).and_then(|s| s.handover.as_mut()) {
            handover.is_backlog_awaited = true;
        }
        self.send_remainder_if_complete(now, slot);
    }

    /// Sends a stub's remaining messages, unless it still awaits those of an earlier handover.
    fn send_remainder_if_complete(&mut self, now: Millis, slot: SessionSlot) {
        let handover = self.sessions.get(slot).and_then(|session| session.handover.as_deref());
        let Some(handover) =
            handover.filter(|state| state.is_backlog_awaited && state.insert_at.is_none())
        else {
            return;
        };
        let Some(claim) = handover.taken_by else { return };
        let progress = self.sessions.get_mut(slot).and_then(Session::take_lookups);
        let messages =
            self.registry().remove_session(slot).map(|session| session.queue.into_inner());
        let deliveries = messages.into_iter().flat_map(|queue| queue.into_deliveries());
        let messages = deliveries.map(|delivery| HandoverItem::Delivery {
            number: delivery.number,
            delivery: delivery.into_state(),
        });
        let messages = messages.chain(progress.map(HandoverItem::Retained)).collect();
        self.send_remainder(now, claim, messages);
    }

    fn send_remainder(&mut self, now: Millis, claim: Claim, messages: Vec<HandoverItem>) {
        self.handovers.given.remove(&claim);
        if self.handovers.fetching.contains_key(&claim) {
            return self.merge_remainder(now, claim, Remainder::new(messages));
        }
        self.effects.push(Effect::Remainder { claim, messages });
    }

    /// Removes a stub whose messages will not be fetched.
    pub(super) fn expire_handover_stub(&mut self, now: Millis, slot: SessionSlot, claim: Claim) {
        self.handovers.given.remove(&claim);
        let left = self.deliveries().take_queued(slot, |_| true);
        self.registry().remove_session(slot);
        self.sharing().redispatch(now, left);
    }

    /// Starts fetching the remaining messages of a session received from this or another engine.
    pub(super) fn begin_remainder_fetch(&mut self, now: Millis, slot: SessionSlot, claim: Claim) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let at = session.queue.len();
        session.handover.get_or_insert_default().insert_at = Some(at);
        self.handovers.fetching.insert(claim, (slot, session.serial));
        if self.handovers.stub(&self.sessions, claim).is_some() {
            // The handover is local, so new messages already reach both stub and session.
            return self.mark_handover_complete(now, claim);
        }
        if self.sessions.filters_of(slot).next().is_none() {
            return self.effects.push(self.handovers.fetch_remainder(&mut self.sessions, claim));
        }
        let seq = self.router.barrier();
        self.waiting.defer_until_confirmed(seq, Waiting::FetchRemainder { claim });
    }

    /// Completes [`Effect::FetchRemainder`]. Pass `None` if the old engine is gone.
    pub fn on_remainder(&mut self, now: Millis, claim: Claim, messages: Option<Vec<HandoverItem>>) {
        let remainder = messages.map(Remainder::new).unwrap_or_default();
        if remainder.deliveries.is_empty() {
            return self.merge_remainder(now, claim, remainder);
        }
        let seq = self.router.barrier();
        self.waiting.defer_until_confirmed(
            seq,
            Waiting::MergeRemainder { claim, remainder: Box::new(remainder) },
        );
    }

    /// Inserts the remainder into the session's queue, and resumes the session.
    pub(super) fn merge_remainder(&mut self, now: Millis, claim: Claim, remainder: Remainder) {
        let Some((slot, serial)) = self.handovers.fetching.remove(&claim) else { return };
        let session = self.sessions.get_mut(slot).filter(|session| session.serial == serial);
        let Some(session) = session else { return };
        let Some(handover) = &mut session.handover else { return };
        let (insert_at, given) = (handover.insert_at.take(), handover.taken_by);
        let early =
            if remainder.is_complete { std::mem::take(&mut handover.early) } else { Vec::new() };
        if given.is_none() {
            session.handover = None;
        }
        if !remainder.deliveries.is_empty() || !early.is_empty() {
            let (messages, bytes) = (session.queue.len() as u64, session.queue.bytes() as u64);
            session.queue.add_unique(insert_at.unwrap_or(usize::MAX), remainder.deliveries, early);
            let counters = &mut self.counters;
            counters.queued_messages =
                counters.queued_messages + session.queue.len() as u64 - messages;
            counters.queued_bytes = counters.queued_bytes + session.queue.bytes() as u64 - bytes;
        }
        let connection = session.connection;
        session.resume_lookups(remainder.progress);
        self.sessions.charge_all(slot);
        if given.is_some() {
            return self.send_remainder_if_complete(now, slot);
        }
        let connection = connection.and_then(|slot| self.connections.at(slot));
        match connection.map(|connection| (connection.id, &connection.stage)) {
            Some((id, Stage::Settling(_))) => self.finish_connect(now, id),
            Some(_) => self.send_pending(now, slot),
            None => self.sharing().redispatch_queued(now, slot),
        }
    }
}

impl Deliveries<'_> {
    fn export_for_handover(&mut self, slot: SessionSlot, claim: Claim) -> Option<SessionState> {
        let session = self.sessions.get_mut(slot)?;
        let handover = session.handover.get_or_insert_default();
        // Messages after `insert_at` must stay behind those still due from an earlier handover.
        let queue = session.queue.take_first(handover.insert_at.unwrap_or(usize::MAX));
        handover.taken_by = Some(claim);
        handover.insert_at = handover.insert_at.map(|_| 0);
        self.durable.drop_will(session);
        session.will_at = Millis::NEVER;
        let (in_flight, next_packet_id) =
            std::mem::take(&mut session.in_flight).into_inner().into_state();
        let subscriptions = session.all_subscriptions().map(|subscription| SubscriptionState {
            filter: subscription.filter.clone(),
            options: subscription.options,
            id: subscription.id,
        });
        self.counters.queued_messages -= queue.len() as u64;
        self.counters.queued_bytes -= queue_bytes(&queue);
        let state = SessionState {
            client_id: session.client_id.clone(),
            username: session.identity.username.clone(),
            expiry_seconds: session.expiry_seconds,
            subscriptions: subscriptions.collect(),
            in_flight,
            next_packet_id,
            queue: queue.into_iter().map(Delivery::into_state).collect(),
            inbound_qos2: std::mem::take(&mut session.inbound_qos2).to_state(),
        };
        self.count_in_flight(slot);
        self.sessions.release_client_id(slot);
        self.counters.sessions = self.sessions.len() as u64;
        Some(state)
    }
}

impl Sessions {
    /// Whether messages are still due from the session's previous engine.
    pub(super) fn awaits_remainder(&self, slot: SessionSlot) -> bool {
        let handover = self.get(slot).and_then(|session| session.handover.as_deref());
        handover.is_some_and(|handover| handover.insert_at.is_some())
    }
}

fn queue_bytes(queue: &[Delivery]) -> u64 {
    queue.iter().map(|delivery| delivery.message.bytes() as u64).sum()
}
