//! Lists, describes and disconnects clients, and deletes their sessions.

use std::num::NonZero;
use std::thread::available_parallelism;

use axum::Json;
use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::{
    ClientDetail, ClientList, ClientPage, ClientQuery, ClientRequest, ClientSummary,
    DisconnectRequest, Disconnected, FoundClient, Gathered, SessionDeleted, path,
};
use broker_core::state::{Operation, SHARDS};
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::audit::{PendingAuditEntry, truncate};
use broker_records::{Actor, Via};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::try_join;

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::{on_each_worker, scan};
use super::{AdminContext, paging};
use broker_cluster::inter_thread::WorkerHandle;

/// Most threads that search the durable sessions, for all requests together.
const SEARCHERS_MAX: usize = 4;
static SEARCHERS: Semaphore = Semaphore::const_new(SEARCHERS_MAX);

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::CLIENTS_LIST, list, "Lists this broker's clients."),
        post(Viewer, path::CLIENTS_DESCRIBE, describe, "Describes a session on this broker."),
        post(Operator, path::CLIENTS_DISCONNECT, disconnect, "Disconnects a local client."),
        post(Viewer, path::ALL_CLIENTS_LIST, list_all, "Lists the cluster's clients."),
        post(
            Viewer,
            path::ALL_CLIENTS_DESCRIBE,
            describe_any,
            "Describes a session on any broker.",
        ),
        post(Operator, path::ALL_CLIENTS_DISCONNECT, disconnect_any, "Disconnects any client."),
        post(Operator, path::CLIENTS_DELETE, delete, "Disconnects and deletes a session."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![
        QueryHandler::of::<List>(),
        QueryHandler::of::<Describe>(),
        QueryHandler::of::<Disconnect>(),
        QueryHandler::of::<Delete>(),
    ]
}

/// Peer query for a page of the sessions on a broker's workers.
#[derive(Serialize, Deserialize)]
struct List(ClientQuery);

impl PeerQuery for List {
    const NAME: &'static str = "clients/list";
    type Part = ClientList;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<ClientList, ApiError> {
        let mut list = list_from_workers(&context.workers, &self.0).await?;
        for client in &mut list.clients {
            client.broker = Some(context.links.name().to_owned());
        }
        Ok(list)
    }
}

/// Scans in batches, so that the worker serves its clients in between.
pub(super) async fn list_from_workers(
    workers: &[WorkerHandle],
    query: &ClientQuery,
) -> Result<ClientList, ApiError> {
    let new = |_| ClientPage::owning(query.clone());
    let pages = scan(workers, 0, new, |it, _, page, from| it.list_clients(from, page)).await?;
    Ok(merge_lists(query, pages.into_iter().map(ClientPage::finish)))
}

/// Lists offline durable sessions. They are replicated, so no peer is queried.
async fn list_offline(context: &AdminContext, query: &ClientQuery) -> Result<ClientList, ApiError> {
    if !query.offline_durable || query.connected == Some(true) {
        return Ok(ClientList::default());
    }
    let searchers = available_parallelism().map_or(1, NonZero::get).min(SEARCHERS_MAX);
    let lists = (0..searchers).map(|first| {
        let (store, mut page) = (context.raft.state(), ClientPage::owning(query.clone()));
        async move {
            let permit = SEARCHERS.acquire().await;
            let search = move || {
                store.list_offline((first..SHARDS).step_by(searchers), &mut page);
                drop(permit);
                page.finish()
            };
            spawn_blocking(search).await
        }
    });
    Ok(merge_lists(query, try_join_all(lists).await?))
}

fn merge_lists(query: &ClientQuery, lists: impl IntoIterator<Item = ClientList>) -> ClientList {
    let mut page = ClientPage::new(query);
    lists.into_iter().for_each(|list| page.merge(list));
    page.finish()
}

fn validate_query(mut query: ClientQuery) -> Result<ClientQuery, ApiError> {
    paging::page_size_up_to(query.limit, ClientQuery::LIMIT_MAX)?;
    if let Some(client) = &mut query.after {
        // Its dates were rounded down.
        convert_times(client, |at| wall_clock::to_cluster_time(at).saturating_add(999));
    }
    Ok(query)
}

/// Sessions store cluster time, and the API has dates.
fn convert_times(client: &mut ClientSummary, convert: fn(u64) -> u64) {
    for time in [&mut client.waiting_since, &mut client.connected_at, &mut client.expires_at] {
        convert_seconds(time, convert);
    }
}

fn convert_seconds(time: &mut Option<i64>, convert: fn(u64) -> u64) {
    let millis = time.map(|seconds| convert(seconds.unsigned_abs().saturating_mul(1_000)));
    *time = millis.map(|millis| (millis / 1_000).cast_signed());
}

fn list_with_dates(mut list: ClientList) -> ClientList {
    list.clients.iter_mut().for_each(|client| convert_times(client, wall_clock::to_unix_ms));
    list
}

/// Converts a session's times to dates.
pub(super) fn with_dates(mut client: ClientDetail) -> ClientDetail {
    convert_times(&mut client.summary, wall_clock::to_unix_ms);
    client
        .queue
        .iter_mut()
        .for_each(|message| convert_seconds(&mut message.expires_at, wall_clock::to_unix_ms));
    client
}

async fn list(Call(context, actor, body): Call<ClientQuery>) -> Answer<ClientList> {
    let query = validate_query(body)?;
    let here = List(query.clone()).answer(&context, &actor);
    let (here, offline) = try_join!(here, list_offline(&context, &query))?;
    Ok(Json(list_with_dates(merge_lists(&query, [here, offline]))))
}

async fn list_all(Call(context, actor, body): Call<ClientQuery>) -> Answer<Gathered<ClientList>> {
    query_cluster(&context, &actor, validate_query(body)?).await.map(Json)
}

/// A page of the whole cluster's sessions.
pub(super) async fn query_cluster(
    context: &AdminContext,
    actor: &Actor,
    query: ClientQuery,
) -> Result<Gathered<ClientList>, ApiError> {
    let parts = query_all(context, actor, List(query.clone()));
    let (parts, offline) = try_join!(parts, list_offline(context, &query))?;
    Ok(parts.merge_with(|given| {
        list_with_dates(merge_lists(&query, given.into_values().chain([offline])))
    }))
}

/// Peer query for the session with this client ID.
#[derive(Serialize, Deserialize)]
struct Describe(String);

impl PeerQuery for Describe {
    const NAME: &'static str = "clients/describe";
    type Part = Option<ClientDetail>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let id = self.0.clone();
        let found =
            on_each_worker(context, move |it, _, view| view.client(it.inspect(), &id)).await?;
        let Some(mut here) = prefer_connected(found) else { return Ok(None) };
        here.summary.broker = Some(context.links.name().to_owned());
        if here.summary.durable
            && let Some(stored) = durable_session(context, self.0).await?
        {
            here.will_topic = here.will_topic.or(stored.will_topic);
            here.queue = stored.queue;
        }
        Ok(Some(here))
    }
}

/// A client that is moving between brokers may be reported twice.
fn prefer_connected(found: impl IntoIterator<Item = Option<ClientDetail>>) -> Option<ClientDetail> {
    found.into_iter().flatten().max_by_key(|detail| detail.summary.connected_at)
}

/// Reads the durable session from the local replica.
async fn durable_session(
    context: &AdminContext,
    client_id: String,
) -> Result<Option<ClientDetail>, ApiError> {
    let (store, policy) = (context.raft.state(), context.records.current());
    Ok(spawn_blocking(move || store.client_detail(&client_id, &policy)).await?)
}

async fn describe(Call(context, actor, body): Call<ClientRequest>) -> Answer<Option<ClientDetail>> {
    let ClientRequest { client_id } = body;
    let client = match Describe(client_id.clone()).answer(&context, &actor).await? {
        None => durable_session(&context, client_id).await?,
        here => here,
    };
    Ok(Json(client.map(with_dates)))
}

async fn describe_any(
    Call(context, actor, body): Call<ClientRequest>,
) -> Answer<Gathered<FoundClient>> {
    let ClientRequest { client_id } = body;
    let parts = query_all(&context, &actor, Describe(client_id.clone())).await?;
    let mut found =
        parts.merge_with(|given| FoundClient { client: prefer_connected(given.into_values()) });
    if found.answer.client.is_none() {
        found.answer.client = durable_session(&context, client_id).await?;
    }
    found.answer.client = found.answer.client.map(with_dates);
    Ok(Json(found))
}

/// Peer query that disconnects a client. The broker that hosts it confirms and audits this.
#[derive(Serialize, Deserialize)]
pub(super) struct Disconnect(pub(super) DisconnectRequest);

impl PeerQuery for Disconnect {
    const NAME: &'static str = "clients/disconnect";
    type Part = bool;

    async fn answer(self, context: &AdminContext, actor: &Actor) -> Result<bool, ApiError> {
        let request = self.0.clone();
        let found =
            on_each_worker(context, move |it, now, _| it.disconnect_client(now, &request)).await?;
        if found.contains(&true) {
            let client_id = &self.0.client_id;
            if actor.via == Via::Broker {
                tracing::info!(?client_id, by = ?actor.name, "an extension disconnected a client");
            } else {
                tracing::info!(?client_id, "an administrator disconnected a client");
            }
            let detail = format!("disconnected the client {client_id}");
            broker_services::audit::record_action(PendingAuditEntry::action(actor.clone(), detail));
        }
        Ok(found.contains(&true))
    }
}

async fn disconnect(
    Call(context, actor, request): Call<DisconnectRequest>,
) -> Answer<Disconnected> {
    Ok(Json(Disconnected { disconnected: Disconnect(request).answer(&context, &actor).await? }))
}

async fn disconnect_any(
    Call(context, actor, request): Call<DisconnectRequest>,
) -> Answer<Gathered<Disconnected>> {
    let parts = query_all(&context, &actor, Disconnect(request)).await?;
    Ok(Json(
        parts.merge_with(|given| Disconnected { disconnected: given.values().any(|had| *had) }),
    ))
}

/// Peer query that disconnects a client and deletes its in-memory session.
#[derive(Serialize, Deserialize)]
struct Delete(String);

/// The session state that a broker found.
#[derive(Serialize, Deserialize)]
struct FoundSession {
    in_memory: bool,
    /// Reported by every broker, because the coordinating broker's replica may lag.
    durable: bool,
}

impl PeerQuery for Delete {
    const NAME: &'static str = "clients/delete";
    type Part = FoundSession;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<FoundSession, ApiError> {
        let id = self.0.clone();
        let found = on_each_worker(context, move |it, now, _| it.delete_client(now, &id)).await?;
        let durable = context.raft.state().sessions().contains(&self.0);
        Ok(FoundSession { in_memory: found.contains(&true), durable })
    }
}

async fn delete(
    Call(context, actor, body): Call<ClientRequest>,
) -> Answer<Gathered<SessionDeleted>> {
    let ClientRequest { client_id } = body;
    // The task survives a caller disconnect, so every deletion is audited.
    let task = tokio::spawn(async move {
        let parts = query_all(&context, &actor, Delete(client_id.clone())).await?;
        let is_durable = parts.by_broker.values().any(|had| had.durable);
        let deleted = is_durable || parts.by_broker.values().any(|had| had.in_memory);
        let outcome = if is_durable { discard_durable(&context, &client_id).await } else { Ok(()) };
        if deleted {
            // A proposal that has failed may still take effect.
            let did = if outcome.is_ok() { "deleted" } else { "tried to delete" };
            let detail = format!("{did} the session of the client {}", truncate(&client_id));
            broker_services::audit::record_action(PendingAuditEntry::action(actor, detail));
        }
        outcome.map(|()| Json(parts.merge_with(|_| SessionDeleted { deleted })))
    });
    task.await?
}

/// Deletes a durable session. Any attached connection is closed.
async fn discard_durable(context: &AdminContext, client_id: &str) -> Result<(), ApiError> {
    let mut operation = Vec::new();
    let _ = Operation::Discard { client_id }.encode(&mut operation);
    let proposed = context.raft.propose_sessions(context.raft.now(), operation.into()).await?;
    context.raft.wait_applied(proposed.log_index).await;
    Ok(())
}
