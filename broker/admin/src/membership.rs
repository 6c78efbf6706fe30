//! Routes for Raft membership changes and leadership transfer.

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Operator};
use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, DemoteRequest, MembershipChanged, NodeId, PromoteRequest,
    Reason, RemoveRequest, TransferAccepted, TransferRequest, path,
};
use broker_core::types::NodeId as CoreNodeId;
use broker_records::audit::PendingAuditEntry;

use super::api_error::ApiError;
use super::quorum_recovery::recover;
use super::route_definition::{Answer, Call, Route, post};
use super::status;
use broker_cluster::raft::GroupStatus;
use broker_services::audit::record_action;

fn change_response(status: &GroupStatus) -> Json<MembershipChanged> {
    Json(MembershipChanged {
        membership_log_index: status.membership_log_index.unwrap_or(0),
        members: status::members(&status.members),
    })
}

fn core_node_id(node: NodeId) -> CoreNodeId {
    CoreNodeId(node.0)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(Operator, path::TRANSFER, transfer, "Transfers Raft leadership."),
        post(Administrator, path::BOOTSTRAP, bootstrap, "Bootstraps the cluster here."),
        post(Administrator, path::LEARNERS, add_learner, "Adds a Raft learner."),
        post(Administrator, path::VOTERS, promote, "Promotes a learner to voter."),
        post(Administrator, path::DEMOTE, demote, "Demotes a voter to learner."),
        post(Administrator, path::REMOVE, remove, "Removes a member."),
        post(Administrator, path::RECOVER, recover, "Plans or forces recovery from a lost quorum."),
    ]
}

async fn bootstrap(Call(context, _, request): Call<BootstrapRequest>) -> Answer<MembershipChanged> {
    let own = &context.identity.cluster_id;
    if request.cluster_id != *own {
        let message =
            format!("cluster_id {:?}: this broker is configured with {own:?}", request.cluster_id);
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    let this = context.links.node_id();
    if core_node_id(request.node_id) != this {
        let message = format!("node_id {}: this broker is {this}", request.node_id);
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    tracing::info!(node_id = %this, "bootstrapping the cluster");
    Ok(change_response(&context.raft.bootstrap().await?))
}

async fn add_learner(
    Call(context, _, request): Call<AddLearnerRequest>,
) -> Answer<MembershipChanged> {
    tracing::info!(node_id = %request.node_id, name = %request.name, "adding a learner");
    let (node, expected) = (core_node_id(request.node_id), request.expected_membership_log_index);
    Ok(change_response(&context.raft.add_learner(node, &request.name, expected).await?))
}

async fn promote(Call(context, _, request): Call<PromoteRequest>) -> Answer<MembershipChanged> {
    tracing::info!(node_id = %request.node_id, "promoting a learner to voter");
    let (node, expected) = (core_node_id(request.node_id), request.expected_membership_log_index);
    Ok(change_response(&context.raft.promote(node, expected).await?))
}

async fn demote(Call(context, actor, request): Call<DemoteRequest>) -> Answer<MembershipChanged> {
    tracing::info!(node_id = %request.node_id, "demoting a voter to learner");
    let (node, expected) = (core_node_id(request.node_id), request.expected_membership_log_index);
    let status = context.raft.demote(node, expected).await?;
    record_action(PendingAuditEntry::action(actor, format!("took the vote of the member {node}")));
    Ok(change_response(&status))
}

async fn remove(Call(context, actor, request): Call<RemoveRequest>) -> Answer<MembershipChanged> {
    tracing::info!(node_id = %request.node_id, "removing a member");
    let (node, expected) = (core_node_id(request.node_id), request.expected_membership_log_index);
    let status = context.raft.remove(node, expected).await?;
    record_action(PendingAuditEntry::action(actor, format!("removed the member {node}")));
    Ok(change_response(&status))
}

async fn transfer(
    Call(context, actor, request): Call<TransferRequest>,
) -> Answer<TransferAccepted> {
    let to = context.raft.transfer_leader(request.to.map(core_node_id)).await?;
    tracing::info!(node_id = %to, "transferring leadership");
    record_action(PendingAuditEntry::action(
        actor,
        format!("handed leadership to the member {to}"),
    ));
    Ok(Json(TransferAccepted { to: NodeId(to.0) }))
}
