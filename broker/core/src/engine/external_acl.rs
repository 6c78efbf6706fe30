//! Per-topic authorisation by an external identity provider.
//!
//! A PUBLISH or SUBSCRIBE that awaits a decision stays in the input buffer and pauses its
//! connection. An outbound message stays in its queue or behind its cursor, as it does when the
//! in-flight window is full. This preserves ordering and blocks no other connection.

use std::sync::Arc;

use broker_policy::{Action, Authorizer, Grants};

use super::{Effect, Engine};
use crate::codec::packet::{Publish, Subscribe};
use crate::connection::{
    Access, Connection, ConnectionSlot, PauseReason, TopicAuthCache, TopicAuthRequest,
    TopicDecision, slot_of,
};
use crate::engine::hooks::subscriptions_after_hooks;
use crate::engine::listener_restrictions::ListenerRules as _;
use crate::engine::losses::Lost;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Deliveries;
use crate::hooks::HookResult;
use crate::loss_reason::LossReason;
use crate::session::{Delivery, Session, SessionSlot, Subscription, Subscriptions};
use crate::state::ReaderState;
use crate::topic::matches;
use crate::types::{ConnectionId, Millis, QoS};

impl Engine {
    /// Delegates topics that no ACL allows to the client's identity provider, using `grants` or
    /// else [`Effect::AuthorizeTopics`]. Call it before [`on_authenticated`](Self::on_authenticated).
    pub fn delegate_acl_to_provider(&mut self, connection: ConnectionId, grants: Option<Grants>) {
        if let Some(connection) = self.connections.get_mut(connection) {
            connection.topic_auth = Some(Box::new(TopicAuthCache::new(grants)));
        }
    }

    /// The effective will topic and flags of a client that awaits CONNACK.
    #[must_use]
    pub fn will_topic(&self, connection: ConnectionId) -> Option<TopicAuthRequest> {
        let will = self.connections.get(connection)?.stage.pending()?.will.as_ref()?;
        let topic = will.message.topic();
        let topic = self.config.rewritten_topic(topic).unwrap_or_else(|| topic.to_owned()).into();
        Some(TopicAuthRequest { topic, qos: will.message.qos(), retain: will.message.retain() })
    }

    /// Completes [`Effect::AuthorizeTopics`] with a decision per topic, and resumes the blocked work.
    pub fn on_acl_response(
        &mut self,
        now: Millis,
        id: ConnectionId,
        action: Action,
        decisions: Vec<TopicDecision>,
    ) {
        let Some(connection) = self.connections.get_mut(id).filter(|state| state.is_open()) else {
            return;
        };
        let (Some(cache), Some(session)) = (&mut connection.topic_auth, connection.session) else {
            return;
        };
        let Some(client) = self.sessions.get(session).map(|it| &it.authorizer) else { return };
        cache.store_decisions(now, client, action, decisions);
        let has_service = client.uses_http_authorizer();
        match action {
            Action::Receive => {
                self.send_pending(now, session);
                self.run_readers_now(now, session);
            }
            _ => {
                if action == Action::Subscribe && has_service {
                    // The new decisions may allow a paused stream reader.
                    self.readers.on_permissions_changed(session);
                }
                self.resume_input(now, id, PauseReason::Authorisation);
            }
        }
    }
}

impl Connection {
    /// The provider's decision on a deferred PUBLISH. `None`: a request is pending.
    #[cold]
    pub(super) fn provider_allows_publish(
        &self,
        now: Millis,
        client: &Authorizer,
        publish: &Publish<'_>,
        effects: &mut Vec<Effect>,
    ) -> Option<bool> {
        let access = Access::publish(client, publish);
        let decision = self.topic_auth.as_ref()?.decision(now, client, access);
        if decision.is_none() {
            let topics = vec![access.to_query()];
            effects.push(Effect::AuthorizeTopics {
                connection: self.id,
                action: Action::Publish,
                topics,
            });
        }
        decision
    }

    /// The provider's decision on a delivery, or `true` if none is needed. `None`: a request is pending.
    #[cold]
    pub(super) fn decide_delivery(
        &mut self,
        effects: &mut Vec<Effect>,
        decide: impl FnOnce(&TopicAuthCache) -> Decision,
    ) -> Option<bool> {
        let Some(cache) = &mut self.topic_auth else { return Some(true) };
        let topics = match decide(cache) {
            Ok(is_allowed) => return Some(is_allowed),
            Err(topics) => topics,
        };
        if cache.begin_delivery_query() {
            effects.push(Effect::AuthorizeTopics {
                connection: self.id,
                action: Action::Receive,
                topics,
            });
        }
        None
    }

    /// Whether the identity provider denied a filter of the current SUBSCRIBE.
    pub(super) fn provider_denies(&self, client: &Authorizer, filter: &str, qos: QoS) -> bool {
        self.topic_auth
            .as_ref()
            .is_some_and(|cache| cache.denies_filter(client, filter, qos) == Some(true))
    }
}

impl Deliveries<'_> {
    /// Queues a [blocked](TopicAuthCache::must_wait) message of any QoS, unless the provider denies it.
    #[cold]
    pub(super) fn queue_for_provider(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
        publish: &Publish<'_>,
        delivery: Option<Delivery>,
    ) {
        let is_first = self.sessions.get(slot).is_some_and(|session| session.queue.is_empty());
        if !is_first || self.provider_allows(now, connection, publish.topic) != Some(false) {
            self.enqueue(now, slot, publish, delivery);
        } else {
            self.record_loss(
                now,
                slot,
                LossReason::ReceiveDenied,
                Lost::Outbound(publish, None),
                "",
            );
            if let Some(Delivery { share, message, .. }) = delivery {
                self.connections.decline(now, share.as_ref(), || Some(message));
            }
        }
    }

    /// Whether the identity provider allows this delivery.  `None`: the
    /// decision is pending, and delivery resumes when it arrives.
    #[inline]
    pub(super) fn provider_allows(
        &mut self,
        now: Millis,
        connection: ConnectionSlot,
        topic: &str,
    ) -> Option<bool> {
        let Some(connection) =
            self.connections.at_mut(connection).filter(|one| one.topic_auth.is_some())
        else {
            return Some(true);
        };
        let (slot, readers) = (connection.session?, self.readers);
        let Session { authorizer, subscriptions, .. } = self.sessions.get(slot)?;
        connection.decide_delivery(self.effects, |cache| {
            cache.decide_receive(now, authorizer, (subscriptions, readers.of_session(slot)), topic)
        })
    }

    /// Whether the client's HTTP authoriser, if any, allows a stream reader's filter on this
    /// connection. `None`: the decision is pending.
    pub(super) fn authorizer_allows_reader(
        &mut self,
        connection: ConnectionSlot,
        reader: &ReaderState,
    ) -> Option<bool> {
        let connection = self.connections.at_mut(connection)?;
        let client = &self.sessions.get(connection.session?)?.authorizer;
        if !client.uses_http_authorizer() {
            return Some(true);
        }
        connection
            .decide_delivery(self.effects, |it| it.allows_any(client, &[reader_filter(reader)]))
    }

    /// As [`Self::provider_allows`], for the first message of the session's queue.
    #[cold]
    pub(super) fn provider_allows_queue_head(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
    ) -> Option<bool> {
        let message = Arc::clone(&self.sessions.get(slot)?.queue.front()?.message);
        self.provider_allows(now, connection, message.topic())
    }

    /// Requests decisions unless every filter already has one.
    #[cold]
    pub(super) fn request_filter_decisions(
        &mut self,
        now: Millis,
        id: ConnectionId,
        slot: SessionSlot,
        subscribe: &Subscribe<'_>,
        hook_results: &[HookResult],
    ) -> Handled {
        let Some(session) = self.sessions.get(slot) else { return Ok(()) };
        let (client, listener) = (&session.authorizer, self.listeners().options_of(slot_of(id)));
        let filters: Vec<(String, QoS)> = subscriptions_after_hooks(subscribe, hook_results)
            .take(self.config.sessions.subscription_limit())
            .flatten()
            .map(|one| {
                let filter = self.config.effective_filter(listener, one.filter);
                (
                    filter.unwrap_or_else(|| one.filter.into()),
                    one.options.qos.min(listener.qos_max()),
                )
            })
            .collect();
        let checks =
            || filters.iter().flat_map(|(filter, qos)| Access::of_filter(client, filter, *qos));
        let cache = self.connections.get(id).and_then(|state| state.topic_auth.as_ref());
        if cache.is_none_or(|cache| checks().all(|it| cache.decision(now, client, it).is_some())) {
            return Ok(());
        }
        let topics = checks().map(Access::to_query).collect();
        // Request all filters, because a cached decision may expire before the others arrive.
        self.effects.push(Effect::AuthorizeTopics {
            connection: id,
            action: Action::Subscribe,
            topics,
        });
        Err(Interrupt::Blocked(PauseReason::Authorisation))
    }
}

/// A cached decision, or the questions that the provider must answer first.
type Decision = Result<bool, Vec<TopicAuthRequest>>;

fn reader_filter(reader: &ReaderState) -> (&str, QoS) {
    (&reader.selection.filter, reader.options.qos)
}

impl TopicAuthCache {
    /// Whether a new message must wait, behind earlier ones or for the provider's approval.
    #[cold]
    pub(super) fn must_wait(&self, now: Millis, session: &Session, topic: &str) -> bool {
        let held = (&session.subscriptions, std::iter::empty());
        !session.queue.is_empty()
            || self.decide_receive(now, &session.authorizer, held, topic) != Ok(true)
    }

    /// The provider's decision on a delivery.
    ///
    /// An HTTP service never authorises deliveries, but must have allowed a matching subscription
    /// or stream reader. That covers resumed sessions, and subscriptions whose ACL has been
    /// removed. Without one, as after UNSUBSCRIBE, the topic itself counts as the filter.
    #[cold]
    pub(super) fn decide_receive<'a>(
        &self,
        now: Millis,
        client: &Authorizer,
        (subscriptions, readers): (
            &Subscriptions<Subscription>,
            impl Iterator<Item = &'a ReaderState>,
        ),
        topic: &str,
    ) -> Decision {
        if !client.uses_http_authorizer() {
            return match client.is_deferred(Action::Receive, topic) {
                true => self
                    .decision(now, client, Access::receive(topic))
                    .ok_or_else(|| vec![topic.into()]),
                false => Ok(true),
            };
        }
        let mut filters: Vec<_> =
            readers.map(reader_filter).filter(|it| matches(it.0, topic)).collect();
        let is_allowed = |it: &Subscription| {
            self.allows_filter(client, (&it.filter, it.options.qos)) == Some(true)
        };
        if filters.is_empty() && subscriptions.any_match(topic, is_allowed) {
            return Ok(true);
        }
        filters.extend(subscriptions.matching(topic).map(|it| (&*it.filter, it.options.qos)));
        if filters.is_empty() {
            filters.push((topic, QoS::AtLeastOnce));
        }
        self.allows_any(client, &filters)
    }

    /// Whether one of the filters is allowed, once all have a decision.
    fn allows_any(&self, client: &Authorizer, filters: &[(&str, QoS)]) -> Decision {
        let known = |any, filter: &(&str, QoS)| Some(self.allows_filter(client, *filter)? || any);
        filters.iter().try_fold(false, known).ok_or_else(|| {
            // Ask about all of them, because the cache may evict the others to store the answers.
            let checks = filters.iter().flat_map(|it| Access::of_filter(client, it.0, it.1));
            let mut requests: Vec<_> = checks.map(Access::to_query).collect();
            requests.sort_unstable();
            requests.dedup();
            requests
        })
    }

    fn allows_filter(&self, client: &Authorizer, (filter, qos): (&str, QoS)) -> Option<bool> {
        Some(!self.denies_filter(client, filter, qos)? && client.allows(Action::Subscribe, filter))
    }
}
