//! Rights that a source of identity decides topic by topic.
//!
//! A PUBLISH or SUBSCRIBE without an answer stays at the front of its connection's input, which is
//! paused. A message for the client stays where it waits for the client's window too: in a queue, or
//! behind a cursor. So nothing changes its order, and no other connection waits.

use std::sync::Arc;

use broker_policy::authorizer::after_group;
use broker_policy::{Action, Authorizer, Grants};

use super::{Effect, Engine};
use crate::codec::packet::{Publish, Subscribe};
use crate::connection::{Asked, Connection, ConnectionSlot, PauseReason, TopicAnswer, slot_of};
use crate::engine::hooks::ruled_subscriptions;
use crate::engine::parts::Deliveries;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::trace::Lost;
use crate::hooks::Ruling;
use crate::session::{Delivery, Session, SessionSlot};
use crate::types::{ConnectionId, Millis};

impl Engine {
    /// The client's source decides about the topics that no rule allows: by these `grants`, or else
    /// by [`Effect::Ask`]. Call it before [`authenticated`](Self::authenticated).
    pub fn leave_topics_to_source(&mut self, connection: ConnectionId, grants: Option<Grants>) {
        if let Some(connection) = self.connections.get_mut(connection) {
            connection.asked = Some(Box::new(Asked::new(grants)));
        }
    }

    /// The topic on which the will of a client that waits for its CONNACK would be published.
    #[must_use]
    pub fn will_topic(&self, connection: ConnectionId) -> Option<String> {
        let will = self.connections.get(connection)?.stage.pending()?.will.as_ref()?;
        let topic = will.message.topic();
        Some(self.config.rewritten_topic(topic).unwrap_or_else(|| topic.to_owned()))
    }

    /// Answers [`Effect::Ask`], for each of its topics. What has waited goes on.
    pub fn answered(
        &mut self,
        now: Millis,
        id: ConnectionId,
        action: Action,
        answers: Vec<TopicAnswer>,
    ) {
        let Some(connection) = self.connections.get_mut(id).filter(|state| state.is_open()) else {
            return;
        };
        let (Some(asked), Some(session)) = (&mut connection.asked, connection.session) else {
            return;
        };
        asked.learn(now, action, answers);
        match action {
            Action::Receive => {
                self.pump(now, session);
                self.read_at_once(now, session);
            }
            _ => self.resume(now, id, PauseReason::Authorisation),
        }
    }

    /// As [`Deliveries::source_lets_receive`], for the first message of the session's queue.
    #[cold]
    pub(super) fn source_lets_take_queued(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
    ) -> Option<bool> {
        let message = Arc::clone(&self.sessions.get(slot)?.queue.front()?.message);
        self.deliveries().source_lets_receive(now, connection, message.topic())
    }

    /// Makes sure that each filter has an answer.
    #[cold]
    pub(super) fn ask_about_filters(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        subscribe: &Subscribe<'_>,
        rulings: &[Ruling],
    ) -> Handled {
        let Some(session) = self.sessions.get(slot) else { return Ok(()) };
        let (client, listener) = (&session.authorizer, self.listeners().options_of(slot_of(id)));
        let topics: Vec<Box<str>> = ruled_subscriptions(subscribe, rulings)
            .take(self.config.sessions.subscriptions_max as usize)
            .flatten()
            .map(|one| {
                self.config
                    .own_filter(listener, one.filter)
                    .map_or_else(|| one.filter.into(), String::into_boxed_str)
            })
            .filter(|filter| client.is_asked(Action::Subscribe, filter))
            .flat_map(|filter| {
                let real = after_group(&filter).filter(|it| client.is_asked(Action::Subscribe, it));
                let real = real.map(Box::<str>::from);
                std::iter::once(filter).chain(real)
            })
            .collect();
        let asked = self.connections.get_mut(id).and_then(|state| state.asked.as_mut());
        let Some(asked) = asked else { return Ok(()) };
        if topics.iter().all(|one| asked.answer(now, client, Action::Subscribe, one).is_some()) {
            return Ok(());
        }
        // All of them, because an answer that holds now may have ended when the others come.
        self.effects.push(Effect::Ask { connection: id, action: Action::Subscribe, topics });
        Err(Interrupt::Blocked(PauseReason::Authorisation))
    }
}

impl Connection {
    /// What the source says, or `true` if it has no say. `None`: it is being asked.
    #[cold]
    pub(super) fn source_allows(
        &mut self,
        now: Millis,
        client: &Authorizer,
        action: Action,
        topic: &str,
        effects: &mut Vec<Effect>,
    ) -> Option<bool> {
        let Some(asked) = self.asked.as_mut().filter(|_| client.is_asked(action, topic)) else {
            return Some(true);
        };
        let answer = asked.answer(now, client, action, topic);
        if answer.is_none() && asked.opens(action) {
            effects.push(Effect::Ask { connection: self.id, action, topics: vec![topic.into()] });
        }
        answer
    }

    /// Whether the source has refused a filter of the SUBSCRIBE that is being handled.
    pub(super) fn source_refuses(&self, client: &Authorizer, filter: &str) -> bool {
        self.asked.as_ref().is_some_and(|asked| {
            client.is_asked(Action::Subscribe, filter) && asked.refuses_filter(client, filter)
        })
    }
}

impl Deliveries<'_> {
    /// Queues a message that [is stopped](Asked::stops), of any QoS, unless the source refuses it.
    #[cold]
    pub(super) fn stop_for_source(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
        publish: &Publish<'_>,
        delivery: Option<Delivery>,
    ) {
        let is_first = self.sessions.get(slot).is_some_and(|session| session.queue.is_empty());
        if !is_first || self.source_lets_receive(now, connection, publish.topic) != Some(false) {
            self.enqueue(now, slot, publish, delivery);
        } else {
            self.outputs().tap(|tap| tap.lost(slot, publish, Lost::Denied));
        }
    }

    /// Whether the client's source lets it have a message now. A refusal is counted. `None`: the
    /// message must wait, and the answer has the session pumped.
    #[inline]
    pub(super) fn source_lets_receive(
        &mut self,
        now: Millis,
        connection: ConnectionSlot,
        topic: &str,
    ) -> Option<bool> {
        let Some(connection) =
            self.connections.at_mut(connection).filter(|one| one.asked.is_some())
        else {
            return Some(true);
        };
        let client = &self.sessions.get(connection.session?)?.authorizer;
        let is_allowed =
            connection.source_allows(now, client, Action::Receive, topic, self.effects)?;
        self.counters.dropped.receive_denied += u64::from(!is_allowed);
        Some(is_allowed)
    }
}

impl Asked {
    /// Whether a new message can't be sent at once: others wait, or the source has not allowed it.
    #[cold]
    pub(super) fn stops(&self, now: Millis, session: &Session, topic: &str) -> bool {
        let client = &session.authorizer;
        !session.queue.is_empty()
            || client.is_asked(Action::Receive, topic)
                && self.answer(now, client, Action::Receive, topic) != Some(true)
    }
}
