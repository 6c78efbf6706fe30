//! Background Raft tasks: leadership tracking, expiry, and creating the cluster secret.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::{
    CLUSTER_SECRET_BYTES, ClusterSecret, Command, RetainedStore, SharedSecret,
};
use broker_core::engine::CommitLevel;
use broker_core::state::{Operation, ReplicatedState};
use broker_core::types::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant, ServerState};
use tokio::sync::watch;

use super::Leadership;
use super::clock_sync::NodeTime;
use super::disk_pressure::PeerDisks;
use super::leadership_transfer::two_way_peers;
use super::proposals::{InstantOf, ProposalQueue};
use super::sessions::SessionProposer;
use super::state_machine::StateMachine;
use super::type_config::Raft;
use crate::runtime_traits::{Environment, PeerLinks};

/// Maximum retained messages expired per command, which blocks readers while it runs.
const EXPIRED_AT_ONCE_MAX: u32 = 10_000;

/// Maximum sleep between deadline checks, because cluster time may be corrected.
const IDLE_SLEEP_MAX: Duration = Duration::from_secs(10);

/// Publishes the leader, and passes the members to the links. Disables Raft ticks in a single-node
/// cluster, where they would needlessly wake the thread forty times per second.
pub(super) async fn track_leadership<E: Environment>(
    raft: Raft<E>,
    links: E::Links,
    sender: watch::Sender<Leadership>,
) {
    let mut metrics = raft.server_metrics();
    let mut membership = None;
    loop {
        let leadership = {
            let metrics = metrics.borrow_watched();
            let members = &metrics.membership_config;
            let is_alone = metrics.state == ServerState::Leader
                && members.nodes().all(|(node, _)| NodeId(*node) == links.node_id());
            raft.runtime_config().tick(!is_alone);
            if membership.as_ref() != Some(members) {
                let named =
                    members.nodes().map(|(node, member)| (NodeId(*node), member.name.clone()));
                links.set_members(named.collect());
                membership = Some(Arc::clone(members));
            }
            let leader = metrics.current_leader.map(NodeId);
            Leadership { term: metrics.vote.leader_id.term, leader }
        };
        sender.send_if_modified(|current| {
            let is_new = *current != leadership;
            *current = leadership;
            is_new
        });
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Frees expired retained messages, which are already invisible. Runs on the leader.
pub(super) async fn expire_retained<E: Environment>(
    raft: Raft<E>,
    time: NodeTime<E>,
    retained: Arc<RetainedStore>,
    proposals: ProposalQueue<E>,
    interval: Duration,
) {
    time.wait_known().await;
    loop {
        E::Runtime::sleep(interval).await;
        loop {
            if raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            let now = time.now();
            let is_due = retained.next_expiry().is_some_and(|at| at <= now);
            if !is_due || !raft.is_leader() {
                break;
            }
            let command = Command::ExpireRetained { now, messages_max: EXPIRED_AT_ONCE_MAX };
            if let Err(error) = proposals.propose(&command).await {
                tracing::debug!(%error, "cannot remove expired messages");
                break;
            }
        }
    }
}

/// Retry delay for proposing the secret.
const SECRET_PAUSE: Duration = Duration::from_millis(100);

/// Generates the cluster secret once, on the leader, and replicates it.
pub(super) async fn generate_cluster_secret<E: Environment>(
    raft: Raft<E>,
    secret: SharedSecret,
    proposals: ProposalQueue<E>,
) {
    let mut metrics = raft.server_metrics();
    while secret.get().is_none() {
        if raft.metrics().borrow_watched().running_state.is_err() {
            return;
        }
        if !raft.is_leader() {
            if metrics.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut bytes = [0; CLUSTER_SECRET_BYTES];
        if let Err(error) = E::fill_random(&mut bytes) {
            return tracing::error!(%error, "the cluster has no secret: SCRAM is unavailable");
        }
        if let Err(error) = proposals.propose(&Command::SetSecret(ClusterSecret(bytes))).await {
            tracing::debug!(%error, "the cluster has no secret yet");
            E::Runtime::sleep(SECRET_PAUSE).await;
        }
    }
}

/// Maximum sessions processed per command, which blocks readers while it runs.
const SESSIONS_AT_ONCE_MAX: u32 = 1_000;

/// Checks without a link after which a node's sessions are detached.
const FAILED_CHECKS_MAX: u32 = 10;

/// Maximum wait for a worker to route a batch of wills.
const ROUTING_TIMEOUT: Duration = Duration::from_secs(1);

/// Processes due wills, expired sessions and the sessions of failed brokers. Runs on the leader.
pub(super) async fn maintain_sessions<E: Environment>(
    raft: Raft<E>,
    (links, disks): (E::Links, Arc<PeerDisks>),
    time: NodeTime<E>,
    machine: StateMachine<E>,
    proposer: SessionProposer<E>,
    interval: Duration,
) {
    time.wait_known().await;
    let (mut failed_checks, mut metrics) = (BTreeMap::new(), raft.metrics());
    let (state, events) = (machine.state(), machine.session_events());
    let (mut pause, mut checked_at) = (interval, InstantOf::<E>::now());
    loop {
        if !pause.is_zero() {
            tokio::select! {
                biased;
                () = poll_fn(|it| state.poll_pending_work(it)), if raft.is_leader() => {}
                () = E::Runtime::sleep(pause.saturating_sub(checked_at.elapsed())) => {}
            }
        }
        pause = interval;
        if metrics.borrow_watched().running_state.is_err() {
            return;
        }
        if !raft.is_leader() {
            failed_checks.clear();
            checked_at = InstantOf::<E>::now();
            continue;
        }
        let now = time.now();
        let mut operations = Vec::new();
        if state.next_due().is_some_and(|at| at <= now) {
            let expire = Operation::Expire { sessions_max: SESSIONS_AT_ONCE_MAX };
            let _ = expire.encode(&mut operations);
        }
        // Batches are only milliseconds apart, and must not count as liveness checks.
        if checked_at.elapsed() >= interval {
            checked_at = InstantOf::<E>::now();
            for (node, start) in failed_processes::<E>(&state, &links, &disks, &mut failed_checks) {
                tracing::info!(node_id = %node, "a broker is down: detaching its clients' sessions");
                let _ = Operation::NodeGone { node, start }.encode(&mut operations);
            }
        }
        if operations.is_empty() {
            // The log determines the next deadline, unless another broker may have failed.
            if state.processes().iter().all(|(node, _)| *node == links.node_id()) {
                let due = state.next_due().map(|at| Duration::from_millis(at.since(now)));
                let idle = E::Runtime::sleep(due.unwrap_or(IDLE_SLEEP_MAX).min(IDLE_SLEEP_MAX));
                tokio::select! {
                    biased;
                    _ = metrics.changed() => {}
                    () = idle => pause = Duration::ZERO,
                }
            }
            continue;
        }
        match proposer.propose(now, operations.into(), CommitLevel::AppliedHere).await {
            // More is due than one command handles. Continue, so that delayed messages are not
            // late.
            Ok(_) if state.next_due().is_some_and(|at| at <= now) => {
                let _ = E::Runtime::timeout(ROUTING_TIMEOUT, events.wait_routed()).await;
                pause = Duration::ZERO;
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot process session timers");
                E::Runtime::sleep(interval).await;
                pause = Duration::ZERO;
            }
        }
    }
}

/// Processes that have sessions and have lacked a link, or had a stale replica, for a while.
fn failed_processes<E: Environment>(
    state: &ReplicatedState,
    links: &E::Links,
    disks: &PeerDisks,
    failed_checks: &mut BTreeMap<(NodeId, u64), u32>,
) -> Vec<(NodeId, u64)> {
    let mut processes = state.processes();
    let linked = two_way_peers(links);
    processes.retain(|(node, _)| {
        *node != links.node_id() && (!linked.contains(node) || disks.report_for(*node).is_stale)
    });
    failed_checks.retain(|process, _| processes.contains(process));
    processes.retain(|process| {
        let checks = failed_checks.entry(*process).or_default();
        *checks += 1;
        *checks >= FAILED_CHECKS_MAX
    });
    processes
}
