//! Implements the hook interfaces of the engine and the feeds by calling extensions.

use std::collections::HashMap;
use std::fmt;

use broker_cluster::feeds::Validator;
use broker_core::codec::packet::Publish;
use broker_core::hooks::{
    ConnectionInfo, EnabledHooks, HookCall, HookEvent, HookResult, Hooks, Ticket,
};
use broker_core::types::{ClientId, ConnectionId, QoS};
use broker_core::validation::{Decision, Memory, MessageValidator, Purpose};
use broker_extension::{Attributes, Event, Field, Hook, Number, RetriedBy};
use broker_sql::sparkplug::CERTIFICATES;
use futures::executor::block_on;
use tokio::sync::{mpsc, oneshot};

use super::Loaded;
use super::chain::{Chain, Runner};
use super::extension::{DeferredMessages, Outcome, PREFIX};
use super::hook_result::{hook_result, stopped_result};

/// The channel that returns deferred hook results to a worker.
type HookResultSender = mpsc::Sender<(Ticket, HookResult)>;

struct WorkerHooks {
    runner: Runner,
    hook_results: HookResultSender,
    /// The messages of connect hooks, until their connection is accepted or closed.
    deferred_messages: HashMap<ConnectionId, oneshot::Receiver<DeferredMessages>>,
}

impl Loaded {
    /// The hooks of the worker with this number; `None` without extensions.
    pub fn worker_hooks(
        &self,
        worker: usize,
        hook_results: &HookResultSender,
    ) -> Option<Box<dyn Hooks>> {
        let runner = Runner::new(self.chain.clone()?, worker + 1);
        Some(Box::new(WorkerHooks {
            runner,
            hook_results: hook_results.clone(),
            deferred_messages: HashMap::new(),
        }))
    }

    /// Whether any extension, or the one selected by `only`, implements the hook.
    pub fn has_hook(&self, hook: Hook, only: Option<&str>) -> bool {
        let mut all = self.chain.iter().flat_map(|chain| chain.extensions.iter());
        all.any(|it| it.has_hook(hook) && only.is_none_or(|name| it.name() == name))
    }

    /// An event about a connection.
    pub fn connection_event(
        &self,
        hook: Hook,
        link: ConnectionInfo<'_>,
        memory: Option<&mut Memory>,
    ) -> Box<Event> {
        let mut event = Event::new(hook);
        if let Some(chain) = &self.chain {
            set_client_fields(chain, &mut event, link, memory);
        }
        event
    }
}

#[inline]
fn set_client_fields(
    chain: &Chain,
    event: &mut Event,
    link: ConnectionInfo<'_>,
    memory: Option<&mut Memory>,
) {
    let listener = chain.platform.env.config.listeners.get(usize::from(link.listener));
    event.address = link.address;
    event.set(Field::Listener, listener.map(|listener| &listener.name));
    event.set(Field::Certificate, link.certificate_name);
    event.set_number(Number::Protocol, Some(link.version.level()));
    if let Some(memory) = memory {
        let kept = memory.get_or_insert_with(|| Box::new(Attributes::default()));
        event.attributes = kept.downcast_ref().cloned();
    }
}

#[inline]
pub(super) fn set_event_fields(event: &mut Event, subject: HookEvent<'_>) {
    match subject {
        HookEvent::Publish(publish) => {
            event.reset(Hook::Publish);
            event.set_message(publish);
        }
        HookEvent::Deliver(publish) => {
            event.reset(Hook::Deliver);
            event.set_message(publish);
            if publish.qos != QoS::AtMostOnce {
                event.retried_by = RetriedBy::Broker;
            }
        }
        HookEvent::Connect(clean_start, keep_alive) => {
            event.reset(Hook::Connect);
            event.set_number(Number::CleanStart, Some(clean_start));
            event.set_number(Number::KeepAlive, Some(keep_alive));
        }
        HookEvent::Subscribe(filter, qos) => {
            event.reset(Hook::Subscribe);
            event.set(Field::Topic, Some(filter));
            event.set_number(Number::Qos, Some(qos.as_u8()));
        }
        HookEvent::Unsubscribe(filter) => {
            event.reset(Hook::Unsubscribe);
            event.set(Field::Topic, Some(filter));
        }
        HookEvent::Disconnect(reason) => {
            event.reset(Hook::Disconnect);
            event.set(Field::Reason, Some(reason));
        }
    }
}

impl Hooks for WorkerHooks {
    fn interest(&self) -> EnabledHooks {
        let chain = &self.runner.chain;
        let delivering = chain.extensions.iter().filter(|it| it.has_hook(Hook::Deliver));
        let filters = delivering.flat_map(|it| match &it.setup.spec.topics[..] {
            [] => vec!["#".to_owned()],
            topics => topics.to_vec(),
        });
        let may_match_birth =
            |it: &String| ["spBv1.0/", "+/", "#"].iter().any(|start| it.starts_with(start));
        let births =
            filters.clone().filter(may_match_birth).map(|it| format!("{CERTIFICATES}{it}"));
        EnabledHooks {
            authenticate: chain.has_hook(Hook::Authenticate),
            connect: chain.has_hook(Hook::Connect),
            subscribe: chain.has_hook(Hook::Subscribe),
            unsubscribe: chain.has_hook(Hook::Unsubscribe),
            disconnect: chain.has_hook(Hook::Disconnect),
            deliver: filters.chain(births).collect(),
            memory: chain.extensions.iter().any(|it| it.setup.spec.allow.attributes),
        }
    }

    fn sees(&self, topic: &str) -> bool {
        self.runner.chain.matches_topic(topic)
    }

    fn ask(
        &mut self,
        question: &HookCall<'_>,
        memory: Option<&mut Memory>,
    ) -> (Option<HookResult>, u64) {
        let Runner { chain, event, .. } = &mut self.runner;
        set_event_fields(event, question.subject);
        event.set(Field::ClientId, Some(question.client_id));
        event.set(Field::Username, question.username);
        event.is_shared = question.is_shared;
        if let Some(link) = question.connection {
            set_client_fields(chain, event, link, memory);
        }
        let mut steps = event.byte_size() as u64 / 8;
        let job = match self.runner.run_inline(question.is_over_budget, &mut steps) {
            Ok(conclusion) => {
                return (Some(hook_result(&self.runner.event, conclusion, question.now)), steps);
            }
            Err(job) => job,
        };
        let (hook_results, ticket, now) =
            (self.hook_results.clone(), question.ticket, question.now);
        let announcement = match ticket {
            Ticket::Connect(id) if question.client_id != ClientId::HTTP => {
                let (sender, receiver) = oneshot::channel();
                self.deferred_messages.insert(id, receiver);
                Some(sender)
            }
            _ => None,
        };
        self.runner.chain.platform.threads.spawn(async move {
            let mut deferred = Vec::new();
            let (event, conclusion) =
                job.finish(announcement.is_some().then_some(&mut deferred)).await;
            let hook_result = hook_result(&event, conclusion, now);
            match announcement.filter(|_| hook_result.refusal().is_none()) {
                Some(sender) => _ = sender.send(deferred),
                None => _ = publish_deferred(deferred).await,
            }
            // The worker may have ended.
            let _ = hook_results.send((ticket, hook_result)).await;
        });
        (None, steps)
    }

    fn announce(&mut self, id: ConnectionId, is_accepted: bool) -> bool {
        let messages = self.deferred_messages.remove(&id).and_then(|mut it| it.try_recv().ok());
        let Some(messages) = messages.filter(|it| is_accepted && !it.is_empty()) else {
            return false;
        };
        let hook_results = self.hook_results.clone();
        self.runner.chain.platform.threads.spawn(async move {
            let _ =
                hook_results.send((Ticket::Announce(id), publish_deferred(messages).await)).await;
        });
        true
    }
}

async fn publish_deferred(messages: DeferredMessages) -> HookResult {
    for (extension, publications) in messages {
        if !extension.publish_deferred(publications).await {
            return stopped_result(extension.name(), Hook::Connect, Outcome::Unavailable);
        }
    }
    HookResult::Pass
}

impl fmt::Debug for WorkerHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.runner.chain.extensions.iter().map(|it| it.name())).finish()
    }
}

impl Chain {
    fn matches_topic(&self, topic: &str) -> bool {
        self.extensions.iter().any(|it| it.has_hook(Hook::Publish) && it.setup.matches_topic(topic))
    }
}

/// Builds a batch's validator, which runs schemas and then extensions, for threads that may block.
pub(super) fn build_validator(
    mut schemas: Option<Box<dyn MessageValidator>>,
    chain: Option<Chain>,
) -> Validator {
    let mut runner = chain.map(|chain| Runner::new(chain, 0));
    Box::new(move |arrival, stamp| {
        let decision = schemas.as_mut().and_then(|schemas| schemas.decide(arrival));
        let ask = |publish: &Publish<'_>| {
            let Some(runner) = runner.as_mut().filter(|it| it.chain.matches_topic(publish.topic))
            else {
                return HookResult::Pass;
            };
            let event = &mut runner.event;
            set_event_fields(event, HookEvent::Publish(publish));
            event.set(Field::ClientId, Some(arrival.client_id));
            event.set(Field::Username, arrival.username);
            let author = stamp.feed.as_deref().and_then(|feed| feed.strip_prefix(PREFIX));
            (event.hops, event.author) = (stamp.hops, author.map(str::to_owned));
            if decision.is_some() {
                event.set_input(arrival.publish);
            }
            event.retried_by = match arrival.purpose {
                Purpose::Due => RetriedBy::Broker,
                _ if stamp.feed.is_some() && !stamp.is_replay() => RetriedBy::Integration,
                _ => RetriedBy::Client,
            };
            block_on(runner.run(arrival.now))
        };
        let hook_result =
            Decision::with_validated(decision.as_deref(), arrival.now, arrival.publish, ask);
        let hook_result = hook_result.unwrap_or(HookResult::Pass);
        let decision =
            Decision::with_hook_result(decision, hook_result, arrival, schemas.as_mut())?;
        schemas.iter_mut().for_each(|schemas| schemas.note_copies(&decision.extras));
        Some(decision)
    })
}
