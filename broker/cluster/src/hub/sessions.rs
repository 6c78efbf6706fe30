//! Relays durable session operations and events between the workers and the Raft group.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::engine::{CommitLevel, SessionsOutcome};
use broker_core::state::{Drops, WillStorage};
use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::watch;

use super::core::HubState;
use crate::inter_thread::{ToWorker, WorkerId};
use crate::raft::{ProposeError, RaftGroup, SessionUpdates, SessionsProposed};
use crate::{Environment, spawn};
use broker_process::poison_free_lock::lock;

/// Retry delay for announcing this process.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(200);

/// Messages per worker queue slot. With one each, a few rule batches would make the worker appear
/// so slow that the hub slows its peers down.
const LIVE_AT_ONCE: usize = 16;

/// Returns the outcome of a worker's operations once they have the requested `CommitLevel`.
pub(super) async fn await_outcome<E: Environment>(
    raft: &RaftGroup<E>,
    reach: CommitLevel,
    proposed: impl Future<Output = Result<SessionsProposed, ProposeError>>,
) -> SessionsOutcome {
    let SessionsProposed { outcomes, log_index } = match proposed.await {
        Ok(proposed) => proposed,
        Err(error) => {
            tracing::debug!(%error, "cannot commit session operations");
            return match error {
                ProposeError::TimedOut => SessionsOutcome::Unknown,
                ProposeError::Unavailable => SessionsOutcome::Unavailable,
                _ => SessionsOutcome::Refused,
            };
        }
    };
    if reach >= CommitLevel::AppliedHere {
        // Boxed, because this future is large and a publish task does not need it.
        Box::pin(wait_applied(raft, reach, log_index)).await;
    }
    SessionsOutcome::Applied(outcomes)
}

async fn wait_applied<E: Environment>(raft: &RaftGroup<E>, reach: CommitLevel, log_index: u64) {
    match reach {
        CommitLevel::AppliedEverywhere => raft.wait_applied_everywhere(log_index).await,
        _ => raft.wait_applied(log_index).await,
    }
    // A reconnecting client's "online" message must not overtake its previous will.
    raft.wait_wills_delivered().await;
}

/// Dispatches the effects of applied entries to the workers.
pub(super) fn dispatch_session_updates<E: Environment>(
    core: &Mutex<HubState<E>>,
    raft: &RaftGroup<E>,
    mut updates: SessionUpdates,
) {
    raft.defer_late_wills(&mut updates.live);
    let mut core = lock(core);
    if updates.are_all_ready {
        core.broadcast_to_workers(|| ToWorker::SessionsReady { sessions: None });
    }
    for (worker, sessions) in updates.ready {
        let sessions = Some(sessions.into_iter().collect());
        core.reply_to_worker(WorkerId(worker), ToWorker::SessionsReady { sessions });
    }
    if updates.drops != Drops::default() {
        core.reply_to_worker(WorkerId(0), ToWorker::SessionDrops(updates.drops));
    }
    let local = Vec::from_iter(updates.live.iter().filter(|it| it.local_number.is_some()).cloned());
    for messages in local.chunks(LIVE_AT_ONCE).map(Arc::<[_]>::from) {
        core.broadcast_to_workers(|| ToWorker::PublishLocal(Arc::clone(&messages)));
    }
    updates.live.retain(|it| (it.node, it.start) == (raft.node_id(), raft.process_start()));
    let mut live = updates.live.into_iter();
    while !live.as_slice().is_empty() {
        let messages = live.by_ref().take(LIVE_AT_ONCE).collect();
        core.reply_to_worker(WorkerId(0), ToWorker::PublishLive(messages));
    }
    if !updates.forwarded.is_empty() {
        core.reply_to_worker(WorkerId(0), ToWorker::Echo(updates.forwarded.into()));
    }
    if !updates.flushes.is_empty() {
        let senders = Arc::<[_]>::from(updates.flushes);
        core.broadcast_to_workers(|| ToWorker::Echo(Arc::clone(&senders)));
    }
    for sender in updates.routed {
        core.reply_to_worker(WorkerId(0), ToWorker::Pace(sender));
    }
}

/// Tracks whether the local replica has caught up since the node last regained a leader.
///
/// It has once a batch proposed since then is applied locally. The first batch also cleans up the
/// attached sessions and wills of this node's previous process.
pub(super) struct CatchUp {
    is_wanted: bool,
    was_serving: bool,
    /// One channel per attempt, so that a late result from an earlier attempt is ignored.
    reached: watch::Receiver<bool>,
}

impl CatchUp {
    /// Tracking is disabled if `is_wanted` is false.
    pub(super) fn new(is_wanted: bool) -> Self {
        let (_, reached) = watch::channel(!is_wanted);
        Self { is_wanted, was_serving: false, reached }
    }

    /// Checks whether contact with a leader has been regained.
    pub(super) fn update<E: Environment>(&mut self, is_serving: bool, raft: &RaftGroup<E>) {
        let may_have_orphans = || {
            raft.state().wills().storage() != WillStorage::StandAlone
                || raft.state().devices().has_online()
        };
        if is_serving && !self.was_serving && (self.is_wanted || may_have_orphans()) {
            let (sender, reached) = watch::channel(!self.is_wanted);
            self.reached = reached;
            spawn::<E>(announce_process(raft.clone(), sender));
        }
        self.was_serving = is_serving;
    }

    pub(super) fn is_current(&self) -> bool {
        *self.reached.borrow()
    }

    /// Waits until the state may have changed. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        if self.reached.changed().await.is_err() {
            // The sender has been dropped.
            std::future::pending().await
        }
    }
}

async fn announce_process<E: Environment>(raft: RaftGroup<E>, reached: watch::Sender<bool>) {
    loop {
        match raft.propose_sessions(raft.now(), Bytes::new()).await {
            Ok(proposed) => {
                raft.wait_applied(proposed.log_index).await;
                // A newer attempt may have replaced this one.
                let _ = reached.send(true);
                return;
            }
            Err(error) => tracing::debug!(%error, "cannot announce this process yet"),
        }
        E::Runtime::sleep(ANNOUNCE_PAUSE).await;
    }
}
