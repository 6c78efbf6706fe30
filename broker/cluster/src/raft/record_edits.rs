//! Raft support for record edits: linearisable reads, the audit trail and writer fairness.
//!
//! An edit fails if another was committed since it was planned. A busy leader would always win that
//! race, so new edits wait for conflicted ones, which every node learns of from the log.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_core::cluster_state::EditId;
use broker_records::audit::Trail;
use openraft::AsyncRuntime;
use tokio::sync::{Mutex, MutexGuard, watch};

use super::{PROPOSE_TIMEOUT, ProposeError, RaftGroup};
use crate::runtime_traits::Environment;

/// Maximum wait for conflicted edits, whose writers may have given up.
const CONFLICT_WAIT_MAX: Duration = Duration::from_millis(500);

/// Maximum conflicted edits to wait for. Exceeding it clears the list.
const CONFLICTED_MAX: usize = 64;

/// Orders the edits of one node.
#[derive(Debug, Default)]
pub(super) struct EditQueue {
    local_lock: Mutex<()>,
    conflicted: watch::Sender<BTreeSet<EditId>>,
}

impl EditQueue {
    pub(super) fn record_conflict(&self, id: EditId) {
        self.conflicted.send_modify(|edits| {
            if edits.len() >= CONFLICTED_MAX {
                edits.clear();
            }
            edits.insert(id);
        });
    }

    pub(super) fn record_applied(&self, id: EditId) {
        self.conflicted.send_if_modified(|edits| edits.remove(&id));
    }
}

impl<E: Environment> RaftGroup<E> {
    /// Waits for earlier local edits, and for conflicted edits from any node.
    pub async fn lock_for_edit(&self) -> MutexGuard<'_, ()> {
        let queue = &self.machine.edit_queue;
        let guard = queue.local_lock.lock().await;
        let mut conflicted = queue.conflicted.subscribe();
        let done = async { drop(conflicted.wait_for(BTreeSet::is_empty).await) };
        if E::Runtime::timeout(CONFLICT_WAIT_MAX, done).await.is_err() {
            queue.conflicted.send_modify(BTreeSet::clear);
        }
        guard
    }

    /// Waits until this node has applied every entry committed before the call.
    pub async fn catch_up(&self) -> Result<(), ProposeError> {
        let caught_up = E::Runtime::timeout(PROPOSE_TIMEOUT, self.read_leases.catch_up());
        caught_up.await.map_err(|_| ProposeError::Unavailable)
    }

    /// Watches the applied audit trail.
    pub fn watch_audit_trail(&self) -> watch::Receiver<Trail> {
        self.machine.trail.subscribe()
    }
}
