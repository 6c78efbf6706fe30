//! Routes for delayed messages, both replicated and in worker memory.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::{
    DelayedId, DelayedQuery, DelayedRequest, DelayedSummary, EntryDeleted, Gathered, Listing,
    MessageContent, Reason,
};
use broker_cluster::inter_thread::WorkerHandle;
use broker_core::admin_scan::{DelayedKey, DelayedMessageInfo};
use broker_core::router::Message;
use broker_core::state::Operation;
use broker_core::topic::matches;
use broker_core::types::Millis;
use broker_policy::realm::login_name;
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::Actor;
use broker_records::audit::truncate;
use serde::{Deserialize, Serialize};

use super::convert::{check_filter, content, matches_search, summary};
use super::page::{Page, Row};
use super::{AdminContext, ApiError, audit, commit};
use crate::paging::page_size;
use crate::peer_query::{PeerQuery, query_all};
use crate::route_definition::{Answer, Call};
use crate::worker_queries::{command, inspect, scan};

impl Row for DelayedSummary {
    type Key = DelayedId;

    fn key(&self) -> DelayedId {
        self.id.clone()
    }

    fn bytes(&self) -> usize {
        let username = self.username.as_ref().map_or(0, String::len);
        self.message.topic.len() + self.client_id.len() + username
    }
}

/// Fills a page from one message store.
struct Search {
    query: DelayedQuery,
    broker: Option<String>,
    worker: usize,
    page: Page<DelayedSummary>,
}

impl Search {
    fn new(query: &DelayedQuery, limit: usize, broker: Option<&str>, worker: usize) -> Self {
        let broker = broker.map(str::to_owned);
        Self { query: query.clone(), broker, worker, page: Page::new(limit) }
    }

    fn visit(
        &mut self,
        DelayedMessageInfo { key, message, client_id, username }: DelayedMessageInfo<'_>,
    ) {
        let (DelayedQuery { filter, search, after, .. }, topic) = (&self.query, message.topic());
        if !filter.as_ref().is_none_or(|filter| matches(filter, topic))
            || !matches_search(search.as_deref(), &[topic, client_id])
        {
            return;
        }
        let (broker, worker) = (self.broker.clone(), self.worker);
        let id =
            DelayedId { due_at_ms: wall_clock::to_unix_ms(key.0.0), number: key.1, broker, worker };
        if after.as_ref().is_none_or(|after| id > *after) {
            let (client_id, username) =
                (client_id.to_owned(), login_name(username).map(Into::into));
            self.page.insert_if_fits(DelayedSummary {
                id,
                message: summary(message),
                client_id,
                username,
            });
        }
    }

    /// Messages come in order, so a full page ends the search.
    fn next_cursor(&self, next: Option<DelayedKey>) -> Option<DelayedKey> {
        next.filter(|_| self.page.end().is_none())
    }
}

fn key_of(id: &DelayedId) -> DelayedKey {
    (Millis(wall_clock::to_cluster_time(id.due_at_ms)), id.number)
}

fn start_key(query: &DelayedQuery) -> DelayedKey {
    query.after.as_ref().map_or((Millis(0), 0), key_of)
}

#[derive(Serialize, Deserialize)]
pub(super) struct List(DelayedQuery);

impl PeerQuery for List {
    const NAME: &'static str = "delayed-list";
    type Part = Listing<DelayedSummary>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let limit = page_size(self.0.limit)?;
        let new = |worker| Search::new(&self.0, limit, Some(context.links.name()), worker);
        let searches =
            scan(&context.workers, start_key(&self.0), new, |inspector, _, search, first| {
                let next = inspector.visit_delayed(first, &mut |held| search.visit(held));
                search.next_cursor(next)
            });
        Ok(Page::merged(limit, searches.await?.into_iter().map(|search| search.page.finish())))
    }
}

pub(super) async fn list(
    Call(context, actor, query): Call<DelayedQuery>,
) -> Answer<Gathered<Listing<DelayedSummary>>> {
    check_filter(query.filter.as_deref())?;
    let (limit, store) = (page_size(query.limit)?, context.raft.state());
    let (mut search, mut next) = (Search::new(&query, limit, None, 0), Some(start_key(&query)));
    let kept = spawn_blocking(move || {
        while let Some(first) = search.next_cursor(next) {
            next = store.visit_delayed(first, &mut |held| search.visit(held));
        }
        search.page.finish()
    });
    let (parts, kept) = (query_all(&context, &actor, List(query)).await?, kept.await?);
    Ok(Json(parts.merge_with(|parts| Page::merged(limit, parts.into_values().chain([kept])))))
}

/// The worker that holds the message, if it is one of this broker's.
fn worker_of<'a>(context: &'a AdminContext, id: &DelayedId) -> Option<&'a WorkerHandle> {
    context.workers.get(id.worker).filter(|_| id.broker.as_deref() == Some(context.links.name()))
}

/// Queries the broker that holds an in-memory message; `None` if there is no such broker.
async fn query_owner<T, Q: PeerQuery<Part = Option<T>>>(
    context: &AdminContext,
    actor: &Actor,
    broker: &str,
    question: Q,
) -> Result<Option<T>, ApiError> {
    let mut parts = query_all(context, actor, question).await?;
    if let Some(silent) = parts.unresponsive.iter().find(|silent| silent.broker == broker) {
        let message =
            format!("the message is stored on the broker {broker}, but {}", silent.reason);
        return Err(ApiError::new(Reason::Unavailable, message));
    }
    Ok(parts.by_broker.remove(broker).flatten())
}

#[derive(Serialize, Deserialize)]
pub(super) struct Read(DelayedId);

impl PeerQuery for Read {
    const NAME: &'static str = "delayed-read";
    type Part = Option<MessageContent>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let (Some(worker), key) = (worker_of(context, &self.0), key_of(&self.0)) else {
            return Ok(None);
        };
        let message =
            inspect(worker, move |inspector, _, _| inspector.delayed_message(key).cloned());
        Ok(message.await?.as_ref().and_then(content))
    }
}

pub(super) async fn read(
    Call(context, actor, body): Call<DelayedRequest>,
) -> Answer<Option<MessageContent>> {
    let DelayedRequest { id } = body;
    let found = match &id.broker {
        Some(broker) => query_owner(&context, &actor, broker, Read(id.clone())).await?,
        None => read_replicated(&context, &id).await?.as_deref().and_then(content),
    };
    if let Some(found) = &found {
        audit(&actor, format!("read a delayed message to {}", truncate(&found.summary.topic)));
    }
    Ok(Json(found))
}

/// Reads the message from the replicated state, which is locked while an entry is applied.
async fn read_replicated(
    context: &AdminContext,
    id: &DelayedId,
) -> Result<Option<Arc<Message>>, ApiError> {
    let (store, key) = (context.raft.state(), key_of(id));
    Ok(spawn_blocking(move || store.delayed_message(key)).await?)
}

#[derive(Serialize, Deserialize)]
pub(super) struct Delete(DelayedId);

impl PeerQuery for Delete {
    const NAME: &'static str = "delayed-delete";
    type Part = Option<EntryDeleted>;

    async fn answer(self, context: &AdminContext, actor: &Actor) -> Result<Self::Part, ApiError> {
        let (Some(worker), key) = (worker_of(context, &self.0), key_of(&self.0)) else {
            return Ok(None);
        };
        let message = command(worker, move |engine, _, _| engine.delete_delayed(key)).await?;
        message.iter().for_each(|message| audit_deletion(actor, message));
        Ok(Some(EntryDeleted { deleted: message.is_some() }))
    }
}

pub(super) async fn delete(
    Call(context, actor, body): Call<DelayedRequest>,
) -> Answer<EntryDeleted> {
    let DelayedRequest { id } = body;
    let nothing = EntryDeleted { deleted: false };
    if let Some(broker) = &id.broker {
        let answer = query_owner(&context, &actor, broker, Delete(id.clone())).await?;
        return Ok(Json(answer.unwrap_or(nothing)));
    }
    let Some(message) = read_replicated(&context, &id).await? else { return Ok(Json(nothing)) };
    audit_deletion(&actor, &message);
    let (due_at, number) = key_of(&id);
    let deleted = commit(&context, &Operation::DeleteDelayed { due_at, number }).await?;
    Ok(Json(EntryDeleted { deleted }))
}

fn audit_deletion(actor: &Actor, message: &Message) {
    audit(actor, format!("deleted a delayed message to {}", truncate(message.topic())));
}
