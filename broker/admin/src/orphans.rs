//! Routes that list and purge data whose definition was removed.

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::{
    EntryDeleted, NameRequest, Orphan, OrphanList, Problem, ProblemSeverity, ProblemSubject,
    Reason, path,
};
use broker_core::state::{Operation, OrphanOperation};
use broker_records::audit::truncate;
use jiff::Timestamp;

use super::AdminContext;
use super::api_error::ApiError;
use super::messages::{audit, commit};
use super::route_definition::{Answer, Call, Route, get, post};

/// Maximum orphans in a status.
const RECENT_MAX: usize = 100;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::ORPHANS, list, "Lists data whose definition was removed."),
        post(Administrator, path::ORPHANS_PURGE, purge, "Deletes an orphan."),
    ]
}

async fn list(context: AdminContext) -> Json<OrphanList> {
    Json(OrphanList { orphans: context.kinds.integrations.orphans() })
}

async fn purge(Call(context, actor, body): Call<NameRequest>) -> Answer<EntryDeleted> {
    let orphans = context.kinds.integrations.orphans();
    let Some(Orphan { name, messages, .. }) = orphans.iter().find(|it| it.name == body.name) else {
        let name = truncate(&body.name);
        let message = format!("{name:?} is not orphaned: use a name from the list of orphans");
        return Err(ApiError::new(Reason::NotFound, message));
    };
    audit(&actor, format!("purged the orphan {name} (messages: {messages})"));
    let deleted = commit(&context, &Operation::Orphan(OrphanOperation::Purge(name))).await?;
    Ok(Json(EntryDeleted { deleted }))
}

/// The orphans for a status, newest first.
pub(super) fn recent(context: &AdminContext) -> Vec<Orphan> {
    let state = context.raft.state();
    let mut orphans = state.unmeasured_orphans(context.raft.now());
    orphans.sort_by_key(|orphan| std::cmp::Reverse(orphan.orphaned_at));
    orphans.into_iter().filter_map(|it| state.measure_orphan(it)).take(RECENT_MAX).collect()
}

/// The overview's warning about an orphan.
pub(super) fn orphan_warning(Orphan { name, messages, expires_at, .. }: &Orphan) -> Problem {
    let deadline = Timestamp::from_second(*expires_at).unwrap_or(Timestamp::MAX);
    let texts = [
        &format!("The definition of {name} was removed"),
        &format!("Its data is orphaned, and will be deleted at {deadline}. Messages: {messages}."),
        "Restore the definition to keep the data, or purge the orphan with the plugin or admin API.",
    ];
    broker_problems::problem(ProblemSeverity::Warning, ProblemSubject::Cluster, Some(name), texts)
}
