//! Routes for integration status.

use axum::{Extension, Json};
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{Gathered, IntegrationList, IntegrationStatus, path};
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::AdminContext;
use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Route, get};

pub(super) fn routes() -> Vec<Route> {
    let mut routes = vec![
        get(Viewer, path::INTEGRATIONS, status, "Lists integrations on this broker."),
        get(Viewer, path::ALL_INTEGRATIONS, list_all, "Lists integrations across the cluster."),
    ];
    routes.extend(super::dead_letters::routes());
    routes
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Statuses>()]
}

#[derive(Serialize, Deserialize)]
struct Statuses;

impl PeerQuery for Statuses {
    const NAME: &'static str = "integrations";
    type Part = Vec<IntegrationStatus>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        Ok(context.kinds.integrations.status())
    }
}

async fn status(context: AdminContext) -> Json<Vec<IntegrationStatus>> {
    Json(context.kinds.integrations.status())
}

async fn list_all(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<IntegrationList>> {
    let parts = query_all(&context, &actor, Statuses).await?;
    Ok(Json(parts.merge_with(|given| IntegrationList {
        integrations: IntegrationStatus::merge(given.values().flatten()),
    })))
}
