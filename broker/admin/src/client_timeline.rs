//! Routes for the cluster-wide client event timeline and flapping clients.

use std::cmp::Reverse;
use std::collections::HashMap;

use axum::{Extension, Json};
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    ClientEvent, ClientEventKind, ClientEventPage, ClientEventQuery, FlappingList, Gathered,
    Successor, path,
};
use broker_core::connection_history::{self, Entry, FLAPPING_WINDOW_SECONDS, FlapStats, Position};
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, get, post};
use super::worker_queries::inspect;
use super::{AdminContext, paging};

/// Maximum flapping clients reported per broker, most frequent first.
const RESTLESS_MAX: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::CLIENTS_EVENTS, events, "Lists connection events and their reasons."),
        get(Viewer, path::CLIENTS_FLAPPING, flapping, "Lists clients that reconnect repeatedly."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![
        QueryHandler::of::<Events>(),
        QueryHandler::of::<Successors>(),
        QueryHandler::of::<Attempts>(),
    ]
}

/// Entries of one broker.
#[derive(Serialize, Deserialize)]
struct Found {
    entries: Vec<Entry>,
    remembered_since_ms: u64,
}

/// Collects matching local entries from the workers in batches, unordered.
async fn collect_entries(
    context: &AdminContext,
    is_wanted: impl Fn(&Entry) -> bool,
) -> Result<Found, ApiError> {
    let started_at = u64::try_from(context.started_at).unwrap_or(0);
    let mut found = Found { entries: Vec::new(), remembered_since_ms: started_at * 1_000 };
    for worker in context.workers.iter() {
        let mut next = Some(0);
        while let Some(from) = next {
            let portion = inspect(worker, move |inspector, _, _| inspector.timeline(from)).await?;
            found.entries.extend(portion.entries.into_iter().map(with_dates).filter(&is_wanted));
            found.remembered_since_ms =
                found.remembered_since_ms.max(wall_clock::to_unix_ms(portion.lost_until_ms));
            next = portion.next;
        }
    }
    Ok(found)
}

/// Converts an entry's cluster times to dates.
fn with_dates(mut entry: Entry) -> Entry {
    (entry.at_ms, entry.first_at_ms) =
        (wall_clock::to_unix_ms(entry.at_ms), wall_clock::to_unix_ms(entry.first_at_ms));
    entry
}

/// All events of a user on this broker, the newest first.
pub(super) async fn user_events(
    context: &AdminContext,
    username: &str,
) -> Result<Vec<ClientEvent>, ApiError> {
    let mut entries = collect_entries(context, |entry| entry.is_of_user(username)).await?.entries;
    let broker = context.links.name().to_owned();
    let listed = move || {
        entries.sort_unstable_by_key(|entry| Reverse(entry.sort_key()));
        entries.iter().map(|entry| entry.to_event(&broker)).collect()
    };
    Ok(spawn_blocking(listed).await?)
}

/// Peer query for a page of events, plus one row.
#[derive(Serialize, Deserialize)]
struct Events(ClientEventQuery);

impl PeerQuery for Events {
    const NAME: &'static str = "client-events";
    type Part = Found;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Found, ApiError> {
        let (query, broker) = (self.0, context.links.name());
        let limit = paging::page_size(query.limit)?;
        let before =
            paging::decode_cursor::<(Position, String)>("before", query.before.as_deref())?;
        let is_due = |entry: &Entry| {
            before
                .as_ref()
                .is_none_or(|(last, of)| (entry.sort_key(), broker) < (*last, of.as_str()))
        };
        let mut found =
            collect_entries(context, |entry| is_due(entry) && entry.matches(&query)).await?;
        let newest = move || {
            found.entries.sort_unstable_by_key(|entry| Reverse(entry.sort_key()));
            found.entries.truncate(limit + 1);
            found
        };
        Ok(spawn_blocking(newest).await?)
    }
}

async fn events(
    Call(context, actor, query): Call<ClientEventQuery>,
) -> Answer<Gathered<ClientEventPage>> {
    page(&context, &actor, query).await.map(Json)
}

/// A page of all brokers' events.
pub(super) async fn page(
    context: &AdminContext,
    actor: &Actor,
    query: ClientEventQuery,
) -> Result<Gathered<ClientEventPage>, ApiError> {
    let limit = paging::page_size(query.limit)?;
    let parts = query_all(context, actor, Events(query)).await?;
    let since = parts.by_broker.values().map(|part| part.remembered_since_ms).max();
    let all = parts.by_broker.iter();
    let mut rows: Vec<_> =
        all.flat_map(|(broker, part)| part.entries.iter().map(move |one| (one, broker))).collect();
    rows.sort_unstable_by_key(|(entry, broker)| Reverse((entry.sort_key(), *broker)));
    let next =
        paging::truncate_to_page(&mut rows, limit, |(entry, broker)| (entry.sort_key(), *broker));
    let mut events: Vec<_> = rows.iter().map(|(entry, broker)| entry.to_event(broker)).collect();
    let replaced = rows.iter().map(|(entry, _)| *entry).zip(&mut events);
    let replaced = replaced.filter(|(entry, _)| entry.kind == ClientEventKind::TakenOver).collect();
    resolve_takeovers(context, actor, replaced).await?;
    let remembered_since_ms = since.unwrap_or(0);
    let answer = ClientEventPage { events, more: next.is_some(), next, remembered_since_ms };
    Ok(Gathered { answer, silent: parts.unresponsive })
}

/// Peer query for the connection most likely to have taken over from each entry.
#[derive(Serialize, Deserialize)]
struct Successors(Vec<Entry>);

impl PeerQuery for Successors {
    const NAME: &'static str = "client-successors";
    type Part = Vec<Option<Entry>>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let mut by_client: HashMap<_, Vec<Entry>> =
            self.0.iter().map(|entry| (entry.client_id.clone(), Vec::new())).collect();
        let found =
            collect_entries(context, |entry| by_client.contains_key(&entry.client_id)).await?;
        let choose = move || {
            for entry in found.entries {
                by_client.entry(entry.client_id.clone()).or_default().push(entry);
            }
            let best = |replaced: &Entry| {
                let all = by_client.get(&replaced.client_id)?.iter();
                let ranked = all.filter_map(|one| Some((one.successor_rank(replaced)?, one)));
                ranked.min_by_key(|(rank, _)| *rank).map(|(_, one)| one.clone())
            };
            self.0.iter().map(best).collect()
        };
        Ok(spawn_blocking(choose).await?)
    }
}

/// A broker does not learn which connection took over, so all brokers are queried.
async fn resolve_takeovers(
    context: &AdminContext,
    actor: &Actor,
    replaced: Vec<(&Entry, &mut ClientEvent)>,
) -> Result<(), ApiError> {
    if replaced.is_empty() {
        return Ok(());
    }
    let question = Successors(replaced.iter().map(|(entry, _)| (*entry).clone()).collect());
    let parts = query_all(context, actor, question).await?;
    for (at, (entry, event)) in replaced.into_iter().enumerate() {
        let ranked = parts.by_broker.iter().filter_map(|(broker, part)| {
            let one = part.get(at)?.as_ref()?;
            Some((one.successor_rank(entry)?, broker, one.address_text()))
        });
        if let Some((_, broker, address)) = ranked.min() {
            let place = address.as_deref().unwrap_or("a local process");
            event.reason = format!("taken over by {place} on {broker}");
            event.taken_over_by = Some(Successor { broker: broker.clone(), address });
        }
    }
    Ok(())
}

/// Peer query for recent connection attempts, by client.
#[derive(Serialize, Deserialize)]
struct Attempts;

impl PeerQuery for Attempts {
    const NAME: &'static str = "client-attempts";
    type Part = Vec<FlapStats>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let now = wall_clock::millis();
        let since = now.saturating_sub(u64::from(FLAPPING_WINDOW_SECONDS) * 1_000);
        let found = collect_entries(context, |entry| entry.at_ms >= since).await?;
        let summed = move || {
            let mut sums =
                FlapStats::merge_by_client(found.entries.iter().filter_map(FlapStats::of));
            sums.truncate(RESTLESS_MAX);
            sums
        };
        Ok(spawn_blocking(summed).await?)
    }
}

async fn flapping(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<FlappingList>> {
    let parts = query_all(&context, &actor, Attempts).await?;
    let joined = || {
        parts
            .merge_with(|given| connection_history::flapping_clients(given.into_values().flatten()))
    };
    Ok(Json(spawn_blocking(joined).await?))
}
