//! Routes for cluster-wide extension status, and disconnects requested by extensions.

mod describe;

use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::{
    DisconnectRequest, ExtensionDetail, ExtensionList, ExtensionRequest, Gathered, IntegrationKind,
    IntegrationStatus, Reason, path,
};
use broker_extension::ExtensionRecord;
use broker_process::blocking::spawn_blocking;
use broker_records::audit::{PendingAuditEntry, truncate};
use broker_records::{Actor, RecordKey, Via};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::AdminContext;
use super::access_control::with_view;
use super::api_error::ApiError;
use super::caller::Caller;
use super::clients::Disconnect;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, get, post};

pub(super) use describe::deliver_hook_names;

/// Maximum concurrent disconnects. Others wait in the extensions' queue.
const DISCONNECTS_MAX: usize = 8;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::EXTENSIONS, list, "Lists extensions and their counters."),
        post(Viewer, path::EXTENSION, read, "Returns an extension and, for operators, its log."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Statuses>()]
}

/// Peer query for the status of all extensions, or of one with its log.
#[derive(Serialize, Deserialize)]
struct Statuses {
    only: Option<String>,
}

impl PeerQuery for Statuses {
    const NAME: &'static str = "extensions";
    type Part = Vec<IntegrationStatus>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let (kinds, kind) = (context.kinds.clone(), IntegrationKind::Extension);
        Ok(spawn_blocking(move || kinds.status(kind, self.only.as_deref())).await?)
    }
}

async fn list(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<ExtensionList>> {
    let parts = query_all(&context, &actor, Statuses { only: None }).await?;
    let (given, silent) = (parts.by_broker, parts.unresponsive);
    let join = move |view| Ok(ExtensionList { extensions: describe::summaries(&view, &given) });
    Ok(Json(Gathered { answer: with_view(&context, join).await?, silent }))
}

/// Logs may contain payloads, so viewers cannot read them and every read is audited.
async fn read(
    Call(context, caller, body): Call<ExtensionRequest, Caller>,
) -> Answer<Gathered<ExtensionDetail>> {
    let ExtensionRequest { name, without_log } = body;
    if context.records.current().records().get(&RecordKey::of::<ExtensionRecord>(&name)).is_none() {
        return Err(not_found(&name));
    }
    let actor = caller.actor();
    let parts = query_all(&context, &actor, Statuses { only: Some(name.clone()) }).await?;
    let (given, silent) = (parts.by_broker, parts.unresponsive);
    let join = move |view| describe::detail(&view, &given, &name).ok_or_else(|| not_found(&name));
    let mut answer = with_view(&context, join).await?;
    answer.is_log_withheld = caller.role < Operator;
    if answer.is_log_withheld || without_log {
        answer.summary.tally.log.clear();
    }
    if !answer.summary.tally.log.is_empty() {
        let detail = format!("read the log of the extension {}", answer.summary.name);
        broker_services::audit::record_action(PendingAuditEntry::action(actor, detail));
    }
    Ok(Json(Gathered { answer, silent }))
}

fn not_found(name: &str) -> ApiError {
    ApiError::new(Reason::NotFound, format!("there is no extension {:?}", truncate(name)))
}

/// Executes disconnect requests from local extensions until dropped.
pub(crate) async fn serve_disconnects(context: AdminContext) {
    let mut under_way = JoinSet::new();
    loop {
        if under_way.len() >= DISCONNECTS_MAX {
            under_way.join_next().await;
        }
        let (extension, client_id, done) = context.kinds.extensions.next_disconnect().await;
        let context = context.clone();
        under_way.spawn(async move {
            disconnect(&context, &extension, client_id).await;
            drop(done);
        });
    }
}

/// Peers are not queried if the client is local.
async fn disconnect(context: &AdminContext, extension: &str, client_id: String) {
    let actor = Actor::new(Via::Broker, format!("extension {extension}"));
    let request = DisconnectRequest { client_id, drop_will: false };
    if !matches!(Disconnect(request.clone()).answer(context, &actor).await, Ok(false)) {
        return;
    }
    let Ok(parts) = query_all(context, &actor, Disconnect(request)).await else { return };
    if let Some(silent) =
        parts.unresponsive.first().filter(|_| !parts.by_broker.values().any(|had| *had))
    {
        let (broker, reason) = (&silent.broker, &silent.reason);
        tracing::debug!(%extension, %broker, %reason, "a broker did not confirm a disconnect");
    }
}
