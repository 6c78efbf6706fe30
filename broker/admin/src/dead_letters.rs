//! Routes that list, read, replay and discard dead letters.

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Operator};
use broker_admin_api::{
    DeadLetterList, DeadLetterName, DeadLetterQuery, DeadLetterRequest, DeadLettersTaken,
    IntegrationKind, Listing, MessageContent, NumberedDeadLetter, Reason, path,
};
use broker_kinds::integrations::{DeadLetterError, Disposal};
use broker_records::Actor;

use super::api_error::ApiError;
use super::messages::audit;
use super::messages::convert::content;
use super::paging;
use super::route_definition::{Answer, Call, Route, post};

/// Listing dead letters exposes payloads, and discarding them loses data.
pub(super) fn routes() -> Vec<Route> {
    use Disposal::{Discard, Replay};
    let all = |disposal| move |call| replay_or_discard(disposal, call);
    let one = |disposal| move |call| replay_or_discard_one(disposal, call);
    vec![
        post(Operator, path::DEAD_LETTERS_REPLAY, all(Replay), "Requeues dead letters."),
        post(Operator, path::DEAD_LETTERS_REPLAY_ONE, one(Replay), "Requeues a dead letter."),
        post(Administrator, path::DEAD_LETTERS_LIST, list, "Lists the oldest dead letters."),
        post(Administrator, path::DEAD_LETTERS_PAGE, page, "Lists a page of dead letters."),
        post(Administrator, path::DEAD_LETTERS_READ, read, "Returns a dead letter's message."),
        post(Administrator, path::DEAD_LETTERS_DISCARD, all(Discard), "Discards dead letters."),
        post(
            Administrator,
            path::DEAD_LETTERS_DISCARD_ONE,
            one(Discard),
            "Discards a dead letter.",
        ),
    ]
}

fn audit_read(actor: &Actor, kind: IntegrationKind, name: &str) {
    audit(actor, format!("read the dead letters of the {} {name}", kind.as_str()));
}

async fn list(Call(context, actor, request): Call<DeadLetterRequest>) -> Answer<DeadLetterList> {
    let list = context.kinds.integrations.dead_letters(&request).await?;
    audit_read(&actor, request.kind, &request.name);
    Ok(Json(list))
}

async fn page(
    Call(context, actor, query): Call<DeadLetterQuery>,
) -> Answer<Listing<NumberedDeadLetter>> {
    let limit = paging::page_size(query.limit)?;
    let page = context.kinds.integrations.dead_letter_page(&query, limit).await?;
    audit_read(&actor, query.kind, &query.name);
    Ok(Json(page))
}

async fn read(Call(context, actor, name): Call<DeadLetterName>) -> Answer<Option<MessageContent>> {
    let letter = context.kinds.integrations.dead_letter(&name).await?;
    audit_read(&actor, name.kind, &name.name);
    Ok(Json(letter.and_then(|letter| content(&letter.message))))
}

async fn replay_or_discard(
    disposal: Disposal,
    Call(context, actor, request): Call<DeadLetterRequest>,
) -> Answer<DeadLettersTaken> {
    let owner = (request.kind, request.name.clone());
    let work =
        async move { context.kinds.integrations.replay_or_discard(&request, disposal).await };
    run_audited(actor, owner, disposal, work).await
}

async fn replay_or_discard_one(
    disposal: Disposal,
    Call(context, actor, name): Call<DeadLetterName>,
) -> Answer<DeadLettersTaken> {
    let owner = (name.kind, name.name.clone());
    let work =
        async move { context.kinds.integrations.replay_or_discard_one(&name, disposal).await };
    run_audited(actor, owner, disposal, work).await
}

/// The work survives a caller disconnect, so no message is left in both queues.
async fn run_audited(
    actor: Actor,
    (kind, name): (IntegrationKind, String),
    disposal: Disposal,
    work: impl Future<Output = Result<DeadLettersTaken, DeadLetterError>> + Send + 'static,
) -> Answer<DeadLettersTaken> {
    let task = tokio::spawn(async move {
        let result = work.await;
        let count = match &result {
            Ok(DeadLettersTaken { taken: 0, .. }) | Err(DeadLetterError::Unknown { .. }) => {
                return result;
            }
            Ok(DeadLettersTaken { taken, .. }) => taken.to_string(),
            Err(DeadLetterError::Feed(_)) => "an unknown number of".to_owned(),
        };
        let verb = if disposal == Disposal::Replay { "replayed" } else { "discarded" };
        audit(&actor, format!("{verb} {count} dead letters of the {} {name}", kind.as_str()));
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
