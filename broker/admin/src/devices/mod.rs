//! Routes that search the device registry, and explain why a device is silent.

mod diagnosis;

use std::collections::HashMap;
use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    ClientEvent, ClientEventQuery, ClientRequest, Device, DeviceDiagnosis, DevicePage, DeviceQuery,
    Gathered, path,
};
use broker_core::state::{DevicePaging, LiveActivity, update_device};
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use diagnosis::Evidence;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{ANSWER_TIMEOUT, PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::on_each_worker;
use super::{AdminContext, client_timeline, paging};

/// Devices per query to the brokers.
const BATCH_MAX: usize = 4_096;
/// A user's devices in a diagnosis.
const USER_DEVICES_MAX: usize = 20;
/// A dead letter concerns a device unless that has published this much later.
const DEAD_LETTER_MILLIS: u64 = 5_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Viewer, path::DEVICES_LIST, list, "Lists devices, with presence and last seen."),
        post(Viewer, path::DEVICES_DESCRIBE, describe, "Explains why a device is silent."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Dormant>(), QueryHandler::of::<Activity>()]
}

/// Whether this broker registers its clients.
fn is_enabled(context: &AdminContext) -> bool {
    context.gauges.config.devices.enabled == Some(true)
}

async fn list(Call(context, actor, query): Call<DeviceQuery>) -> Answer<DevicePage> {
    let limit = paging::page_size(query.limit)?;
    let after = paging::decode_cursor::<String>("after", query.after.as_deref())?;
    let (mut devices, rest) = find(&context, &actor, query, after, limit + 1).await?;
    let next = paging::truncate_to_page(&mut devices, limit, |it| it.client_id.clone());
    let more = rest + u64::from(next.is_some());
    Ok(Json(DevicePage { enabled: is_enabled(&context), devices, more, next }))
}

/// Up to `limit` matches, and the number of further ones.
async fn find(
    context: &AdminContext,
    actor: &Actor,
    query: DeviceQuery,
    mut after: Option<String>,
    limit: usize,
) -> Result<(Vec<Device>, u64), ApiError> {
    // Only the brokers of connected devices can decide these conditions.
    let is_live =
        query.only_refused || query.not_seen_for_seconds > 0 || query.not_published_for_seconds > 0;
    let (query, size) = (Arc::new(query), if is_live { BATCH_MAX } else { limit });
    let (mut found, mut rest, mut asks) = (Vec::new(), 0, true);
    loop {
        let (state, now, policy) =
            (context.raft.state(), context.raft.now(), context.records.current());
        let (date, asked) = (state.time().date_of(now).0, Arc::clone(&query));
        let paging = match (is_live, found.len() < limit) {
            (false, _) => DevicePaging::CountRest,
            (true, true) => DevicePaging::List,
            (true, false) => DevicePaging::CountOffline,
        };
        let search =
            move || state.find_devices(now, (&asked, &policy), after.as_deref(), (size, paging));
        let (mut batch, later) = spawn_blocking(search).await?;
        after =
            batch.last().map(|it| it.client_id.clone()).filter(|_| is_live && batch.len() == size);
        asks = update(context, actor, &mut batch, asks).await?;
        let is_older =
            |at: u64, seconds| seconds == 0 || date.saturating_sub(at) / 1_000 >= seconds;
        let mut matches = batch.into_iter().filter(|it| {
            (!query.only_refused || it.is_refusal_current)
                && is_older(it.last_seen_ms, query.not_seen_for_seconds)
                && is_older(it.last_published_ms.unwrap_or(0), query.not_published_for_seconds)
        });
        found.extend(matches.by_ref().take(limit - found.len()));
        rest += later + matches.count() as u64;
        if after.is_none() {
            return Ok((found, rest));
        }
    }
}

/// Updates online devices with what their brokers know. Without `asks`, only marks them as unknown.
/// Returns false if a broker has timed out, which must not delay every further batch.
async fn update(
    context: &AdminContext,
    actor: &Actor,
    devices: &mut [Device],
    asks: bool,
) -> Result<bool, ApiError> {
    let online =
        Vec::from_iter(devices.iter().filter(|it| it.online).map(|it| it.client_id.clone()));
    let (mut live, mut is_complete, started) = (HashMap::new(), asks, std::time::Instant::now());
    if asks && !online.is_empty() {
        let parts = query_all(context, actor, Activity(online.into())).await?;
        is_complete = parts.unresponsive.is_empty();
        live.extend(parts.by_broker.into_values().flatten());
    }
    let (state, has_quorum) = (context.raft.state(), context.raft.status().has_leader_contact);
    for device in devices {
        let activity = live.remove(&device.client_id);
        device.is_state_unknown =
            !has_quorum || device.online && activity.is_none() && !is_complete;
        if let Some(activity) = activity {
            update_device(device, activity, |at| state.time().date_of(at).0);
        }
    }
    Ok(asks && started.elapsed() < ANSWER_TIMEOUT)
}

/// Peer query for the activity of those devices that are connected.
#[derive(Serialize, Deserialize)]
struct Activity(Arc<[String]>);

impl PeerQuery for Activity {
    const NAME: &'static str = "devices/activity";
    type Part = Vec<(String, LiveActivity)>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let found = on_each_worker(context, move |it, _, _| {
            let of = |id: &String| it.inspect().device_activity(id).map(|it| (id.clone(), it));
            Vec::from_iter(self.0.iter().filter_map(of))
        });
        Ok(found.await?.concat())
    }
}

/// The name is a client ID or, if the registry has no such ID, a username.
async fn describe(
    Call(context, actor, request): Call<ClientRequest>,
) -> Answer<Gathered<DeviceDiagnosis>> {
    let (name, mut user_devices) = (request.client_id, Vec::new());
    let mut device = context.raft.state().device(&name);
    update(&context, &actor, device.as_mut_slice(), true).await?;
    if device.is_none() {
        let query = DeviceQuery { username: Some(name.clone()), ..DeviceQuery::default() };
        user_devices = find(&context, &actor, query, None, BATCH_MAX).await?.0;
        user_devices.sort_by_key(diagnosis::urgency);
        user_devices.truncate(USER_DEVICES_MAX);
        device = user_devices.first().cloned();
    }
    let client_id = device.as_ref().map_or(&name, |it| &it.client_id);
    let dormant = dormant_filters(&context, &actor, client_id.clone()).await?;
    let is_user = device.is_none() || !user_devices.is_empty();
    let rejected = rejections(&context, &actor, (&name, is_user), device.as_ref()).await?;
    let mut dead_letter = None;
    let time = context.raft.state();
    if let Some(published) = device.as_ref().and_then(|it| it.last_published_ms) {
        let age = time.time().date_of(context.raft.now()).0.saturating_sub(published);
        let since = Millis(context.raft.now().0.saturating_sub(age + DEAD_LETTER_MILLIS));
        let found = context.kinds.integrations.dead_letter_of(client_id, since).await;
        dead_letter = found.map(|(queue, it)| {
            (queue, it.message.topic().to_owned(), time.time().date_of(it.stamp.received_at).0)
        });
    }
    let mut answer = diagnosis::diagnose(Evidence {
        device,
        rejected: rejected.answer,
        dead_letter,
        dormant,
        is_enabled: is_enabled(&context),
        has_quorum: context.raft.status().has_leader_contact,
        is_disk_low: context.raft.state().is_disk_low(),
    });
    answer.user_devices = user_devices;
    Ok(Json(Gathered { answer, silent: rejected.silent }))
}

/// The latest rejected connection that may be the device's. One that was never accepted has no entry.
async fn rejections(
    context: &AdminContext,
    actor: &Actor,
    (name, is_user): (&str, bool),
    device: Option<&Device>,
) -> Result<Gathered<Option<ClientEvent>>, ApiError> {
    let rejected = ClientEventQuery { only_refused: true, limit: Some(20), ..Default::default() };
    let page = |query| client_timeline::page(context, actor, query);
    let by_id = page(ClientEventQuery { client_id: Some(name.to_owned()), ..rejected.clone() });
    let by_name = page(ClientEventQuery { username: Some(name.to_owned()), ..rejected.clone() });
    // A failed TLS handshake reveals the certificate's name, or only the address.
    let host =
        |address: &Option<String>| Some(format!("{}:", address.as_ref()?.rsplit_once(':')?.0));
    let last_host =
        device.filter(|it| !it.online && !it.has_assigned_id).and_then(|it| host(&it.address));
    let by_host =
        page(ClientEventQuery { search: last_host.clone().unwrap_or_default(), ..rejected });
    let (by_id, by_name, by_host) = futures::try_join!(by_id, by_name, by_host)?;
    let named = by_name.answer.events.into_iter().filter(|it| is_user || it.client_id.is_none());
    let nameless = by_host.answer.events.into_iter().filter(|it| {
        it.client_id.is_none()
            && it.username.is_none()
            && last_host.is_some()
            && host(&it.address) == last_host
    });
    // Other devices can have the same address, so a named rejection says more.
    let since = device.map_or(0, |it| it.last_seen_ms.max(it.connected_at_ms));
    let own = by_id.answer.events.into_iter().chain(named).filter(|it| it.at_ms >= since);
    let answer =
        own.max_by_key(|it| it.at_ms).or_else(|| nameless.into_iter().find(|it| it.at_ms >= since));
    Ok(Gathered { answer, silent: by_id.silent })
}

/// Peer query for the dormant subscriptions of a connected or in-memory session.
#[derive(Serialize, Deserialize)]
struct Dormant(String);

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
