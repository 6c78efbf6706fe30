//! Routes that search the device registry, and explain why a device is silent.

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    ClientEventQuery, ClientRequest, DeviceDiagnosis, DevicePage, DeviceQuery, DeviceRefusal,
    Gathered, RefusalKind, path,
};
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, query_all};
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::on_each_worker;
use super::{AdminContext, client_timeline, paging};

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::DEVICES_LIST, list, "Lists devices, with presence and last seen."),
        post(Viewer, path::DEVICES_DESCRIBE, describe, "Explains why a device is silent."),
    ]
}

/// Whether this broker registers its clients.
fn is_enabled(context: &AdminContext) -> bool {
    context.raft.state().registers_devices(context.gauges.config.devices.enabled)
}

async fn list(Call(context, _, query): Call<DeviceQuery>) -> Answer<DevicePage> {
    let limit = paging::page_size(query.limit)?;
    let after = paging::decode_cursor::<String>("after", query.after.as_deref())?;
    let search = move || {
        let (state, now) = (context.raft.state(), context.raft.now());
        let policy = context.records.current();
        let (mut devices, rest) =
            state.find_devices(now, (&query, &policy), after.as_deref(), limit + 1);
        let next = paging::truncate_to_page(&mut devices, limit, |it| it.client_id.clone());
        let more = rest + u64::from(next.is_some());
        DevicePage { enabled: is_enabled(&context), devices, more, next }
    };
    Ok(Json(spawn_blocking(search).await?))
}

/// A client that has never been accepted has no entry, so the timeline is searched too.
async fn describe(
    Call(context, actor, request): Call<ClientRequest>,
) -> Answer<Gathered<DeviceDiagnosis>> {
    let device = context.raft.state().device(&request.client_id);
    let dormant = dormant_filters(&context, &actor, request.client_id.clone()).await?;
    let (name, limit) = (Some(request.client_id), Some(1));
    let rejected = ClientEventQuery { only_refused: true, limit, ..ClientEventQuery::default() };
    let by_id = ClientEventQuery { client_id: name.clone(), ..rejected.clone() };
    // A failed TLS handshake reveals only the certificate's name.
    let by_name = ClientEventQuery { username: name, ..rejected };
    let (by_id, by_name) = futures::try_join!(
        client_timeline::page(&context, &actor, by_id),
        client_timeline::page(&context, &actor, by_name),
    )?;
    let nameless = by_name.answer.events.into_iter().filter(|it| it.client_id.is_none());
    let last = by_id.answer.events.into_iter().chain(nameless).max_by_key(|it| it.at_ms);
    let kind = RefusalKind::Connect;
    let last = last.map(|it| DeviceRefusal { at_ms: it.at_ms, kind, topic: None, rule: it.reason });
    let mut answer = DeviceDiagnosis::of(device, last);
    if answer.refusal.is_none() && !is_enabled(&context) {
        answer.summary = "The device registry is disabled: set devices.enabled = true".to_owned();
    }
    Ok(Json(Gathered { answer: answer.with_dormant(dormant), silent: by_id.silent }))
}

/// Peer query for the dormant subscriptions of a connected or in-memory session.
#[derive(Serialize, Deserialize)]
pub(super) struct Dormant(String);

impl PeerQuery for Dormant {
    const NAME: &'static str = "clients/dormant";
    type Part = Vec<String>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let found =
            on_each_worker(context, move |it, _, _| it.inspect().dormant_filters(&self.0)).await?;
        Ok(found.into_iter().flatten().flatten().collect())
    }
}

async fn dormant_filters(
    context: &AdminContext,
    actor: &Actor,
    client_id: String,
) -> Result<Vec<String>, ApiError> {
    let (store, policy, id) = (context.raft.state(), context.records.current(), client_id.clone());
    let stored = spawn_blocking(move || store.dormant_filters(&id, &policy)).await?;
    let parts = query_all(context, actor, Dormant(client_id)).await?;
    Ok(parts.by_broker.into_values().chain(stored).find(|it| !it.is_empty()).unwrap_or_default())
}
