//! Per-topic authorisation by an external identity provider.
//!
//! A PUBLISH or SUBSCRIBE that awaits a decision stays in the input buffer and pauses its
//! connection. An outbound message stays in its queue or behind its cursor, as it does when the
//! in-flight window is full. This preserves ordering and blocks no other connection.

use std::sync::Arc;

use broker_policy::authorizer::after_group;
use broker_policy::{Action, Authorizer, Grants};

use super::{Effect, Engine};
use crate::codec::packet::{Publish, Subscribe};
use crate::connection::{
    Connection, ConnectionSlot, PauseReason, TopicAuthCache, TopicDecision, slot_of,
};
use crate::engine::hooks::ruled_subscriptions;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Deliveries;
use crate::engine::trace::TracedDrop;
use crate::hooks::HookResult;
use crate::session::{Delivery, Session, SessionSlot};
use crate::types::{ConnectionId, Millis};

impl Engine {
    /// Delegates topics that no ACL allows to the client's identity provider, using `grants` or
    /// else [`Effect::Ask`]. Call it before [`authenticated`](Self::authenticated).
    pub fn leave_topics_to_source(&mut self, connection: ConnectionId, grants: Option<Grants>) {
        if let Some(connection) = self.connections.get_mut(connection) {
            connection.asked = Some(Box::new(TopicAuthCache::new(grants)));
        }
    }

    /// The effective will topic of a client that awaits CONNACK.
    #[must_use]
    pub fn will_topic(&self, connection: ConnectionId) -> Option<String> {
        let will = self.connections.get(connection)?.stage.pending()?.will.as_ref()?;
        let topic = will.message.topic();
        Some(self.config.rewritten_topic(topic).unwrap_or_else(|| topic.to_owned()))
    }

    /// Completes [`Effect::Ask`] with a decision per topic, and resumes the blocked work.
    pub fn answered(
        &mut self,
        now: Millis,
        id: ConnectionId,
        action: Action,
        answers: Vec<TopicDecision>,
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

    /// Requests decisions unless every filter already has one.
    #[cold]
    pub(super) fn ask_about_filters(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        subscribe: &Subscribe<'_>,
        hook_results: &[HookResult],
    ) -> Handled {
        let Some(session) = self.sessions.get(slot) else { return Ok(()) };
        let (client, listener) = (&session.authorizer, self.listeners().options_of(slot_of(id)));
        let topics: Vec<Box<str>> = ruled_subscriptions(subscribe, hook_results)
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
        // Request all filters, because a cached decision may expire before the others arrive.
        self.effects.push(Effect::Ask { connection: id, action: Action::Subscribe, topics });
        Err(Interrupt::Blocked(PauseReason::Authorisation))
    }
}

impl Connection {
    /// The provider's decision, or `true` if none is needed. `None`: a request is pending.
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

    /// Whether the identity provider denied a filter of the current SUBSCRIBE.
    pub(super) fn source_refuses(&self, client: &Authorizer, filter: &str) -> bool {
        self.asked.as_ref().is_some_and(|asked| {
            client.is_asked(Action::Subscribe, filter) && asked.refuses_filter(client, filter)
        })
    }
}

impl Deliveries<'_> {
    /// Queues a [blocked](TopicAuthCache::stops) message of any QoS, unless the provider denies it.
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
            self.outputs().tap(|tap| tap.lost(slot, publish, TracedDrop::Denied));
            if let Some(Delivery { share, message, .. }) = delivery {
                self.connections.decline(now, share.as_ref(), || Some(message));
            }
        }
    }

    /// Whether the identity provider allows this delivery. Denials are counted. `None`: the
    /// decision is pending, and delivery resumes when it arrives.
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

impl TopicAuthCache {
    /// Whether a new message must wait, behind earlier ones or for the provider's approval.
    #[cold]
    pub(super) fn stops(&self, now: Millis, session: &Session, topic: &str) -> bool {
        let client = &session.authorizer;
        !session.queue.is_empty()
            || client.is_asked(Action::Receive, topic)
                && self.answer(now, client, Action::Receive, topic) != Some(true)
    }
}
