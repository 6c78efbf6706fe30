//! Routes for retained and delayed messages, subscriptions, publishing and route explanation.
//!
//! The called broker reads the replicated state. Every broker scans its workers in batches.

pub(super) mod convert;
mod delayed;
mod explain_routing;
mod page;
mod publish;
mod receivers;
pub(super) mod retained;
mod shared_subscriptions;
mod subscriptions;

use broker_admin_api::AdminRole::{Operator, Viewer};
use broker_admin_api::path;
use broker_core::state::{Operation, OperationOutcome};
use broker_records::Actor;
use broker_records::audit::PendingAuditEntry;

pub(super) use explain_routing::resolve_listener;

use super::AdminContext;
use super::api_error::ApiError;
use super::peer_query::QueryHandler;
use super::record_edits::invalid;
use super::route_definition::{Route, post};

pub(super) fn routes() -> Vec<Route> {
    use subscriptions::{delete, list};
    vec![
        post(Viewer, path::RETAINED_LIST, retained::list, "Lists retained messages."),
        post(Operator, path::RETAINED_READ, retained::read, "Returns a retained message."),
        post(Operator, path::RETAINED_DELETE, retained::delete, "Deletes a retained message."),
        post(Viewer, path::DELAYED_LIST, delayed::list, "Lists delayed messages."),
        post(Operator, path::DELAYED_READ, delayed::read, "Returns a delayed message."),
        post(Operator, path::DELAYED_DELETE, delayed::delete, "Deletes a delayed message."),
        post(Viewer, path::SUBSCRIPTIONS_LIST, list, "Lists subscriptions."),
        post(Operator, path::SUBSCRIPTIONS_DELETE, delete, "Deletes a subscription."),
        post(
            Viewer,
            path::GROUPS_LIST,
            shared_subscriptions::list,
            "Lists shared subscription groups.",
        ),
        post(Operator, path::MESSAGES_PUBLISH, publish::publish, "Publishes a message."),
        post(
            Viewer,
            path::MESSAGES_EXPLAIN,
            explain_routing::explain,
            "Explains a message's route.",
        ),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![
        QueryHandler::of::<delayed::List>(),
        QueryHandler::of::<delayed::Read>(),
        QueryHandler::of::<delayed::Delete>(),
        QueryHandler::of::<subscriptions::List>(),
        QueryHandler::of::<subscriptions::Delete>(),
        QueryHandler::of::<shared_subscriptions::List>(),
        QueryHandler::of::<explain_routing::ListenerOf>(),
        QueryHandler::of::<receivers::Receivers>(),
    ]
}

/// Commits an operation, and waits until the brokers have applied it. False if it found nothing.
pub(super) async fn commit(
    context: &AdminContext,
    operation: &Operation<'_>,
) -> Result<bool, ApiError> {
    let mut encoded = Vec::new();
    let _ = operation.encode(&mut encoded);
    let proposed = context.raft.propose_sessions(context.raft.now(), encoded.into()).await?;
    context.raft.wait_applied_everywhere(proposed.log_index).await;
    Ok(proposed.outcomes == [OperationOutcome::Done])
}

/// Changes are audited before the commit, which may succeed even if the response is lost.
pub(super) fn audit(actor: &Actor, detail: String) {
    broker_services::audit::record_action(PendingAuditEntry::action(actor.clone(), detail));
}
