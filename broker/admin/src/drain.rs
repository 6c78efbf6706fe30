//! Routes that start and stop a drain and report its progress.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::{DrainRequest, DrainStatus, Reason, path};
use broker_records::audit::PendingAuditEntry;

use super::AdminContext;
use super::api_error::ApiError;
use super::route_definition::{Answer, Call, Route, get, post};
use broker_cluster::hub::Drain;
use broker_services::audit::record_action;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::DRAIN, status, "Returns the drain progress."),
        post(Operator, path::DRAIN, start_drain, "Drains all clients from this broker."),
    ]
}

async fn start_drain(Call(context, actor, mut request): Call<DrainRequest>) -> Answer<DrainStatus> {
    if request.clients_per_second == 0 {
        request.clients_per_second = DrainRequest::CLIENTS_PER_SECOND_DEFAULT;
    }
    check(&request)?;
    let drain = request.enabled.then(|| Drain {
        clients_per_second: request.clients_per_second,
        server_reference: request.server_reference.as_deref().map(Arc::from),
        requested_by: request.requested_by.as_deref().map(Arc::from),
    });
    tracing::info!(
        draining = request.enabled,
        clients_per_second = request.clients_per_second,
        requested_by = request.requested_by,
        "drain requested"
    );
    // The hub stops admitting clients and instructs the workers to drain.
    if context.hub.drain().send_replace(drain).is_some() != request.enabled {
        let deed = if request.enabled { "began" } else { "ended" };
        record_action(PendingAuditEntry::action(
            actor,
            format!("{deed} a drain of {}", context.links.name()),
        ));
    }
    Ok(Json(drain_status(&context)))
}

async fn status(context: AdminContext) -> Json<DrainStatus> {
    Json(drain_status(&context))
}

pub(super) fn drain_status(context: &AdminContext) -> DrainStatus {
    let connections = context.workers.iter().map(|w| w.counters.read().engine.connections).sum();
    let drain = context.hub.drain().borrow();
    let Some(drain) = &*drain else {
        return DrainStatus { connections, ..DrainStatus::default() };
    };
    let rate = drain.clients_per_second;
    DrainStatus {
        draining: true,
        connections,
        clients_per_second: Some(rate),
        seconds_left: Some(connections.div_ceil(u64::from(rate.max(1)))),
        server_reference: drain.server_reference.as_deref().map(str::to_owned),
        requested_by: drain.requested_by.as_deref().map(str::to_owned),
    }
}

pub(super) fn check_rate(rate: u32) -> Result<(), ApiError> {
    let max = DrainRequest::CLIENTS_PER_SECOND_MAX;
    if (1..=max).contains(&rate) {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::InvalidField,
        format!("clients_per_second {rate}: must be 1 to {max}"),
    ))
}

fn check(request: &DrainRequest) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(Reason::InvalidField, message));
    check_rate(request.clients_per_second)?;
    for (field, text, bytes_max) in [
        ("server_reference", &request.server_reference, DrainRequest::SERVER_REFERENCE_BYTES_MAX),
        ("requested_by", &request.requested_by, DrainRequest::REQUESTED_BY_BYTES_MAX),
    ] {
        let Some(text) = text else { continue };
        if text.is_empty() || text.len() > bytes_max || text.chars().any(char::is_control) {
            return invalid(format!(
                "{field}: if set, must be 1 to {bytes_max} bytes without control characters"
            ));
        }
    }
    Ok(())
}
