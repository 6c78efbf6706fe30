//! Validates wills and delayed messages when they become due.

use std::collections::VecDeque;

use broker_admin_api::TraceVerdict;

use super::ValidationState;
use crate::codec::packet::Publish;
use crate::engine::Engine;
use crate::engine::close::WILL;
use crate::engine::durable::RaftAccess;
use crate::engine::publish::{Publisher, Scope, expiry};
use crate::engine::trace::Source;
use crate::feed::Stamp;
use crate::hooks::{HookResult, Ticket};
use crate::router::{Author, Message};
use crate::state::{MessageForm, Operation, WillStorage};
use crate::types::{ClientId, Millis, QoS};
use crate::validation::{Decision, MessageAction, Purpose, ValidationInput};

/// Maximum messages awaiting a hook result. Further delayed messages stay in their store.
const WAITING_MAX: usize = 64;

/// Wills and delayed messages queued for hook results. The session count bounds the wills.
#[derive(Debug, Default)]
pub(super) struct DeferredQueue {
    /// The sequence number of the first entry.
    first: u64,
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    message: Message,
    source: (&'static str, ClientId, Option<Box<str>>),
    decision: Option<Box<Decision>>,
    hook_result: Option<HookResult>,
}

impl Engine {
    /// Validates and publishes an already authorised will or delayed message.
    pub(in crate::engine) fn validate_and_publish(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        publisher: Publisher,
        source: Source<'_>,
    ) {
        let Source(kind, client_id, username) = source;
        let author = Author { client_id, username };
        // Only the replicated state orders a slow will before its client's next messages.
        if self.validation.has_publish_hook(publish.topic)
            && kind == WILL
            && !self.durable.is_cut_off()
            && self.durable.store_deferred(now, publish, author)
        {
            return;
        }
        let date = self.durable.date(now);
        let decision = self.validation.validate_detached(now, date, author, publish, Purpose::Due);
        let DeferredQueue { first, waiting } = &self.validation.deferred;
        let (ticket, is_first) = (Ticket::Due(first + waiting.len() as u64), waiting.is_empty());
        let call_hooks = |validated: &Publish<'_>| {
            let is_seen = self.validation.has_publish_hook(validated.topic);
            is_seen.then(|| {
                self.validation().call_connectionless_hooks(now, ticket, author, validated)
            })
        };
        match Decision::with_validated(decision.as_deref(), now, publish, call_hooks).flatten() {
            None => {
                self.apply_deferred(now, publish, publisher, source, (decision, HookResult::Pass))
            }
            Some(Some(hook_result)) if is_first => {
                self.apply_deferred(now, publish, publisher, source, (decision, hook_result));
            }
            Some(hook_result) => {
                // The message came from a packet, so it fits in one.
                let Ok(message) = Message::new(publish, expiry(now, publish)) else {
                    return;
                };
                let source = (kind, ClientId::new(client_id), username.map(Box::from));
                self.order.departures.delay_reconnect(&source.1);
                self.validation.deferred.waiting.push_back(Waiting {
                    message,
                    source,
                    decision,
                    hook_result,
                });
            }
        }
    }

    /// Whether messages wait for an extension or a commit, and are lost if the engine ends now.
    #[must_use]
    pub fn has_unrouted_messages(&self) -> bool {
        !self.validation.deferred.waiting.is_empty()
            || self.order.departures.has_hooks()
            || !self.order.held.is_empty()
    }

    pub(in crate::engine) fn on_deferred_hook_result(
        &mut self,
        now: Millis,
        number: u64,
        hook_result: HookResult,
    ) {
        let DeferredQueue { first, waiting } = &mut self.validation.deferred;
        if let Some(one) = number.checked_sub(*first).and_then(|at| waiting.get_mut(at as usize)) {
            one.hook_result = Some(hook_result);
        }
        while let Some(one) =
            self.validation.deferred.waiting.pop_front_if(|one| one.hook_result.is_some())
        {
            self.validation.deferred.first += 1;
            let Waiting { message, source: (kind, client_id, username), decision, hook_result } =
                one;
            self.end_hook_delay(now, client_id.clone());
            let (Some(publish), Some(hook_result)) = (message.to_publish_at(now), hook_result)
            else {
                continue;
            };
            let source = Source(kind, client_id.as_str(), username.as_deref());
            self.apply_deferred(
                now,
                &publish,
                Publisher::disconnected(&client_id),
                source,
                (decision, hook_result),
            );
        }
    }

    fn apply_deferred(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        publisher: Publisher,
        source: Source<'_>,
        (decision, hook_result): (Option<Box<Decision>>, HookResult),
    ) {
        let author = Author { client_id: source.1, username: source.2 };
        let input = ValidationInput::of(now, self.durable.date(now), author, publish);
        let Some(decision) = Decision::with_hook_result(
            decision,
            hook_result,
            &input,
            self.validation.validator.as_mut(),
        ) else {
            return self.publish_validated(now, publish, publisher, source, Some(author));
        };
        let Decision { action, extras, .. } = &*decision;
        self.validation().report_failures(
            now,
            &decision,
            &Stamp::of(now, author.client_id, author.username),
            publish,
        );
        // A commit after the partition could follow the client's newer messages.
        let is_best_effort =
            source.0 == WILL && publish.qos == QoS::AtMostOnce && self.durable.is_cut_off();
        match action {
            MessageAction::Pass => {
                self.publish_validated(now, publish, publisher, source, Some(author))
            }
            MessageAction::Changed(validated) => {
                let Some(validated) = self.config.as_packet(now, validated) else { return };
                let why = || decision.describe(publish.topic).to_string();
                self.outputs()
                    .tap(|tap| tap.trace_validated(source, publish, TraceVerdict::None, why));
                let author = (validated.topic == publish.topic).then_some(author);
                self.publish_validated(now, &validated, publisher, source, author);
            }
            MessageAction::Retry
                if !is_best_effort && self.durable.store_deferred(now, publish, author) => {}
            MessageAction::Refuse | MessageAction::Disconnect | MessageAction::Retry => {
                let ((loss, action), why) =
                    (super::loss_of(&decision), || decision.reason().to_string());
                self.deliveries().record_deferred_loss(now, author, loss, (publish.topic, &why()));
                self.outputs().tap(|tap| tap.trace_validated(source, publish, action, why));
            }
        }
        self.publish_additional(now, extras, author);
    }

    /// Publishes the additional messages that validation produced.
    pub(super) fn publish_additional(&mut self, now: Millis, messages: &[Message], of: Author<'_>) {
        let source = Source("a copy published by a schema", of.client_id, of.username);
        for validated in messages {
            if let Some(validated) = self.config.as_packet(now, validated) {
                self.publish_validated(now, &validated, Publisher::Gone(0), source, None);
            }
        }
    }

    /// A retained message has no `author` if validation chose its topic, as no ACL covers that.
    fn publish_validated(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        publisher: Publisher,
        source: Source<'_>,
        author: Option<Author<'_>>,
    ) {
        let scope = if source.0 == WILL { Scope::Will } else { Scope::All };
        let mut proposals = self.proposals();
        if publish.retain {
            let message = proposals.to_retained_message(publish, author);
            proposals.propose_retained(now, publish, message, scope.disk_space());
        }
        self.feeds().feed_broker_message(now, publish, source.1, source.2, scope.disk_space());
        self.outputs().tap(|tap| tap.trace_originated(now, source, publish));
        self.route(now, publish, publisher, scope);
    }
}

impl RaftAccess {
    /// Whether this broker serves without a quorum.
    fn is_cut_off(&self) -> bool {
        self.store().is_some_and(|it| it.wills().storage() == WillStorage::CutOff)
    }

    /// Passes a message to the replicated state, which keeps it until it has a verdict. Returns false
    /// if it cannot.
    fn store_deferred(&mut self, now: Millis, publish: &Publish<'_>, author: Author<'_>) -> bool {
        let has_store = self.store().is_some();
        let Some(Ok(message)) = has_store.then(|| Message::new(publish, expiry(now, publish)))
        else {
            return false;
        };
        let Author { client_id, username } = author;
        let operation =
            Operation::PublishDue { client_id, username, message: MessageForm::of(&message) };
        let mut encoded = Vec::new();
        operation.encode(&mut encoded).then(|| self.propose_accepted(encoded)).is_some()
    }
}

impl ValidationState {
    /// Whether the validation queue can accept another delayed message.
    pub(in crate::engine) fn has_deferred_capacity(&self) -> bool {
        self.deferred.waiting.len() < WAITING_MAX
    }
}
