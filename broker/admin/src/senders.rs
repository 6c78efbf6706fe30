//! Route that lists the clients that send the most. It reads every connection's counters twice, so
//! messages cost nothing extra.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{Gathered, Reason, Sender, SenderList, SenderQuery, path};
use broker_cluster::inter_thread::{ConnectionTraffic, WorkerHandle};
use broker_core::connection_history::truncate;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::inspect;
use super::{AdminContext, paging};

/// The time between the two readings.
const WINDOW: Duration = Duration::from_secs(1);

/// Limits the readings in memory.
static MEASUREMENTS: Semaphore = Semaphore::const_new(4);

pub(super) fn routes() -> Vec<Route> {
    vec![post(Viewer, path::CLIENTS_SENDERS, list, "Lists the clients that send the most.")]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Senders>()]
}

async fn list(Call(context, actor, query): Call<SenderQuery>) -> Answer<Gathered<SenderList>> {
    let question = Senders { by_bytes: query.by_bytes, limit: paging::page_size(query.limit)? };
    let parts = query_all(&context, &actor, question).await?;
    Ok(Json(parts.merge_with(|given| SenderList { senders: question.top(given.into_values()) })))
}

/// Peer query for a broker's top senders.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Senders {
    by_bytes: bool,
    limit: usize,
}

impl PeerQuery for Senders {
    const NAME: &'static str = "clients/senders";
    type Part = Vec<Sender>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let busy = |_| ApiError::new(Reason::Unavailable, "too many measurements are running");
        let _permit = MEASUREMENTS.try_acquire().map_err(busy)?;
        let broker = context.links.name();
        let parts =
            Vec::from_iter(context.workers.iter().map(|it| self.measure(it, broker.into())));
        Ok(self.top(try_join_all(parts).await?))
    }
}

impl Senders {
    const fn rank(self, messages: u64, bytes: u64) -> Reverse<(u64, u64)> {
        Reverse(if self.by_bytes { (bytes, messages) } else { (messages, bytes) })
    }

    fn top(self, parts: impl IntoIterator<Item = Vec<Sender>>) -> Vec<Sender> {
        let mut all = Vec::from_iter(parts.into_iter().flatten());
        all.sort_by_key(|it| self.rank(it.messages_per_second, it.bytes_per_second));
        all.truncate(self.limit);
        all
    }

    async fn measure(self, worker: &WorkerHandle, broker: String) -> Result<Vec<Sender>, ApiError> {
        let started = Instant::now();
        let before = read_traffic(worker).await?;
        tokio::time::sleep_until((started + WINDOW).into()).await;
        let (seconds, after) = (started.elapsed().as_secs_f64(), read_traffic(worker).await?);
        let top = spawn_blocking(move || self.top_deltas(before, after)).await?;
        let rate = move |count: u64| (count as f64 / seconds).round() as u64;
        inspect(worker, move |inspector, _, _| {
            let named = top.into_iter().filter_map(|it| {
                Some(Sender {
                    client_id: truncate(inspector.client_id_of(it.connection)?.as_str()).to_owned(),
                    broker: broker.clone(),
                    messages_per_second: rate(it.messages),
                    bytes_per_second: rate(it.bytes),
                })
            });
            named.collect()
        })
        .await
    }

    /// The largest differences between two readings.
    fn top_deltas(
        self,
        before: Vec<ConnectionTraffic>,
        mut after: Vec<ConnectionTraffic>,
    ) -> Vec<ConnectionTraffic> {
        let before: HashMap<_, _> = before.into_iter().map(|it| (it.connection, it)).collect();
        after.retain_mut(|now| {
            if let Some(then) = before.get(&now.connection) {
                now.messages = now.messages.saturating_sub(then.messages);
                now.bytes = now.bytes.saturating_sub(then.bytes);
            }
            now.messages > 0
        });
        after.sort_unstable_by_key(|it| self.rank(it.messages, it.bytes));
        after.truncate(self.limit);
        after
    }
}

/// The counters of the connections that have published.
async fn read_traffic(worker: &WorkerHandle) -> Result<Vec<ConnectionTraffic>, ApiError> {
    let (mut all, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let batch;
        (batch, next) = inspect(worker, move |it, _, view| view.traffic(it, from)).await?;
        all.extend(batch);
    }
    Ok(all)
}
