//! The admin API's route table and router.

use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodRouter};
use axum::{Json, Router};
use broker_admin_api::AdminRole::{self, Viewer};
use broker_admin_api::{IntegrationKind as Kind, Reason, path};
use broker_kinds::registry::ALL;
use broker_process::blocking::spawn_blocking;
use serde_json::Value;

use super::api_error::ApiError;
use super::auth_guard::{self, Guard};
use super::peer_query::QueryHandler;
use super::route_definition::{Answer, Route, get};
use super::{AdminContext, extensions, integrations, schemas, status, streams};

/// Longer than the timeout of a Raft operation.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Routes that a stand-alone broker rejects: its policy comes from files, and it has no peers.
const OF_CLUSTERS: [&str; 10] = [
    path::BOOTSTRAP,
    path::CLIENTS_MOVE,
    path::DEMOTE,
    path::LEARNERS,
    path::POLICY_CHANGES,
    path::RECOVER,
    path::REMOVE,
    path::RESTORE,
    path::TRANSFER,
    path::VOTERS,
];

/// All routes except probes and metrics. Viewer routes are read-only and expose no payloads or
/// hashes. Operator routes change neither access control nor membership.
pub(super) fn route_table() -> impl Iterator<Item = Route> {
    let areas = [
        vec![
            get(Viewer, path::WHOAMI, auth_guard::whoami, "Returns the caller's name and role."),
            get(Viewer, path::OPENAPI, openapi_document, "Returns this document."),
        ],
        super::explain_acls::routes(),
        super::audit::routes(),
        super::backup::routes(),
        super::bans::routes(),
        super::bulk_deletion::routes(),
        super::listeners::routes(),
        super::senders::routes(),
        super::role_binding::routes(),
        super::certificates::routes(),
        super::clients::routes(),
        super::cluster::routes(),
        super::integration_specs::routes(),
        super::devices::routes(),
        super::drain::routes(),
        super::metrics_history::routes(),
        super::console_login::routes(),
        super::membership::routes(),
        super::live_views::routes(),
        super::messages::routes(),
        super::client_moves::routes(),
        super::orphans::routes(),
        super::overview::routes(),
        super::personal_data::routes(),
        super::policy_preview::routes(),
        super::policy_sync::routes(),
        super::revocation::routes(),
        super::access_control::routes(),
        super::rule_dry_run::routes(),
        super::status::routes(),
        super::client_timeline::routes(),
        super::token::routes(),
    ];
    areas.into_iter().chain(ALL.iter().map(|kind| handlers_of_kind(*kind).0)).flatten()
}

/// Handlers for all peer queries.
pub(super) fn query_handlers() -> Vec<QueryHandler> {
    let areas = [
        super::bulk_deletion::query_handlers(),
        super::clients::query_handlers(),
        super::senders::query_handlers(),
        super::certificates::query_handlers(),
        super::console_login::query_handlers(),
        super::live_views::query_handlers(),
        super::messages::query_handlers(),
        super::metrics_history::query_handlers(),
        super::overview::query_handlers(),
        super::client_timeline::query_handlers(),
        vec![QueryHandler::of::<super::quorum_recovery::ReplicaQuery>()],
        super::devices::query_handlers(),
    ];
    areas.into_iter().chain(ALL.iter().map(|kind| handlers_of_kind(*kind).1)).flatten().collect()
}

/// The routes and peer queries of a declared kind. Sinks and bridges share those of rules.
fn handlers_of_kind(kind: Kind) -> (Vec<Route>, Vec<QueryHandler>) {
    match kind {
        Kind::Rule => (integrations::routes(), integrations::query_handlers()),
        Kind::Schema => (schemas::routes(), schemas::query_handlers()),
        Kind::Extension => (extensions::routes(), extensions::query_handlers()),
        Kind::Stream => (streams::routes(), Vec::new()),
        Kind::Sink | Kind::Bridge | Kind::Unknown => Default::default(),
    }
}

fn probes() -> Router<AdminContext> {
    Router::new()
        .route(path::HEALTHZ, routing::get(healthz))
        .route(path::READYZ, routing::get(readyz))
}

/// The routes served without TLS: only metrics and health checks.
pub(super) fn plaintext_routes(context: AdminContext) -> Router {
    let paths = "this port serves only GET /metrics, /healthz and /readyz";
    probes()
        .route(path::METRICS, routing::get(metrics))
        .fallback(async move || (StatusCode::NOT_FOUND, paths))
        .layer(from_fn(apply_timeout))
        .with_state(context)
}

/// The complete router.
pub(super) fn routes(context: AdminContext) -> Router {
    let guarded = |role: Option<AdminRole>, path: &str, handler: MethodRouter<_>| match role {
        None => handler,
        Some(needed) => {
            let guard = Guard { context: context.clone(), needed, path: path.into() };
            handler.route_layer(from_fn_with_state(guard, auth_guard::authorize))
        }
    };
    let is_alone = context.gauges.config.cluster.is_none();
    let numbers = routing::get(metrics).layer(from_fn(apply_timeout));
    let numbers = guarded(context.metrics_need_viewer.then_some(Viewer), path::METRICS, numbers);
    let router = route_table().fold(probes().route(path::METRICS, numbers), |router, route| {
        let handler = match is_alone && OF_CLUSTERS.contains(&route.path) {
            true => routing::post(no_cluster),
            false => route.handler,
        };
        let handler = guarded(route.role, route.path, handler);
        router.route(
            route.path,
            match route.has_timeout {
                true => handler.layer(from_fn(apply_timeout)),
                false => handler,
            },
        )
    });
    router
        .fallback(async || ApiError::new(Reason::NotFound, "no such path in the admin API"))
        .method_not_allowed_fallback(wrong_method)
        .with_state(context)
}

async fn no_cluster() -> ApiError {
    ApiError::new(Reason::NotFound, "this route is for clusters, and this broker is stand-alone")
}

async fn wrong_method() -> ApiError {
    ApiError::new(Reason::MethodNotAllowed, "method not allowed for this path")
}

/// Applies the request timeout, which includes reading the body.
async fn apply_timeout(request: Request, next: Next) -> Response {
    match tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let message = "the request timed out; it may still take effect";
            ApiError::new(Reason::Timeout, message).into_response()
        }
    }
}

/// Responding shows that the main thread is alive; the hub reports on the cluster thread.
async fn healthz(context: AdminContext) -> (StatusCode, &'static str) {
    if context.hub.is_alive() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the cluster thread is unresponsive\n")
    }
}

async fn readyz(context: AdminContext) -> (StatusCode, String) {
    match status::not_ready_reason(&context) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(context: AdminContext) -> Result<String, ApiError> {
    // Sampling many queues would hold up the acceptors, which share this thread.
    Ok(spawn_blocking(move || context.metrics.render()).await?)
}

async fn openapi_document() -> Answer<Value> {
    Ok(Json(spawn_blocking(super::openapi).await?))
}
