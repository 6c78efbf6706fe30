//! Executes planned Raft membership changes, leadership transfers and drains, on both platforms.
//! IO; makes no decisions.

use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, DemoteRequest, DrainRequest, NodeId, PromoteRequest,
    RemoveRequest, TransferRequest,
};
use operator_core::cluster::ValidatedCluster;
use operator_core::membership::Step;
use operator_core::rollout::{NextStep, drain_rate};

use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// A change that was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Changed {
    /// The affected broker.
    pub(crate) broker: String,
    /// A description, to append to the broker's name.
    pub(crate) description: String,
}

/// Executes a step's membership change; `None` if it has none.
///
/// # Errors
/// A description of the failure.
pub(crate) async fn change_membership(
    admin: &dyn BrokerAdmin,
    endpoint: impl Fn(&str) -> Result<BrokerEndpoint, String>,
    cluster: &ValidatedCluster,
    step: &Step,
) -> Result<Option<Changed>, String> {
    let changed = |broker: &str, description: String| {
        Ok(Some(Changed { broker: broker.to_owned(), description }))
    };
    match step {
        Step::Bootstrap { broker, node_id } => {
            let cluster_id = cluster.cluster_id.clone();
            let request = BootstrapRequest { cluster_id, node_id: *node_id };
            admin.bootstrap(&endpoint(broker)?, &request).await.map_err(format_error)?;
            changed(broker, "bootstrapped the cluster".to_owned())
        }
        Step::AddLearner { leader, broker, node_id, expected_membership_log_index } => {
            let request = AddLearnerRequest {
                node_id: *node_id,
                name: broker.clone(),
                expected_membership_log_index: *expected_membership_log_index,
            };
            admin.add_learner(&endpoint(leader)?, &request).await.map_err(format_error)?;
            changed(broker, "joined as a learner".to_owned())
        }
        Step::Promote { leader, broker, node_id, expected_membership_log_index } => {
            let request = PromoteRequest {
                node_id: *node_id,
                expected_membership_log_index: *expected_membership_log_index,
            };
            admin.promote(&endpoint(leader)?, &request).await.map_err(format_error)?;
            changed(broker, "was promoted to voter".to_owned())
        }
        Step::Demote { leader, broker, node_id, reason, expected_membership_log_index } => {
            let request = DemoteRequest {
                node_id: *node_id,
                expected_membership_log_index: *expected_membership_log_index,
            };
            admin.demote(&endpoint(leader)?, &request).await.map_err(format_error)?;
            changed(broker, format!("was demoted to learner: {reason}"))
        }
        Step::Drain { broker } => {
            let rate = cluster.rollout.clients_moved_per_second;
            drain(admin, &endpoint(broker)?, Some(rate)).await.map(Some)
        }
        Step::Remove { leader, broker, node_id, reason, expected_membership_log_index } => {
            let request = RemoveRequest {
                node_id: *node_id,
                expected_membership_log_index: *expected_membership_log_index,
            };
            admin.remove(&endpoint(leader)?, &request).await.map_err(format_error)?;
            changed(broker, format!("(node {node_id}) was removed from the cluster: {reason}"))
        }
        Step::TransferLeadership { leader, to } => {
            transfer_leadership(admin, &endpoint(leader)?, *to).await.map(Some)
        }
        Step::RecordFounded | Step::Wait { .. } | Step::Aligned | Step::Refuse { .. } => Ok(None),
    }
}

/// Executes a rollout step that transfers leadership, or starts or cancels a drain.
///
/// # Errors
/// A description of the failure.
pub(crate) async fn prepare_restart(
    admin: &dyn BrokerAdmin,
    endpoint: impl Fn(&str) -> Result<BrokerEndpoint, String>,
    cluster: &ValidatedCluster,
    step: &NextStep,
) -> Result<Option<Changed>, String> {
    match step {
        NextStep::TransferLeadership { broker, to } => {
            transfer_leadership(admin, &endpoint(broker)?, *to).await.map(Some)
        }
        NextStep::Drain { broker } => {
            let rate = cluster.rollout.clients_moved_per_second;
            drain(admin, &endpoint(broker)?, Some(rate)).await.map(Some)
        }
        NextStep::EndDrain { broker } => drain(admin, &endpoint(broker)?, None).await.map(Some),
        NextStep::Restart { .. }
        | NextStep::Done
        | NextStep::Wait { .. }
        | NextStep::Halt { .. } => Ok(None),
    }
}

/// Requests a leadership transfer.
async fn transfer_leadership(
    admin: &dyn BrokerAdmin,
    leader: &BrokerEndpoint,
    to: NodeId,
) -> Result<Changed, String> {
    admin.transfer(leader, &TransferRequest { to: Some(to) }).await.map_err(format_error)?;
    Ok(Changed {
        broker: leader.name.clone(),
        description: format!("is transferring leadership to {to}"),
    })
}

/// Drains a broker at the given number of clients per second, or cancels the drain.
async fn drain(
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
    clients_per_second: Option<u32>,
) -> Result<Changed, String> {
    let clients_per_second = match clients_per_second {
        Some(0) => {
            Some(drain_rate(0, admin.status(broker).await.map_err(format_error)?.connections))
        }
        given => given,
    };
    let request = clients_per_second.map_or_else(DrainRequest::end, DrainRequest::begin);
    let status = admin.drain(broker, &request).await.map_err(format_error)?;
    let description = match clients_per_second {
        Some(rate) => format!("is draining its {} clients, {rate} per second", status.connections),
        None => "accepts clients again".to_owned(),
    };
    Ok(Changed { broker: broker.name.clone(), description })
}

fn format_error(error: AdminError) -> String {
    error.with_causes()
}
