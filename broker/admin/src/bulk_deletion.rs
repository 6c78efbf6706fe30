//! Routes that count or delete all retained messages, or all offline sessions, that match a search.

use std::time::{Duration, Instant};

use axum::Json;
use broker_admin_api::AdminRole::Operator;
use broker_admin_api::{
    BulkDeleted, ClientQuery, ClientSummary, Gathered, RetainedDeletion, SessionDeletion, path,
};
use broker_core::cluster_state::Command;
use broker_core::state::{Operation, OperationOutcome};
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use broker_records::audit::truncate;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::messages::convert::check_filter;
use super::messages::{audit, retained};
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::record_edits::invalid;
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::on_each_worker;
use super::{AdminContext, clients};

/// Deletions that are proposed together.
const BATCH: usize = 64;
/// A request starts no further batch after this time.
const TIME_MAX: Duration = Duration::from_secs(4);
/// Maximum bytes of topics that one request deletes.
const TOPIC_BYTES_MAX: usize = 1 << 20;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(
            Operator,
            path::RETAINED_DELETE_MATCHING,
            delete_retained,
            "Deletes retained messages.",
        ),
        post(Operator, path::CLIENTS_DELETE_OFFLINE, delete_sessions, "Deletes offline sessions."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<DeleteOffline>()]
}

/// Whether there is anything to delete. An outage may have added matches since they were counted.
fn is_confirmed(confirmed: Option<u64>, total: u64) -> Result<bool, ApiError> {
    match confirmed {
        Some(confirmed) if total > confirmed => Err(invalid(format!(
            "there are now {total} matches, more than the confirmed {confirmed}: count them again"
        ))),
        _ => Ok(confirmed.is_some() && total > 0),
    }
}

/// The batches that fit into one request's time.
fn batches<T>(all: &[T]) -> impl Iterator<Item = &[T]> {
    let started = Instant::now();
    all.chunks(BATCH).take_while(move |_| started.elapsed() < TIME_MAX)
}

async fn delete_retained(
    Call(context, actor, body): Call<RetainedDeletion>,
) -> Answer<BulkDeleted> {
    let RetainedDeletion { filter, search, confirmed, .. } = body;
    check_filter(filter.as_deref())?;
    let terms = [&filter, &search].into_iter().flatten().map(|it| format!(" {:?}", truncate(it)));
    let (terms, store, now) =
        (String::from_iter(terms), context.raft.retained(), context.raft.now());
    let find = move || {
        let (mut topics, mut bytes, mut total) = (Vec::new(), 0, 0);
        retained::matching(&store, (filter.as_deref(), search.as_deref()), None, now, |message| {
            (bytes, total) = (bytes + message.topic().len(), total + 1);
            topics.extend(
                (confirmed.is_some() && bytes <= TOPIC_BYTES_MAX)
                    .then(|| message.topic().to_owned()),
            );
            true
        });
        (topics, total)
    };
    let ((topics, total), mut deleted, mut last) = (spawn_blocking(find).await?, 0, None);
    if is_confirmed(confirmed, total)? {
        audit(&actor, format!("deleted up to {total} retained messages matching{terms}"));
    }
    for batch in batches(&topics) {
        let removals = batch.iter().map(|topic| Command::DeleteRetained(topic.as_str().into()));
        let proposals = Vec::from_iter(removals.map(|it| context.raft.propose(&it)));
        last = try_join_all(proposals).await?.iter().map(|it| it.log_index).max();
        deleted += batch.len() as u64;
    }
    if let Some(log_index) = last {
        context.raft.wait_applied_everywhere(log_index).await;
    }
    Ok(Json(BulkDeleted { deleted, remaining: total - deleted }))
}

async fn delete_sessions(
    Call(context, actor, body): Call<SessionDeletion>,
) -> Answer<Gathered<BulkDeleted>> {
    let (term, connected) = (body.search.clone().unwrap_or_default(), Some(false));
    let limit = if body.confirmed.is_none() { 1 } else { ClientQuery::LIMIT_MAX };
    let query = ClientQuery { search: body.search, connected, limit, ..ClientQuery::default() };
    let Gathered { answer: found, silent } =
        clients::query_cluster(&context, &actor, query).await?;
    let (total, mut deleted) = (found.clients.len() as u64 + found.more, 0);
    if is_confirmed(body.confirmed, total)? {
        audit(
            &actor,
            format!("deleted up to {total} offline sessions matching {:?}", truncate(&term)),
        );
        for batch in batches(&found.clients) {
            deleted += discard_durable(&context, batch).await?;
            let in_memory = batch.iter().filter(|it| !it.durable).map(|it| it.client_id.clone());
            let question = DeleteOffline(in_memory.collect());
            if !question.0.is_empty() {
                deleted +=
                    query_all(&context, &actor, question).await?.by_broker.values().sum::<u64>();
            }
        }
    }
    let answer = BulkDeleted { deleted, remaining: total.saturating_sub(deleted) };
    Ok(Json(Gathered { answer, silent }))
}

/// A client that has reconnected since the listing has a newer claim, and keeps its session.
async fn discard_durable(context: &AdminContext, batch: &[ClientSummary]) -> Result<u64, ApiError> {
    let mut operations = Vec::new();
    for client_id in batch.iter().filter(|it| it.durable).map(|it| it.client_id.as_str()) {
        if let Some(claim) = context.raft.state().offline_claim(client_id) {
            let _ = Operation::DiscardClaimed { claim, client_id }.encode(&mut operations);
        }
    }
    if operations.is_empty() {
        return Ok(0);
    }
    let proposed = context.raft.propose_sessions(context.raft.now(), operations.into()).await?;
    Ok(proposed.outcomes.iter().filter(|it| **it == OperationOutcome::Done).count() as u64)
}

/// Peer query that deletes the in-memory sessions with these client IDs, unless they are connected.
#[derive(Serialize, Deserialize)]
struct DeleteOffline(Vec<String>);

impl PeerQuery for DeleteOffline {
    const NAME: &'static str = "clients/delete-offline";
    type Part = u64;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<u64, ApiError> {
        let client_ids = self.0;
        let counts = on_each_worker(context, move |engine, now, _| {
            let deleted = client_ids.iter().filter(|id| {
                engine.inspect().connection_of_client(id).is_none() && engine.delete_client(now, id)
            });
            deleted.count() as u64
        });
        Ok(counts.await?.into_iter().sum())
    }
}
