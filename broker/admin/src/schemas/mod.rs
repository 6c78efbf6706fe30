//! Routes for cluster-wide schema status and flagged messages.

mod describe;
mod dry_run;

use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
use broker_admin_api::{
    DeadLettersTaken, FlaggedList, FlaggedRequest, Gathered, IntegrationKind, IntegrationStatus,
    NameRequest, Reason, SchemaDetail, SchemaList, path,
};
use broker_core::feed::FeedError;
use broker_process::blocking::spawn_blocking;
use broker_records::audit::{PendingAuditEntry, truncate};
use broker_records::{Actor, RecordKey};
use broker_schema::SchemaRecord;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AdminContext;
use super::access_control::with_view;
use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, get, post};
use super::rule_dry_run::run_with_permit;
use describe::Reports;

/// A dry run sees only the caller's messages. Decoding may use names from other messages.
pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::SCHEMAS, list, "Lists schemas and their counters."),
        post(Viewer, path::SCHEMAS_READ, read, "Returns a schema and its recent failures."),
        get(Viewer, path::SCHEMAS_ASYNCAPI, asyncapi, "Exports topic schemas as AsyncAPI 3."),
        post(Viewer, path::SCHEMAS_TEST, dry_run::test, "Tests a draft schema on samples."),
        post(Viewer, path::SCHEMAS_INFER, dry_run::infer, "Infers a schema from sample messages."),
        post(Operator, path::SCHEMAS_DECODE, dry_run::decode, "Decodes a payload to JSON."),
        post(Operator, path::FLAGGED_LIST, list_flagged, "Lists the oldest flagged messages."),
        post(Administrator, path::FLAGGED_DISCARD, discard_flagged, "Discards flagged messages."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Statuses>()]
}

#[derive(Serialize, Deserialize)]
struct Statuses {
    only: Option<String>,
}

impl PeerQuery for Statuses {
    const NAME: &'static str = "schemas";
    type Part = Vec<IntegrationStatus>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let kinds = context.kinds.clone();
        Ok(spawn_blocking(move || kinds.status(IntegrationKind::Schema, self.only.as_deref()))
            .await?)
    }
}

async fn list(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<SchemaList>> {
    let parts = query_all(&context, &actor, Statuses { only: None }).await?;
    let (given, silent) = (parts.by_broker, parts.unresponsive);
    let join = move |view| Ok(SchemaList { schemas: Reports::of(&given).summaries(&view) });
    Ok(Json(Gathered { answer: with_view(&context, join).await?, silent }))
}

async fn read(Call(context, actor, body): Call<NameRequest>) -> Answer<Gathered<SchemaDetail>> {
    let NameRequest { name } = body;
    check_exists(&context, &name)?;
    let parts = query_all(&context, &actor, Statuses { only: Some(name.clone()) }).await?;
    let (given, silent) = (parts.by_broker, parts.unresponsive);
    let join = move |view| Reports::of(&given).detail(&view, &name).ok_or_else(|| not_found(&name));
    Ok(Json(Gathered { answer: with_view(&context, join).await?, silent }))
}

async fn asyncapi(context: AdminContext) -> Answer<Value> {
    let (schemas, cluster) = (context.kinds.schemas.current(), context.config.cluster.as_ref());
    let title = cluster.map_or(context.links.name(), |cluster| &cluster.name).to_owned();
    let write = move || {
        let usable = schemas.all().iter().filter(|schema| schema.problem().is_none());
        broker_schema::asyncapi(&title, usable.map(|schema| schema.spec()))
    };
    run_with_permit(write).await.map(Json)
}

async fn list_flagged(Call(context, actor, request): Call<FlaggedRequest>) -> Answer<FlaggedList> {
    check_exists(&context, &request.name)?;
    let list = context.kinds.integrations.list_flagged(&request).await.map_err(unavailable)?;
    let detail = format!("read the flagged messages of the schema {}", request.name);
    broker_services::audit::record_action(PendingAuditEntry::action(actor, detail));
    Ok(Json(list))
}

async fn discard_flagged(
    Call(context, actor, request): Call<FlaggedRequest>,
) -> Answer<DeadLettersTaken> {
    check_exists(&context, &request.name)?;
    // The task survives a caller disconnect, so every discard is audited.
    let task = tokio::spawn(async move {
        let result = context.kinds.integrations.discard_flagged(&request).await;
        let count = match &result {
            Ok(DeadLettersTaken { taken: 0, .. }) => return result,
            Ok(DeadLettersTaken { taken, .. }) => taken.to_string(),
            Err(_) => "an unknown number of".to_owned(),
        };
        let detail = format!("discarded {count} flagged messages of the schema {}", request.name);
        broker_services::audit::record_action(PendingAuditEntry::action(actor, detail));
        result
    });
    Ok(Json(task.await?.map_err(unavailable)?))
}

fn check_exists(context: &AdminContext, name: &str) -> Result<(), ApiError> {
    let key = RecordKey::of::<SchemaRecord>(name);
    context.records.current().records().get(&key).map(drop).ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> ApiError {
    ApiError::new(Reason::NotFound, format!("there is no schema {:?}", truncate(name)))
}

fn unavailable(error: FeedError) -> ApiError {
    ApiError::new(Reason::Unavailable, error.to_string())
}
