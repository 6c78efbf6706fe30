//! A session in memory moves to another engine, and misses nothing that is published meanwhile.
//!
//! The engine that gives it away keeps its Subscriptions, under no name, and goes on collecting
//! messages: publishers elsewhere don't know of the new place yet. The new engine subscribes, waits
//! until everybody sends to it too, and then fetches this *rest*. Before the old engine hands it out it
//! lets an empty interest change go round: whatever was sent to it earlier arrives before the answers.
//! For a while a message may come to both engines; its number tells, so it is taken once. CONNACK waits
//! for the rest, so the client gets all messages in order.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::subscribe::Waiting;
use super::{Claim, Effect, Engine, EngineConfig};
use crate::connection::Stage;
use crate::session::{
    Delivery, RestMessage, RetainedProgress, SessionSlot, SessionState, Sessions, SubscriptionState,
};
use crate::types::{ClientId, Millis, QoS};

/// How long the rest of a session is kept for the engine that has it now, in milliseconds.
const REST_MILLIS_MAX: u64 = 10_000;

/// A session's slot, and the serial number that tells it from others there.
type Whose = (SessionSlot, u32);

/// Sessions on the move, and the numbers that tell messages apart meanwhile.
#[derive(Debug)]
pub(super) struct Handovers {
    /// What is left here of sessions, by the claim that they were given away under.
    given: HashMap<Claim, Whose>,
    /// Sessions here whose rest is elsewhere, by their claim.
    fetching: HashMap<Claim, Whose>,
    last_number: u64,
}

impl Handovers {
    /// Numbers of different engines begin far apart.
    pub(super) fn new(config: &EngineConfig) -> Self {
        let mut hasher = DefaultHasher::new();
        (config.seed, config.node, config.worker).hash(&mut hasher);
        Self { given: HashMap::new(), fetching: HashMap::new(), last_number: hasher.finish() }
    }

    /// The number of the next message; 0 for one that nobody waits for.
    #[inline]
    pub(super) const fn number_of(&mut self, qos: QoS) -> u64 {
        if matches!(qos, QoS::AtMostOnce) {
            return 0;
        }
        self.last_number = self.last_number.wrapping_add(1);
        self.last_number
    }
}

impl Engine {
    /// Another connection claims the Client Identifier under `claim`: its connection here, if any, is
    /// closed with 0x8E, and the session leaves this engine. `None` when there is none to go on with.
    /// What is published until everybody knows is to be had by [`give_rest`](Self::give_rest).
    ///
    /// The will of that connection is published unless the session goes on and the will has a
    /// delay. Spec: MQTT 5.0 sections 3.1.3.2.2 and 3.1.4 [MQTT-3.1.4-3].
    pub fn hand_over(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        claim: Claim,
        clean_start: bool,
    ) -> Option<Box<SessionState>> {
        let slot = self.end_connection_of(now, client_id, clean_start)?;
        if self.sessions.get(slot)?.durable.is_some() {
            return self.registry().take_session(slot);
        }
        let mut state = self.give_away(slot, claim)?;
        state.subscriptions.extend(self.pack_readers(slot));
        if let Some(session) = self.sessions.get_mut(slot) {
            session.expires_at = now.plus(REST_MILLIS_MAX);
        }
        self.check_session(now, slot);
        Some(Box::new(state))
    }

    fn give_away(&mut self, slot: SessionSlot, claim: Claim) -> Option<SessionState> {
        let session = self.sessions.get_mut(slot)?;
        let handover = session.handover.get_or_insert_default();
        // What came behind a joint has to stay behind what is still to come.
        let queue = session.queue.take_first(handover.joint.unwrap_or(usize::MAX));
        handover.given = Some(claim);
        handover.joint = handover.joint.map(|_| 0);
        self.durable.drop_will(session);
        session.will_at = Millis::NEVER;
        let whose = (slot, session.serial);
        let (in_flight, next_packet_id) =
            std::mem::take(&mut session.in_flight).into_inner().into_state();
        let subscriptions = session.subscriptions.iter().map(|subscription| SubscriptionState {
            filter: subscription.filter.clone(),
            options: subscription.options,
            id: subscription.id,
        });
        self.counters.queued_messages -= queue.len() as u64;
        self.counters.queued_bytes -= bytes_of(&queue);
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
        self.deliveries().count_in_flight(slot);
        self.sessions.forget_name(slot);
        self.counters.sessions = self.sessions.len() as u64;
        self.handovers.given.insert(claim, whose);
        Some(state)
    }

    /// The engine that has the session now hears all that is published from here on, and asks for what
    /// came here: the answer is [`Effect::Rest`].
    pub fn give_rest(&mut self, claim: Claim) {
        if self.rest_of(claim).is_none() {
            self.effects.push(Effect::Rest { claim, messages: Vec::new() });
            return;
        }
        let seq = self.router.barrier();
        self.wait_for(seq, Waiting::RestIsWhole { claim });
    }

    fn rest_of(&self, claim: Claim) -> Option<SessionSlot> {
        let (slot, serial) = *self.handovers.given.get(&claim)?;
        self.sessions.get(slot).filter(|session| session.serial == serial).map(|_| slot)
    }

    /// Nothing more comes here that the new place does not get.
    pub(super) fn rest_is_whole(&mut self, now: Millis, claim: Claim) {
        let Some(slot) = self.rest_of(claim) else {
            return self.hand_out_rest(now, claim, Vec::new());
        };
        if let Some(handover) = self.sessions.get_mut(slot).and_then(|s| s.handover.as_mut()) {
            handover.is_due = true;
        }
        self.end_rest_if_whole(now, slot);
    }

    /// Gives the rest of a session away, unless it waits for an earlier rest itself.
    fn end_rest_if_whole(&mut self, now: Millis, slot: SessionSlot) {
        let handover = self.sessions.get(slot).and_then(|session| session.handover.as_deref());
        let Some(handover) = handover.filter(|state| state.is_due && state.joint.is_none()) else {
            return;
        };
        let Some(claim) = handover.given else { return };
        let progress = self.take_retained_progress(now, slot);
        let messages =
            self.registry().remove_session(slot).map(|session| session.queue.into_inner());
        let deliveries = messages.into_iter().flat_map(|queue| queue.into_deliveries());
        let messages = deliveries.map(|delivery| RestMessage::Delivery {
            number: delivery.number,
            delivery: delivery.into_state(),
        });
        let messages = messages.chain(progress.map(RestMessage::Retained)).collect();
        self.hand_out_rest(now, claim, messages);
    }

    fn hand_out_rest(&mut self, now: Millis, claim: Claim, messages: Vec<RestMessage>) {
        self.handovers.given.remove(&claim);
        if self.handovers.fetching.contains_key(&claim) {
            return self.rest_fetched(now, claim, messages);
        }
        self.effects.push(Effect::Rest { claim, messages });
    }

    /// Nobody goes on with the session. What is left of it elsewhere ends by itself.
    pub(super) fn discard_rest(&mut self, now: Millis, claim: Claim) {
        if let Some(slot) = self.rest_of(claim) {
            self.forget_rest(now, slot, claim);
        }
    }

    /// Nobody has asked for what is left of a session.
    pub(super) fn forget_rest(&mut self, now: Millis, slot: SessionSlot, claim: Claim) {
        self.handovers.given.remove(&claim);
        let left = self.deliveries().take_queued(slot, |_| true);
        self.registry().remove_session(slot);
        self.redispatch(now, left);
    }

    /// A session came here from another engine, or from an earlier time in this one.
    pub(super) fn begin_fetch(&mut self, now: Millis, slot: SessionSlot, claim: Claim) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let at = session.queue.len();
        session.handover.get_or_insert_default().joint = Some(at);
        self.handovers.fetching.insert(claim, (slot, session.serial));
        self.await_retained_progress(now, slot);
        if self.rest_of(claim).is_some() {
            // It never left this engine: from now on messages come to both.
            return self.rest_is_whole(now, claim);
        }
        let seq = self.router.interest_of(self.sessions.filters_of(slot));
        if seq > self.router.confirmed() {
            self.wait_for(seq, Waiting::FetchRest { claim });
        } else {
            self.effects.push(Effect::FetchRest { claim });
        }
    }

    /// Answers [`Effect::FetchRest`]; with no messages where there is nobody to ask any more.
    pub fn rest_fetched(&mut self, now: Millis, claim: Claim, messages: Vec<RestMessage>) {
        let (mut rest, mut progress) = (Vec::new(), RetainedProgress::default());
        for message in messages {
            match message {
                RestMessage::Delivery { number, delivery } => {
                    rest.push(Delivery { number, ..Delivery::from_state(delivery) });
                }
                RestMessage::Retained(unfinished) => progress = *unfinished,
            }
        }
        self.join_rest(now, claim, rest, progress);
    }

    fn join_rest(
        &mut self,
        now: Millis,
        claim: Claim,
        rest: Vec<Delivery>,
        progress: RetainedProgress,
    ) {
        let Some((slot, serial)) = self.handovers.fetching.remove(&claim) else { return };
        let session = self.sessions.get_mut(slot).filter(|session| session.serial == serial);
        let Some(session) = session else { return };
        let Some(handover) = &mut session.handover else { return };
        let (joint, given) = (handover.joint.take(), handover.given);
        if given.is_none() {
            session.handover = None;
        }
        if !rest.is_empty() {
            let (messages, bytes) = (session.queue.len() as u64, session.queue.bytes() as u64);
            session.queue.join(joint.unwrap_or(usize::MAX), rest);
            let counters = &mut self.counters;
            counters.queued_messages =
                counters.queued_messages + session.queue.len() as u64 - messages;
            counters.queued_bytes = counters.queued_bytes + session.queue.bytes() as u64 - bytes;
        }
        let connection = session.connection;
        self.resume_retained(now, slot, progress);
        if given.is_some() {
            return self.end_rest_if_whole(now, slot);
        }
        let connection = connection.and_then(|slot| self.connections.at(slot));
        match connection.map(|connection| (connection.id, &connection.stage)) {
            Some((id, Stage::Settling(_))) => self.finish_connect(now, id),
            Some(_) => self.pump(now, slot),
            None => self.share_queued(now, slot),
        }
    }
}

impl Sessions {
    /// Whether messages are still to come from where the session was.
    pub(super) fn awaits_rest(&self, slot: SessionSlot) -> bool {
        let handover = self.get(slot).and_then(|session| session.handover.as_deref());
        handover.is_some_and(|handover| handover.joint.is_some())
    }
}

fn bytes_of(queue: &[Delivery]) -> u64 {
    queue.iter().map(|delivery| delivery.message.bytes() as u64).sum()
}
