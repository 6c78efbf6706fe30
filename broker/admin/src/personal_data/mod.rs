//! Personal data routes: describe (here), `export` and erase (`forget`) a user's data.
//!
//! `search` scans messages in batches. `topics` determines which topics belong to the user.

mod export;
mod forget;
mod search;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{
    ClientDetail, ClientList, ClientQuery, Person, PersonRecord, PersonRequest, Reason, path,
};
use broker_logins::ProviderRequest;
use broker_policy::external_user::ExternalUser;
use broker_policy::{Policy, RecordKey, RefusalReason};
use broker_process::blocking::spawn_blocking;
use mqtt_protocol::topic::validate_filter;

pub(super) use self::export::export;
pub(super) use self::forget::forget;
use super::AdminContext;
use super::api_error::ApiError;
use super::clients::{list_from_workers, with_dates};
use super::route_definition::{Answer, Call, Route, post};
use crate::worker_queries::inspect;
use broker_cluster::records::record_facts;

/// Maximum sessions per user. With more, the request is rejected.
const SESSIONS_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Administrator, path::PERSON_DESCRIBE, find, "Describes a user's data on this broker."),
        post(Administrator, path::PERSON_EXPORT, export, "Exports a user's messages."),
        post(Administrator, path::PERSON_FORGET, forget, "Erases a user's data."),
    ]
}

async fn find(Call(context, _, body): Call<PersonRequest>) -> Answer<Person> {
    let request = validate_request(body)?;
    let policy = context.records.read_latest().await?;
    let mut sessions = sessions_in_memory(&context, &request).await?;
    let events = super::client_timeline::user_events(&context, &request.username).await?;
    let (source, looked_up) = match request.local_only || policy.client(&request.username).is_some()
    {
        true => (None, None),
        false => look_up_user(&context, &request.username).await,
    };
    let describe = move || {
        let (name, store) = (&request.username, context.raft.state());
        let mut stored: BTreeSet<_> = context.logins.cached_names(name).into_iter().collect();
        let outside = stored.iter().filter_map(|stored| ExternalUser::parse(stored));
        let cached = outside.map(|user| (user.source, user.groups)).collect();
        stored.extend(looked_up);
        let durable = if request.local_only { Vec::new() } else { store.sessions_of(&request) };
        for (client_id, username) in durable {
            stored.insert(username);
            add_session(&mut sessions, store.client_detail(client_id.as_str(), &policy))?;
        }
        let mut person = Person {
            cached,
            events,
            source,
            sessions: sessions.into_values().collect(),
            ..Person::default()
        };
        if !request.local_only {
            person.record = record(&policy, name);
            person.named_in = topics::records_naming(&policy, name);
        }
        let ids: Vec<_> = person.sessions.iter().map(|one| &*one.summary.client_id).collect();
        (person.topics, person.uncertain_topics) =
            topics::user_filters(&policy, name, &stored, &ids);
        Ok(Json(person))
    };
    spawn_blocking(describe).await?
}

/// Queries the identity providers, because an offline user's groups are not cached. Returns the
/// provider and stored name, and caches nothing about the user.
async fn look_up_user(context: &AdminContext, name: &str) -> (Option<String>, Option<Arc<str>>) {
    let was_cached = !context.logins.cached_names(name).is_empty();
    let question = ProviderRequest { username: name.to_owned(), ..ProviderRequest::default() };
    let found = context.logins.look_up(&question).await;
    if !was_cached {
        context.logins.evict_user(name);
    }
    match found {
        Ok(stored) => (ExternalUser::parse(&stored).map(|user| user.source), Some(stored)),
        Err(None | Some((RefusalReason::SourceUnavailable, _))) => (None, None),
        Err(Some((_, source))) => (Some(source.to_owned()), None),
    }
}

fn validate_request(request: PersonRequest) -> Result<Arc<PersonRequest>, ApiError> {
    let invalid = |message: String| ApiError::new(Reason::InvalidField, message);
    let name = &request.username;
    if name.is_empty() || name.len() > u16::MAX.into() || name.contains('\0') {
        return Err(invalid(
            "username: specify the name that the user's clients log in with".into(),
        ));
    }
    if request.topics.len() > PersonRequest::TOPICS_MAX {
        return Err(invalid(format!("topics: specify at most {}", PersonRequest::TOPICS_MAX)));
    }
    for filter in &request.topics {
        validate_filter(filter).map_err(|error| invalid(format!("{filter:?}: {error}")))?;
        if filter.chars().all(|c| "+#/".contains(c)) {
            return Err(invalid(format!(
                "{filter:?} matches all users' topics: add a literal level"
            )));
        }
    }
    Ok(Arc::new(request))
}

/// By Client Identifier.
type Sessions = BTreeMap<String, ClientDetail>;

async fn sessions_in_memory(
    context: &AdminContext,
    request: &PersonRequest,
) -> Result<Sessions, ApiError> {
    let mut sessions = Sessions::new();
    for worker in context.workers.iter() {
        let (username, limit) = (Some(request.username.clone()), ClientQuery::LIMIT_MAX);
        let mut query = ClientQuery { username, limit, ..ClientQuery::default() };
        loop {
            let ClientList { clients, more } =
                list_from_workers(std::slice::from_ref(worker), &query).await?;
            query.after = clients.last().cloned();
            for client in clients {
                let detail = inspect(worker, move |it, _, view| view.client(it, &client.client_id));
                add_session(&mut sessions, detail.await?)?;
            }
            if more == 0 {
                break;
            }
        }
    }
    sessions.values_mut().for_each(|one| one.summary.broker = Some(context.links.name().into()));
    Ok(sessions)
}

fn add_session(sessions: &mut Sessions, detail: Option<ClientDetail>) -> Result<(), ApiError> {
    if let Some(detail) = detail.map(with_dates) {
        let client_id = detail.summary.client_id.clone();
        sessions.entry(client_id).or_insert_with(|| ClientDetail { queue: Vec::new(), ..detail });
    }
    if sessions.len() > SESSIONS_MAX {
        let message = format!(
            "more than {SESSIONS_MAX} sessions share this user: suspend it first, which ends them"
        );
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    Ok(())
}

fn record(policy: &Policy, name: &str) -> Option<PersonRecord> {
    let (records, key) = (policy.records(), RecordKey::client(name));
    let (facts, ownership) = (record_facts(records.get(&key)?), records.ownership(&key)?);
    Some(PersonRecord { owner: ownership.owner.to_string(), origin: ownership.origin, facts })
}
