//! Paths, their roles and their handlers.

use std::time::Duration;

use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Json, Router};
use broker_admin_api::AdminRole::{self, Administrator, Operator, Viewer};
use broker_admin_api::{BrokerStatus, Reason, path};

use super::guard::{self, Guard};
use super::refusal::Refusal;
use super::{
    AdminContext, access, audit, backup, binding, clients, cluster, drain, membership, moves,
    person, policy, revocation, rules, status, token,
};

/// Longest body of a policy change: JSON is longer than the log's own form of it.
const CHANGE_BYTES_MAX: usize = 16 << 20;

/// Longest time of a request; above what the meta group gives a step.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) type Answer<T> = Result<Json<T>, Refusal>;
pub(super) type Body<T> = Result<Json<T>, JsonRejection>;

/// A route, after the lowest role that may call it. Only probes and metrics have none.
type Route<'a> = (AdminRole, &'a str, MethodRouter<AdminContext>);

fn probes() -> Router<AdminContext> {
    Router::new().route(path::HEALTHZ, get(healthz)).route(path::READYZ, get(readyz))
}

fn open() -> Router<AdminContext> {
    probes().route(path::METRICS, get(metrics))
}

/// Numbers and health, and nothing else: what is served without TLS.
pub(super) fn open_routes(context: AdminContext) -> Router {
    let paths = "here are /metrics, /healthz and /readyz, for GET";
    open()
        .fallback(async move || (StatusCode::NOT_FOUND, paths))
        .layer(from_fn(in_time))
        .with_state(context)
}

fn closed(context: &AdminContext) -> Router<AdminContext> {
    let bucket = format!("{}/{{number}}", path::POLICY_BUCKETS);
    let long = DefaultBodyLimit::max(CHANGE_BYTES_MAX);
    let routes = [
        // These change nothing, and show neither payloads nor hashes.
        (Viewer, path::WHOAMI, get(guard::whoami)),
        (Viewer, path::STATUS, get(read_status)),
        (Viewer, path::CLUSTER, get(cluster::cluster)),
        (Viewer, path::SHARDS, get(cluster::shards)),
        (Viewer, path::DRAIN, get(drain::status)),
        (Viewer, path::POLICY_EXPLAIN, post(access::explain)),
        (Viewer, path::CLIENTS_LIST, post(clients::list)),
        (Viewer, path::CLIENTS_DESCRIBE, post(clients::describe)),
        (Viewer, path::REVOCATIONS_LIST, post(revocation::list)),
        // These change neither rights nor membership.
        (Operator, path::CLIENTS_DISCONNECT, post(clients::disconnect)),
        (Operator, path::CLIENTS_MOVE, post(moves::begin)),
        (Operator, path::DRAIN, post(drain::begin)),
        (Operator, path::TRANSFER, post(membership::transfer)),
        (Operator, path::AUDIT, get(audit::list)),
        // Rights, membership and stored data.
        (Administrator, path::POLICY_DIGESTS, get(policy::digests)),
        (Administrator, bucket.as_str(), get(policy::bucket)),
        (Administrator, path::POLICY_CHANGES, post(policy::change).layer(long)),
        (Administrator, path::POLICY_OWNERS, post(policy::owners).layer(long)),
        (Administrator, path::POLICY_RECORDS, post(policy::records).layer(long)),
        (Administrator, path::TOKENS, get(token::list).post(token::create)),
        (Administrator, path::TOKENS_REVOKE, post(token::revoke)),
        (Administrator, path::BINDINGS, get(binding::list).post(binding::set)),
        (Administrator, path::BINDINGS_REMOVE, post(binding::remove)),
        (Administrator, path::REVOCATIONS, post(revocation::revoke).layer(long)),
        (Administrator, path::BOOTSTRAP, post(membership::bootstrap)),
        (Administrator, path::LEARNERS, post(membership::add_learner)),
        (Administrator, path::VOTERS, post(membership::promote)),
        (Administrator, path::DEMOTE, post(membership::demote)),
        (Administrator, path::REMOVE, post(membership::remove)),
        (Administrator, path::BACKUP, get(backup::backup)),
        (Administrator, path::PERSON_DESCRIBE, post(person::find)),
        (Administrator, path::PERSON_EXPORT, post(person::export)),
        (Administrator, path::PERSON_FORGET, post(person::forget)),
    ];
    guarded(context, routes).merge(guarded(context, rules::routes()))
}

fn guarded<const N: usize>(context: &AdminContext, routes: [Route<'_>; N]) -> Router<AdminContext> {
    routes.into_iter().fold(Router::new(), |router, (needed, path, handlers)| {
        let guard = Guard { records: context.records.clone(), needed, path: path.into() };
        router.route(path, handlers.route_layer(from_fn_with_state(guard, guard::check)))
    })
}

/// All paths.
pub(super) fn routes(context: AdminContext) -> Router {
    // A whole state takes the time that it takes; each piece of it has a time of its own.
    let untimed = guarded(&context, [(Administrator, path::RESTORE, post(backup::restore))])
        .method_not_allowed_fallback(wrong_method)
        .route_layer(DefaultBodyLimit::disable());
    let health = match context.metrics_need_viewer {
        true => probes().merge(guarded(&context, [(Viewer, path::METRICS, get(metrics))])),
        false => open(),
    };
    with_refusals(health.merge(closed(&context))).merge(untimed).with_state(context)
}

/// Refuses other paths, other methods and requests that take too long.
pub(super) fn with_refusals<S: Clone + Send + Sync + 'static>(router: Router<S>) -> Router<S> {
    router
        .fallback(async || Refusal::new(Reason::NotFound, "no such path in the admin API"))
        .method_not_allowed_fallback(wrong_method)
        .layer(from_fn(in_time))
}

async fn wrong_method() -> Refusal {
    Refusal::new(Reason::MethodNotAllowed, "this path does not take that method")
}

/// Gives every request its time, the reading of its body included.
async fn in_time(request: Request, next: Next) -> Response {
    match tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let message = "the request was not answered in time; it may still take effect";
            Refusal::new(Reason::Timeout, message).into_response()
        }
    }
}

/// That this is answered shows that the main thread is well; the hub tells of the cluster's.
async fn healthz(State(context): State<AdminContext>) -> (StatusCode, &'static str) {
    if context.hub.is_alive() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the cluster thread does not answer\n")
    }
}

async fn readyz(State(context): State<AdminContext>) -> (StatusCode, String) {
    match status::readiness(&context) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(context): State<AdminContext>) -> Result<String, Refusal> {
    // Sampling many queues would hold up the acceptors, which share this thread.
    Ok(tokio::task::spawn_blocking(move || (context.metrics)()).await?)
}

async fn read_status(State(context): State<AdminContext>) -> Json<BrokerStatus> {
    Json(status::read(&context))
}
