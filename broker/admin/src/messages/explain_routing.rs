//! Explains how a message would be routed, without publishing it.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::{
    Gathered, MessageWay, WayCounts, WayExtension, WayIntegrationOutcome, WayRequest, WayRetained,
    WayRight,
};
use broker_core::engine::Admission;
use broker_core::feed::Stamp;
use broker_core::router::{Author, Message};
use broker_core::types::Millis;
use broker_core::validation::MessageAction;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::convert::{check_topic, decode_payload, parse_qos, plain_publish};
use super::receivers::Receivers;
use super::{AdminContext, ApiError, invalid};
use crate::explain_acls::{Login, simulate_login, username_on_listener};
use crate::extensions::deliver_hook_names;
use crate::paging::page_size;
use crate::peer_query::{PeerQuery, query_all};
use crate::route_definition::{Answer, Call};
use crate::rule_dry_run::run_with_permit;
use crate::worker_queries::{any_worker, command, inspect};

/// Placeholder for an omitted payload. An empty one would delete the retained message.
const SOME_PAYLOAD: [u8; 1] = [0];

const REFUSED_BY_STREAM: &str = "a stream is full, so the publish is rejected; only connected \
    clients without a durable session may still receive the message";

/// The name of the listener that a client is connected to.
#[derive(Serialize, Deserialize)]
pub(super) struct ListenerOf(String);

impl PeerQuery for ListenerOf {
    const NAME: &'static str = "messages-listener";
    type Part = Option<String>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        for worker in context.workers.iter() {
            let client_id = self.0.clone();
            let name = inspect(worker, move |inspector, _, view| {
                view.listener_name(inspector.connection_of_client(&client_id)?.1)
            });
            if let Some(name) = name.await? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}

pub(super) async fn explain(
    Call(context, actor, request): Call<WayRequest>,
) -> Answer<Gathered<MessageWay>> {
    check_topic("topic", Some(&request.topic))?;
    let (qos, limit) = (parse_qos(request.qos)?, page_size(request.limit)?);
    let bytes =
        request.payload_base64.as_deref().map_or(Ok(SOME_PAYLOAD.into()), decode_payload)?;
    let (request, bytes) = (Arc::new(request), Arc::<[u8]>::from(bytes));
    let (policy, username) = (context.records.current(), request.username.clone());
    let Login { username, refusal, .. } =
        simulate_login(&context, &policy, username, &request.client_id, None).await?;
    let (number, listener) =
        resolve_listener(&context, &actor, request.listener.as_ref(), &request.client_id).await?;
    let username = username_on_listener(&context, number, username);
    let (asked, user, sent) = (Arc::clone(&request), username.clone(), Arc::clone(&bytes));
    let admission = inspect(any_worker(&context)?, move |inspector, now, _| {
        let author = Author { client_id: &asked.client_id, username: user.as_deref() };
        let publish = plain_publish(&asked.topic, qos, asked.retain, &sent);
        inspector.simulate_admission(now, author, number, &publish)
    });
    let admission = admission.await?;
    let mut way = MessageWay { listener, ..explain_admission(&request, &admission, refusal) };
    if way.drop_reason.is_some() {
        return Ok(Json(Gathered { answer: way, silent: Vec::new() }));
    }
    let message =
        Message::new(&plain_publish(&admission.topic, qos, request.retain, &bytes), Millis::NEVER);
    let message = message.map_err(|error| invalid(error.to_string()))?;
    let message =
        match explain_validation(&context, &request, username.clone(), message, &mut way).await? {
            Some(it) => explain_hooks(&context, &request, username.as_deref(), it, &mut way).await,
            None => None,
        };
    let Some(message) = message else {
        return Ok(Json(Gathered { answer: way, silent: Vec::new() }));
    };
    let stamp = Stamp::of(context.raft.now(), &request.client_id, username.as_deref());
    let stamp = Stamp { node: context.links.node_id(), ..stamp };
    let can_be_told = request.qos > 0 && way.delay_seconds.is_none();
    way.integrations = context.kinds.integrations.explain_streams(&stamp, &message, can_be_told);
    if way.integrations.iter().any(|it| it.outcome == WayIntegrationOutcome::Refused) {
        way.drop_reason = Some(REFUSED_BY_STREAM.to_owned());
        return Ok(Json(Gathered { answer: way, silent: Vec::new() }));
    }
    let bytes = message.as_publish().map_or(&[][..], |publish| publish.payload);
    let author = Author { client_id: &request.client_id, username: username.as_deref() };
    way.retained = message.retain().then(|| explain_retained(&context, author, &message, bytes));
    let receivers = Receivers {
        topic: message.topic().to_owned(),
        qos: request.qos,
        payload_bytes: bytes.len(),
        publisher: request.client_id.clone(),
        // One commit retains a message and queues it.
        is_state_full: admission.is_state_full || way.retained == Some(WayRetained::Refused),
        search: request.search.clone(),
        limit,
    };
    let Gathered { answer: (found, counts), silent } = receivers.find(&context, &actor).await?;
    (way.receivers, way.more, way.counts) = (found.items, found.more, counts);
    if counts.delivered + counts.queued > 0 {
        let topic = message.topic().to_owned();
        way.deliver_hooks = spawn_blocking(move || deliver_hook_names(&policy, &topic)).await?;
    }
    let (integrations, runs_sql) =
        (context.kinds.integrations.clone(), request.payload_base64.is_some());
    let explain = move || integrations.explain(&stamp, &message, runs_sql);
    let readers =
        if runs_sql { run_with_permit(explain).await? } else { spawn_blocking(explain).await? };
    way.integrations.extend(readers);
    way.drop_reason = no_effect_reason(&way).filter(|_| silent.is_empty()).map(str::to_owned);
    Ok(Json(Gathered { answer: way, silent }))
}

/// Adds the schema validation result to the route. Returns the message to forward.
async fn explain_validation(
    context: &AdminContext,
    request: &WayRequest,
    username: Option<impl AsRef<str> + Send + 'static>,
    message: Message,
    way: &mut MessageWay,
) -> Result<Option<Message>, ApiError> {
    let (client_id, has_payload) = (request.client_id.clone(), request.payload_base64.is_some());
    let evaluated = command(any_worker(context)?, move |engine, now, _| {
        let author =
            Author { client_id: &client_id, username: username.as_ref().map(AsRef::as_ref) };
        let Some(publish) =
            message.as_publish().filter(|it| engine.inspect().is_validated(it.topic))
        else {
            return (None, Some(message));
        };
        if !has_payload {
            return (
                Some("a schema validates this topic: enter a payload to test it".into()),
                Some(message),
            );
        }
        // The payload is the caller's own.
        let decision = engine.dry_run_validation(now, author, &publish);
        match decision.map(|it| (it.describe(publish.topic).reveal().to_owned(), it.action)) {
            None | Some((_, MessageAction::Pass)) => (Some("it passes".to_owned()), Some(message)),
            Some((words, MessageAction::Changed(made))) => (Some(words), Some(made)),
            Some((words, MessageAction::Refuse | MessageAction::Retry)) => (Some(words), None),
            Some((words, MessageAction::Disconnect)) => {
                (Some(words + "; the connection closes"), None)
            }
        }
    });
    let (words, message) = evaluated.await?;
    way.drop_reason = words.clone().filter(|_| message.is_none());
    way.schemas = words;
    Ok(message)
}

/// Adds the `publish` hook results to the route. Returns the message to forward.
async fn explain_hooks(
    context: &AdminContext,
    request: &WayRequest,
    username: Option<&str>,
    message: Message,
    way: &mut MessageWay,
) -> Option<Message> {
    let has_payload = request.payload_base64.is_some();
    let tried = context.kinds.extensions.dry_run_publish(
        &request.client_id,
        username,
        message,
        has_payload,
    );
    let (steps, message) = tried.await;
    let steps = steps.into_iter().map(|(name, why)| WayExtension { name, passes: true, why });
    way.extensions = steps.collect();
    if let Some(last) = way.extensions.last_mut().filter(|_| message.is_none()) {
        last.passes = false;
        way.drop_reason = Some(format!("extension {}: {}", last.name, last.why));
    }
    message
}

/// The index and name of the publisher's listener.
pub(crate) async fn resolve_listener(
    context: &AdminContext,
    actor: &Actor,
    name: Option<&String>,
    client_id: &str,
) -> Result<(u8, Option<String>), ApiError> {
    let names = inspect(any_worker(context)?, |_, _, names| {
        (0..=u8::MAX).map_while(|number| names.listener_name(number)).collect::<Vec<_>>()
    });
    let names = names.await?;
    let number_of =
        |name: &String| (0..=u8::MAX).zip(&names).find(|it| it.1 == name).map(|it| it.0);
    let number = match name {
        Some(name) => number_of(name).ok_or_else(|| {
            invalid(format!("there is no listener {name:?}: the listeners are {names:?}"))
        })?,
        None => {
            let parts = query_all(context, actor, ListenerOf(client_id.to_owned())).await?;
            parts.by_broker.values().flatten().find_map(number_of).unwrap_or(0)
        }
    };
    Ok((number, names.get(usize::from(number)).cloned()))
}

/// The route up to admission. `refusal` is the reason the client cannot connect.
fn explain_admission(
    request: &WayRequest,
    admission: &Admission,
    refusal: Option<String>,
) -> MessageWay {
    let Admission { topic, acl_decision, delay_seconds, error, .. } = admission;
    let refusal = refusal.map(|reason| format!("the client can't connect: {reason}"));
    MessageWay {
        rewritten_topic: (*topic != request.topic).then(|| topic.clone()),
        right: WayRight {
            allowed: acl_decision.is_allowed && refusal.is_none(),
            why: refusal.clone().unwrap_or_else(|| acl_decision.to_string()),
        },
        drop_reason: refusal.or_else(|| error.as_ref().map(ToString::to_string)),
        delay_seconds: *delay_seconds,
        ..MessageWay::default()
    }
}

fn explain_retained(
    context: &AdminContext,
    author: Author<'_>,
    message: &Message,
    payload: &[u8],
) -> WayRetained {
    let raft = &context.raft;
    let policy = context.records.current();
    if payload.is_empty() {
        WayRetained::Removed
    } else if raft.state().is_disk_low()
        || !raft.retained().has_capacity(
            message,
            raft.retained_limits(),
            author,
            policy.team_quotas(),
        )
    {
        WayRetained::Refused
    } else {
        WayRetained::Stored
    }
}

/// Why an admitted message has no effect at all.
fn no_effect_reason(way: &MessageWay) -> Option<&'static str> {
    use WayIntegrationOutcome::{Dropped, NotMatched};
    let is_used = way.counts.delivered + way.counts.queued > 0
        || way.integrations.iter().any(|one| !matches!(one.outcome, Dropped | NotMatched))
        || matches!(way.retained, Some(WayRetained::Stored | WayRetained::Removed));
    (!is_used).then(|| match way.counts == WayCounts::default() && way.integrations.is_empty() {
        true => "no subscription, rule or bridge matches the topic",
        false => "filters match the topic, but none of their receivers accepts the message",
    })
}
