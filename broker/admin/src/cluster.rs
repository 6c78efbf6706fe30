//! Cluster inspection routes: `GET /v1/cluster` and `GET /v1/shards`.

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{ClusterView, MemberView, NodeId, Role, ShardView, ShardsView, path};
use broker_process::blocking::spawn_blocking;

use super::AdminContext;
use super::route_definition::{Answer, Route, get};
use broker_cluster::raft::{GroupStatus, RaftMember, RaftRole};

/// The Raft group that holds all shards.
const META: &str = "meta";

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::CLUSTER, cluster, "Lists the cluster members."),
        get(Viewer, path::SHARDS, shards, "Returns replicated state statistics."),
    ]
}

async fn cluster(context: AdminContext) -> Json<ClusterView> {
    let level = *context.raft.feature_level().borrow();
    let raft = context.raft.status();
    let voters = raft.members.iter().filter(|member| member.is_voter).count() as u64;
    let mut members: Vec<MemberView> =
        raft.members.iter().map(|one| member_view(&context, &raft, one)).collect();
    members.sort_by(|one, other| one.name.cmp(&other.name));
    Json(ClusterView {
        cluster_id: context.identity.cluster_id.clone(),
        answered_by: context.links.name().to_owned(),
        term: raft.term,
        leader: raft.leader.map(|leader| NodeId(leader.0)),
        membership_log_index: raft.membership_log_index,
        membership_settled: raft.is_membership_settled,
        last_log_index: raft.last_log_index,
        last_applied_index: raft.last_applied_index,
        feature_level: level.into(),
        losses_tolerated: voters.saturating_sub(1) / 2,
        members,
    })
}

fn member_view(context: &AdminContext, raft: &GroupStatus, member: &RaftMember) -> MemberView {
    let lag = |matched: u64| raft.last_log_index.unwrap_or(0).saturating_sub(matched);
    let is_known_by_leader = raft.role == RaftRole::Leader;
    MemberView {
        node_id: NodeId(member.node.0),
        name: member.name.clone(),
        role: match () {
            () if raft.leader == Some(member.node) => Role::Leader,
            () if member.is_voter => Role::Follower,
            () => Role::Learner,
        },
        voter: member.is_voter,
        linked: member.node == context.links.node_id() || context.links.is_live(member.node),
        matched_index: member.matched_index,
        lag: is_known_by_leader.then(|| lag(member.matched_index.unwrap_or(0))),
    }
}

async fn shards(context: AdminContext) -> Answer<ShardsView> {
    let raft = context.raft.status();
    let leader = raft.leader.map(|leader| NodeId(leader.0));
    let state = context.raft.state();
    // Scanning many sessions would block this thread.
    let looked = spawn_blocking(move || {
        let shards = (0..).zip(state.sessions().shard_totals());
        shards
            .map(|(shard, totals)| ShardView {
                shard,
                group: META.to_owned(),
                leader,
                sessions: totals.sessions,
                connected: totals.connected,
                subscriptions: totals.subscriptions,
                queued_messages: totals.messages,
                queued_bytes: totals.bytes,
            })
            .collect()
    });
    let shards = looked.await?;
    Ok(Json(ShardsView { last_applied_index: raft.last_applied_index, shards }))
}
