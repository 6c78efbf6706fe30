//! `POST /v1/cluster/recover`: forced recovery from a lost quorum.

use axum::Json;
use broker_admin_api::{Reason, RecoverRequest, Recovery, Replica, SilentBroker};
use broker_problems::plan_recovery;
use broker_records::Actor;
use broker_records::audit::{PendingAuditEntry, TrailChange};
use serde::{Deserialize, Serialize};

use super::AdminContext;
use super::api_error::ApiError;
use super::caller::Caller;
use super::peer_query::{PeerQuery, query_all};
use super::route_definition::{Answer, Call};

#[derive(Serialize, Deserialize)]
pub(super) struct ReplicaQuery;

impl PeerQuery for ReplicaQuery {
    const NAME: &'static str = "replica";
    type Part = Replica;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Replica, ApiError> {
        Ok(context.raft.describe_replica())
    }
}

pub(super) async fn recover(
    Call(context, caller, request): Call<RecoverRequest, Caller>,
) -> Answer<Recovery> {
    // Without a quorum, this broker cannot know whether a token or account has been revoked.
    if request.confirm.is_some() && !caller.is_authenticated_by_connection() {
        let message = "a token or console login cannot force a recovery: run `kubectl mqtt \
            recover`, or present an administrator's client certificate";
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    let actor = caller.actor();
    let mut plan = recovery_plan(&context, &actor).await?;
    let Some(confirmed) = request.confirm else { return Ok(Json(plan)) };
    let Replica { name, node_id, last_log_index, .. } = &plan.survivor;
    if confirmed != *node_id || node_id.0 != context.links.node_id().0 {
        let message = format!("confirm: the best survivor is {name}: send it {node_id}");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    tracing::warn!(actor = actor.name, warning = plan.warning, "recovering the cluster by force");
    let index = last_log_index.unwrap_or(0);
    let detail = format!("forced a recovery from {name}, whose Raft log ended at entry {index}");
    // The task continues if the caller disconnects.
    tokio::spawn(perform_recovery(context, PendingAuditEntry::action(actor, detail))).await??;
    plan.recovered = true;
    Ok(Json(plan))
}

async fn recovery_plan(context: &AdminContext, actor: &Actor) -> Result<Recovery, ApiError> {
    let refused = |message: String| ApiError::new(Reason::Unavailable, message);
    let responses = query_all(context, actor, ReplicaQuery).await?;
    let plan = plan_recovery(responses.by_broker.into_values().collect()).map_err(refused)?;
    let peers = super::status::collect_status(context).peers;
    for SilentBroker { broker, reason } in responses.unresponsive {
        if peers.iter().any(|peer| peer.name == broker && (peer.outbound || peer.inbound)) {
            return Err(refused(format!(
                "{broker} is running, but its Raft log is unknown ({reason}): retry, or stop it"
            )));
        }
    }
    Ok(plan)
}

async fn perform_recovery(context: AdminContext, note: PendingAuditEntry) -> Result<(), ApiError> {
    let now = broker_process::wall_clock::now().as_secs();
    let outcome = context.raft.force_recovery(now).await;
    // A recovery that timed out still takes effect.
    if matches!(outcome, Ok(()) | Err(broker_cluster::raft::MembershipError::TimedOut)) {
        let change = TrailChange { notes: vec![note.clone()], ..TrailChange::default() };
        if context.records.audit(change).await.is_err() {
            broker_services::audit::record_action(note);
        }
    }
    Ok(outcome?)
}
