//! Runs the workers' barriers.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use broker_core::engine::{Barrier, BarrierKind};
use broker_core::interest::ACKNOWLEDGE_MILLIS_MAX;
use broker_process::poison_free_lock::lock;
use openraft::AsyncRuntime;

use super::core::HubState;
use super::sessions::dispatch_session_updates;
use crate::Environment;
use crate::inter_thread::{ToWorker, WorkerId};
use crate::raft::RaftGroup;

/// Polling interval of a barrier that waits for a peer link to reconnect.
const RESEND_POLL: Duration = Duration::from_millis(20);

/// The same for a link that may stay down until one side is fenced.
const OUTAGE_POLL: Duration = Duration::from_millis(100);

/// Waits for a barrier, and reports it to its worker behind the effects of all applied entries.
pub(super) async fn pass_barrier<E: Environment>(
    core: Weak<Mutex<HubState<E>>>,
    raft: Arc<RaftGroup<E>>,
    worker: WorkerId,
    mut barrier: Barrier,
) {
    barrier.is_partial = !wait_barrier(&core, &raft, barrier.kind).await;
    if let Some(core) = core.upgrade() {
        dispatch_session_updates(&core, &raft, raft.session_events().take());
        lock(&core).reply_to_worker(worker, ToWorker::BarrierPassed(barrier));
    }
}

/// Waits for a barrier. If a link was reset, it is repeated behind the resent batches. Returns false
/// if retained messages may still arrive.
async fn wait_barrier<E: Environment>(
    core: &Weak<Mutex<HubState<E>>>,
    raft: &RaftGroup<E>,
    kind: BarrierKind,
) -> bool {
    let is_resending = || core.upgrade().is_some_and(|core| lock(&core).is_resending());
    let is_interrupted = || core.upgrade().is_some_and(|core| lock(&core).has_interrupted_link());
    loop {
        let was_interrupted = kind == BarrierKind::Retained && is_interrupted();
        let Some(nodes) = raft.wait_barrier(kind).await else { break };
        let is_complete =
            core.upgrade().is_some_and(|core| lock(&core).includes_all_senders(&nodes));
        if is_complete || !(was_interrupted || is_interrupted()) {
            return is_complete;
        }
        // A lookup would send values whose predecessors have yet to arrive.
        while is_interrupted() {
            E::Runtime::sleep(OUTAGE_POLL).await;
        }
    }
    // Acknowledgements must not wait for a broker that has crashed.
    if kind != BarrierKind::Forwarded && is_resending() {
        let resent = async {
            while is_resending() {
                E::Runtime::sleep(RESEND_POLL).await;
            }
        };
        let _ = E::Runtime::timeout(Duration::from_millis(ACKNOWLEDGE_MILLIS_MAX), resent).await;
        raft.wait_barrier(kind).await;
    }
    true
}
