//! The status of rules, sinks and bridges, and their dead letters.

use axum::extract::{FromRef, State};
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json};
use broker_admin_api::AdminRole::{self, Administrator, Operator, Viewer};
use broker_admin_api::{
    DeadLetterList, DeadLetterRequest, DeadLettersTaken, IntegrationStatus, Reason, path,
};
use broker_records::Actor;
use broker_records::audit::Note;

use super::AdminContext;
use super::refusal::Refusal;
use super::routes::{Answer, Body};
use crate::forwarding::{DeadLetterError, Disposal, Integrations};

/// The routes, each after its lowest role. A list shows payloads, and a discard loses them.
pub(super) fn routes<S>() -> [(AdminRole, &'static str, MethodRouter<S>); 4]
where
    S: Clone + Send + Sync + 'static,
    Integrations: FromRef<S>,
{
    let disposing =
        |disposal| post(move |state, actor, body| dispose(disposal, state, actor, body));
    [
        (Viewer, path::INTEGRATIONS, get(status)),
        (Operator, path::DEAD_LETTERS_REPLAY, disposing(Disposal::Replay)),
        (Administrator, path::DEAD_LETTERS_LIST, post(list)),
        (Administrator, path::DEAD_LETTERS_DISCARD, disposing(Disposal::Discard)),
    ]
}

async fn status(State(integrations): State<Integrations>) -> Json<Vec<IntegrationStatus>> {
    Json(integrations.status())
}

async fn list(
    State(integrations): State<Integrations>,
    body: Body<DeadLetterRequest>,
) -> Answer<DeadLetterList> {
    let Json(request) = body?;
    Ok(Json(integrations.dead_letters(&request).await?))
}

async fn dispose(
    disposal: Disposal,
    State(integrations): State<Integrations>,
    Extension(actor): Extension<Actor>,
    body: Body<DeadLetterRequest>,
) -> Answer<DeadLettersTaken> {
    let Json(request) = body?;
    // The task goes on if the caller hangs up, so no letter is left in both queues.
    let task = tokio::spawn(async move {
        let result = integrations.dispose(&request, disposal).await;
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
        crate::audit::acted(Note::action(actor, detail));
        result
    });
    Ok(Json(task.await??))
}

impl FromRef<AdminContext> for Integrations {
    fn from_ref(context: &AdminContext) -> Self {
        context.integrations.clone()
    }
}

impl From<DeadLetterError> for Refusal {
    fn from(error: DeadLetterError) -> Self {
        let reason = match error {
            DeadLetterError::Unknown { .. } => Reason::InvalidField,
            DeadLetterError::Feed(_) => Reason::Unavailable,
        };
        Self::new(reason, error.to_string())
    }
}
