//! Durable sessions between the workers and the meta group.

use std::sync::Mutex;
use std::time::Duration;

use broker_core::engine::{Reach, SessionsOutcome};
use broker_core::state::{Drops, WillKeeping};
use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::watch;

use super::core::Core;
use crate::meta::{MetaGroup, ProposeError, SessionNews, SessionsProposed};
use crate::threads::{ToWorker, WorkerId};
use crate::{Environment, WallClock, spawn};
use broker_process::sync::lock;

/// Wait before the process is announced again.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(200);

/// Messages that share one place in a worker's queue. With a place each, a few batches of rules would
/// make the worker look so slow that the hub drops the messages of peers.
const LIVE_AT_ONCE: usize = 16;

/// What a worker is told of its operations, once they have come as far as it asked.
pub(super) async fn outcome<E: Environment>(
    meta: &MetaGroup<E>,
    reach: Reach,
    proposed: impl Future<Output = Result<SessionsProposed, ProposeError>>,
) -> SessionsOutcome {
    let SessionsProposed { outcomes, log_index } = match proposed.await {
        Ok(proposed) => proposed,
        Err(error) => {
            tracing::debug!(%error, "operations on sessions are not committed");
            return match error {
                ProposeError::TimedOut => SessionsOutcome::Unknown,
                ProposeError::Unavailable => SessionsOutcome::Unavailable,
                _ => SessionsOutcome::Refused,
            };
        }
    };
    if reach >= Reach::AppliedHere {
        // This future is large, and the task of a message doesn't need it.
        Box::pin(applied(meta, reach, log_index)).await;
    }
    SessionsOutcome::Applied(outcomes)
}

async fn applied<E: Environment>(meta: &MetaGroup<E>, reach: Reach, log_index: u64) {
    match reach {
        Reach::AppliedEverywhere => meta.applied_everywhere(log_index).await,
        _ => meta.applied_here(log_index).await,
    }
    // A client that comes back must not get its "online" ahead of its last connection's will.
    meta.wills_passed().await;
}

/// Tells the workers what applied entries ask of them.
pub(super) fn tell_workers<E: Environment>(
    core: &Mutex<Core<E>>,
    meta: &MetaGroup<E>,
    mut news: SessionNews,
) {
    meta.set_late_wills_aside(&mut news.live);
    let mut core = lock(core);
    if news.is_everything {
        core.tell_workers(|| ToWorker::SessionsReady { sessions: None });
    }
    for (worker, sessions) in news.ready {
        let sessions = Some(sessions.into_iter().collect());
        core.answer(WorkerId(worker), ToWorker::SessionsReady { sessions });
    }
    if news.drops != Drops::default() {
        core.answer(WorkerId(0), ToWorker::SessionDrops(news.drops));
    }
    let mut live = news.live.into_iter();
    while !live.as_slice().is_empty() {
        let messages = live.by_ref().take(LIVE_AT_ONCE).collect();
        core.answer(WorkerId(0), ToWorker::PublishLive(messages));
    }
    if !news.echoes.is_empty() {
        core.answer(WorkerId(0), ToWorker::Echo(news.echoes));
    }
    for sender in news.routed {
        core.answer(WorkerId(0), ToWorker::Pace(sender));
    }
}

/// Whether this node's copy of the state is as of some moment after it last heard a leader again.
///
/// It is, once a batch that this process proposed since then is applied here. The first one also
/// ends what an earlier process of this node left: sessions that count as connected here, and wills.
pub(super) struct Currency {
    is_wanted: bool,
    was_serving: bool,
    /// Each try has its own, so that a late end of an earlier one says nothing.
    reached: watch::Receiver<bool>,
}

impl Currency {
    /// Where `is_wanted` is false, nobody needs to know.
    pub(super) fn new(is_wanted: bool) -> Self {
        let (_, reached) = watch::channel(!is_wanted);
        Self { is_wanted, was_serving: false, reached }
    }

    /// Looks whether a leader is heard again.
    pub(super) fn follow<E: Environment>(
        &mut self,
        is_serving: bool,
        meta: &MetaGroup<E>,
        clock: E::Clock,
    ) {
        let may_have_orphans = || meta.state().wills().keeping() != WillKeeping::StandAlone;
        if is_serving && !self.was_serving && (self.is_wanted || may_have_orphans()) {
            let (sender, reached) = watch::channel(!self.is_wanted);
            self.reached = reached;
            spawn::<E>(announce_process(meta.clone(), clock, sender));
        }
        self.was_serving = is_serving;
    }

    pub(super) fn is_current(&self) -> bool {
        *self.reached.borrow()
    }

    /// Waits until the answer may have changed. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        if self.reached.changed().await.is_err() {
            // Whoever could change it has ended.
            std::future::pending().await
        }
    }
}

async fn announce_process<E: Environment>(
    meta: MetaGroup<E>,
    clock: E::Clock,
    reached: watch::Sender<bool>,
) {
    loop {
        match meta.propose_sessions(clock.now(), Bytes::new()).await {
            Ok(proposed) => {
                meta.applied_here(proposed.log_index).await;
                // Another try may have taken this one's place.
                let _ = reached.send(true);
                return;
            }
            Err(error) => tracing::debug!(%error, "this process is not announced yet"),
        }
        E::Runtime::sleep(ANNOUNCE_PAUSE).await;
    }
}
