//! Lists, describes and disconnects clients.

use axum::extract::State;
use axum::{Extension, Json};
use broker_admin_api::{
    ClientDetail, ClientList, ClientPage, ClientQuery, ClientRequest, DisconnectRequest,
    Disconnected, Reason,
};
use broker_records::Actor;
use broker_records::audit::Note;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::AdminContext;
use super::refusal::Refusal;
use super::routes::{Answer, Body};
use broker_cluster::threads::{Inspect, ToWorker, WorkerHandle};

/// Asks each worker for one portion at a time, so that its clients are served in between.
pub(super) async fn list(
    State(context): State<AdminContext>,
    body: Body<ClientQuery>,
) -> Answer<ClientList> {
    let Json(query) = body?;
    if !(1..=ClientQuery::LIMIT_MAX).contains(&query.limit) {
        let message = format!("limit {}: give 1 to {}", query.limit, ClientQuery::LIMIT_MAX);
        return Err(Refusal::new(Reason::InvalidField, message));
    }
    let store = context.meta.sessions();
    let mut page = ClientPage::new(&query);
    for worker in context.workers.iter() {
        let mut next = Some(0);
        while let Some(from) = next {
            let portion = ask(worker, |reply| Inspect::List(from, reply)).await?;
            next = portion.next;
            for mut client in portion.clients {
                client.broker = Some(context.links.name().to_owned());
                store.count_queue(&mut client);
                page.offer(client);
            }
        }
    }
    if query.offline_durable && query.connected != Some(true) {
        let query = query.clone();
        let offline = spawn_blocking(move || {
            let mut page = ClientPage::new(&query);
            store.for_each_offline(|client| page.offer(client));
            page.finish()
        });
        page.merge(offline.await?);
    }
    Ok(Json(page.finish()))
}

pub(super) async fn describe(
    State(context): State<AdminContext>,
    body: Body<ClientRequest>,
) -> Answer<Option<ClientDetail>> {
    let Json(ClientRequest { client_id }) = body?;
    let mut here = None;
    for worker in context.workers.iter() {
        here = here.or(ask(worker, |reply| Inspect::Describe(client_id.clone(), reply)).await?);
    }
    let store = context.meta.sessions();
    let stored = spawn_blocking(move || store.client(&client_id)).await?;
    let Some(mut here) = here else { return Ok(Json(stored)) };
    here.summary.broker = Some(context.links.name().to_owned());
    if let Some(stored) = stored.filter(|_| here.summary.durable) {
        here.summary.queued_messages = stored.summary.queued_messages;
        here.summary.queued_bytes = stored.summary.queued_bytes;
        here.will_topic = here.will_topic.or(stored.will_topic);
        here.queue = stored.queue;
    }
    Ok(Json(Some(here)))
}

pub(super) async fn disconnect(
    State(context): State<AdminContext>,
    Extension(actor): Extension<Actor>,
    body: Body<DisconnectRequest>,
) -> Answer<Disconnected> {
    let Json(request) = body?;
    for worker in context.workers.iter() {
        if ask(worker, |reply| Inspect::Disconnect(request.clone(), reply)).await? {
            tracing::info!(client_id = ?request.client_id, "an administrator disconnected a client");
            let detail = format!("disconnected the client {}", request.client_id);
            crate::audit::acted(Note::action(actor, detail));
            return Ok(Json(Disconnected { disconnected: true }));
        }
    }
    Ok(Json(Disconnected { disconnected: false }))
}

pub(super) async fn ask<T>(
    worker: &WorkerHandle,
    question: impl FnOnce(oneshot::Sender<T>) -> Inspect,
) -> Result<T, Refusal> {
    let (reply, answer) = oneshot::channel();
    // A worker that has stopped drops the question, and `reply` with it.
    let _ = worker.inbox.send(ToWorker::Inspect(question(reply))).await;
    answer.await.map_err(|_| Refusal::new(Reason::Unavailable, "the broker is stopping"))
}
