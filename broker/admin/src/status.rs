//! `GET /v1/status`: a snapshot of this broker's state.

use std::sync::atomic::Ordering;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    BrokerHealth, BrokerState, BrokerStatus, Connects, Member, NodeId, PeerLink, PolicyCounts,
    PolicyStatus, RaftStatus, Role, path,
};

use broker_core::cluster_state::FEATURE_LEVEL_MAX;

use super::AdminContext;
use super::route_definition::{Route, get};
use broker_cluster::inter_thread::ReadinessGateState;
use broker_cluster::raft::{GroupStatus, RaftMember, RaftPhase, RaftRole};

pub(super) fn routes() -> Vec<Route> {
    vec![get(Viewer, path::STATUS, local_status, "Returns this broker's status.")]
}

async fn local_status(context: AdminContext) -> Json<BrokerStatus> {
    Json(collect_status(&context))
}

/// Collects the status that the operator's planners use.
pub(super) fn collect_status(context: &AdminContext) -> BrokerStatus {
    let group = context.raft.status();
    let draining = context.hub.drain().borrow().is_some();
    let readings = || context.workers.iter().map(|worker| worker.counters.read().engine);
    let ready_message = not_ready_reason(context);
    let level = *context.raft.feature_level().borrow();
    BrokerStatus {
        name: context.links.name().to_owned(),
        node_id: NodeId(context.links.node_id().0),
        cluster_id: context.identity.cluster_id.clone(),
        version: context.version.to_owned(),
        feature_level: FEATURE_LEVEL_MAX.into(),
        cluster_feature_level: level.into(),
        state: match group.phase {
            _ if draining => BrokerState::Draining,
            RaftPhase::Uninitialised => BrokerState::Uninitialised,
            // Includes leader elections, during which clients are still accepted.
            _ if context.gate.is_open() => BrokerState::Serving,
            RaftPhase::Joining | RaftPhase::Serving => BrokerState::Joining,
        },
        ready: ready_message.is_none(),
        ready_message: ready_message.unwrap_or_default(),
        raft: raft_status(&group),
        policy: policy_status(context),
        connections: readings().map(|engine| engine.connections).sum(),
        connects: Some(connect_counts(context)),
        sessions: readings().map(|engine| engine.sessions).sum(),
        drain: super::drain::drain_status(context),
        moves: Some(super::client_moves::move_status(context)),
        config_digest: context.config_digest.clone(),
        certificates: certificates(context),
        peers: peers(context, &group),
        unstable_links: context.links.status().unstable,
        started_at: context.started_at,
        uptime_seconds: context.started.elapsed().as_secs(),
        usage: Some(super::resource_usage::read_usage(context)),
        failing_sources: context.logins.failing_providers(),
        integrations: context.kinds.statuses(),
        health: BrokerHealth {
            abstains: context.raft.is_abstaining(),
            ..context.raft.health_report()
        },
        orphans: super::orphans::recent(context),
        near_limits: context.near_limits.read(),
        dormant_subscriptions: context
            .dormant_subscriptions
            .load(Ordering::Relaxed)
            .try_into()
            .ok(),
    }
}

fn connect_counts(context: &AdminContext) -> Connects {
    let mut sum = Connects::default();
    for reading in context.workers.iter().map(|worker| worker.counters.read()) {
        sum.accepted += reading.engine.connects_accepted;
        sum.failed += reading.engine.connects_refused + reading.tls_handshakes_failed;
    }
    sum
}

/// The reason the broker is not ready; `None` if it accepts clients.
pub(super) fn not_ready_reason(context: &AdminContext) -> Option<String> {
    if context.hub.drain().borrow().is_some() {
        return Some("the broker is being drained".to_owned());
    }
    match context.gate.state() {
        // Listeners open shortly after the gate does, and may fail to rebind their port.
        ReadinessGateState::Open => {
            let shut = context.listeners.iter().find(|(_, counters)| !counters.is_listening());
            shut.map(|(name, counters)| match counters.listen_error() {
                Some(error) => format!("the listener {name:?} cannot listen on {error}"),
                None => format!("the listener {name:?} is not open yet"),
            })
        }
        ReadinessGateState::Closed { reason } => Some(reason),
    }
}

pub(super) fn members(members: &[RaftMember]) -> Vec<Member> {
    let one = |member: &RaftMember| Member {
        node_id: NodeId(member.node.0),
        name: member.name.clone(),
        voter: member.is_voter,
        matched_index: member.matched_index,
    };
    members.iter().map(one).collect()
}

fn raft_status(group: &GroupStatus) -> RaftStatus {
    RaftStatus {
        role: match group.role {
            RaftRole::Leader => Role::Leader,
            RaftRole::Follower => Role::Follower,
            RaftRole::Learner => Role::Learner,
            RaftRole::None => Role::None,
        },
        term: group.term,
        leader: group.leader.map(|leader| NodeId(leader.0)),
        quorum_acknowledged_ms_ago: group
            .quorum_acknowledged
            .map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)),
        members: members(&group.members),
        membership_log_index: group.membership_log_index,
        membership_settled: group.is_membership_settled,
        last_log_index: group.last_log_index,
        last_applied_index: group.last_applied_index,
        caught_up: group.is_caught_up,
    }
}

fn policy_status(context: &AdminContext) -> PolicyStatus {
    let enforced = *context.hub.watch_enforced().borrow();
    let policy = context.raft.policy().borrow().policy.clone();
    let counts = policy.counts();
    PolicyStatus {
        enforced_revision: enforced.map(|revision| revision.to_string()).unwrap_or_default(),
        applied_revision: policy.revision().to_string(),
        revocation_mark: context.tls.revoked().snapshot().fingerprint(),
        counts: PolicyCounts {
            clients: counts.clients as u64,
            groups: counts.groups as u64,
            roles: counts.roles as u64,
            rules: counts.acls as u64,
        },
    }
}

fn peers(context: &AdminContext, group: &GroupStatus) -> Vec<PeerLink> {
    let links = context.links.status();
    let mut peers: Vec<PeerLink> = links
        .live
        .iter()
        .map(|live| PeerLink {
            node_id: Some(NodeId(live.node.0)),
            name: live.name.clone(),
            outbound: true,
            inbound: links.accepted.contains(&live.node),
            last_error: None,
        })
        .collect();
    for member in &group.members {
        let is_known = |peer: &PeerLink| peer.node_id == Some(NodeId(member.node.0));
        if member.node == context.links.node_id() || peers.iter().any(is_known) {
            continue;
        }
        let refusal = links
            .refusals
            .iter()
            .rev()
            .find(|refusal| refusal.common_name.as_deref() == Some(member.name.as_str()));
        peers.push(PeerLink {
            node_id: Some(NodeId(member.node.0)),
            name: member.name.clone(),
            outbound: false,
            inbound: links.accepted.contains(&member.node),
            last_error: refusal.map(|refusal| refusal.reason.clone()),
        });
    }
    peers
}

/// The certificates in use, including the enrolment files.
fn certificates(context: &AdminContext) -> broker_admin_api::CertificateStatus {
    let mut status = context.tls.status();
    let enrolment = broker_services::enrolment::report().unwrap_or_default();
    status.last_reload_error = status.last_reload_error.or(enrolment.reload_error);
    status.enrolment = enrolment.cas;
    status
}
