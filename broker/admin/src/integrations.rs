//! Routes for integration status and dead letters.

use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
use broker_admin_api::{
    DeadLetterList, DeadLetterRequest, DeadLettersTaken, Gathered, IntegrationList,
    IntegrationStatus, Reason, path,
};
use broker_records::Actor;
use broker_records::audit::AuditNote;
use serde::{Deserialize, Serialize};

use super::AdminContext;
use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, everywhere};
use super::route_definition::{Answer, Call, Route, get, post};
use broker_kinds::integrations::{DeadLetterError, Disposal};

/// Listing dead letters exposes payloads, and discarding them loses data.
pub(super) fn routes() -> Vec<Route> {
    let disposing = |disposal| move |call| dispose(disposal, call);
    let (replay, discard) = (disposing(Disposal::Replay), disposing(Disposal::Discard));
    vec![
        get(Viewer, path::INTEGRATIONS, status, "Lists integrations on this broker."),
        get(Viewer, path::ALL_INTEGRATIONS, all, "Lists integrations across the cluster."),
        post(Operator, path::DEAD_LETTERS_REPLAY, replay, "Requeues dead letters."),
        post(Administrator, path::DEAD_LETTERS_LIST, list, "Lists the oldest dead letters."),
        post(Administrator, path::DEAD_LETTERS_DISCARD, discard, "Discards dead letters."),
    ]
}

pub(super) fn questions() -> Vec<QueryHandler> {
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

async fn all(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<IntegrationList>> {
    let parts = everywhere(&context, &actor, Statuses).await?;
    Ok(Json(parts.joined(|given| IntegrationList {
        integrations: IntegrationStatus::merge(given.values().flatten()),
    })))
}

async fn list(Call(context, actor, request): Call<DeadLetterRequest>) -> Answer<DeadLetterList> {
    let list = context.kinds.integrations.dead_letters(&request).await?;
    let (kind, name) = (request.kind.as_str(), request.name);
    broker_services::audit::acted(AuditNote::action(
        actor,
        format!("read the dead letters of the {kind} {name}"),
    ));
    Ok(Json(list))
}

async fn dispose(
    disposal: Disposal,
    Call(context, actor, request): Call<DeadLetterRequest>,
) -> Answer<DeadLettersTaken> {
    // The task survives a caller disconnect, so no message is left in both queues.
    let task = tokio::spawn(async move {
        let result = context.kinds.integrations.dispose(&request, disposal).await;
        let count = match &result {
            Ok(DeadLettersTaken { taken: 0, .. }) | Err(DeadLetterError::Unknown { .. }) => {
                return result;
            }
            Ok(DeadLettersTaken { taken, .. }) => taken.to_string(),
            Err(DeadLetterError::Feed(_)) => "an unknown number of".to_owned(),
        };
        let verb = if disposal == Disposal::Replay { "replayed" } else { "discarded" };
        let (kind, name) = (request.kind.as_str(), request.name);
        let detail = format!("{verb} {count} dead letters of the {kind} {name}");
        broker_services::audit::acted(AuditNote::action(actor, detail));
        result
    });
    Ok(Json(task.await??))
}

impl From<DeadLetterError> for ApiError {
    fn from(error: DeadLetterError) -> Self {
        let reason = match error {
            DeadLetterError::Unknown { .. } => Reason::InvalidField,
            DeadLetterError::Feed(_) => Reason::Unavailable,
        };
        Self::new(reason, error.to_string())
    }
}
