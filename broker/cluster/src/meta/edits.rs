//! The group's part in edits of records: fresh reads, the trail, and turns among writers.
//!
//! An edit fails if another one was committed since it was planned. A busy leader would win that race
//! every time. So new edits wait for those that lost it, and the log tells every node of these.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_core::cluster_state::EditId;
use broker_core::types::Millis;
use broker_records::audit::Trail;
use openraft::AsyncRuntime;
use tokio::sync::{Mutex, MutexGuard, watch};

use super::{MetaGroup, PROPOSE_TIMEOUT, ProposeError};
use crate::environment::{Environment, WallClock};

/// Longest wait for edits that were overtaken. Their writers may have given up.
const YIELD_MAX: Duration = Duration::from_millis(500);

/// Most overtaken edits that are waited for. One more clears the list.
const OVERTAKEN_MAX: usize = 64;

/// The order of edits, as one node sees it.
#[derive(Debug, Default)]
pub(super) struct Turns {
    here: Mutex<()>,
    overtaken: watch::Sender<BTreeSet<EditId>>,
}

impl Turns {
    pub(super) fn overtaken(&self, id: EditId) {
        self.overtaken.send_modify(|edits| {
            if edits.len() >= OVERTAKEN_MAX {
                edits.clear();
            }
            edits.insert(id);
        });
    }

    pub(super) fn applied(&self, id: EditId) {
        self.overtaken.send_if_modified(|edits| edits.remove(&id));
    }
}

impl<E: Environment> MetaGroup<E> {
    /// Waits for this node's earlier edits, and for overtaken ones of all nodes.
    pub async fn turn_to_edit(&self) -> MutexGuard<'_, ()> {
        let turns = &self.machine.turns;
        let turn = turns.here.lock().await;
        let mut overtaken = turns.overtaken.subscribe();
        let done = async { drop(overtaken.wait_for(BTreeSet::is_empty).await) };
        if E::Runtime::timeout(YIELD_MAX, done).await.is_err() {
            turns.overtaken.send_modify(BTreeSet::clear);
        }
        turn
    }

    /// Waits until this node has applied all that was committed before the call.
    pub async fn catch_up(&self) -> Result<(), ProposeError> {
        let caught_up = E::Runtime::timeout(PROPOSE_TIMEOUT, self.views.catch_up());
        caught_up.await.map_err(|_| ProposeError::Unavailable)
    }

    /// The audit trail as of the last applied entry, and its changes.
    pub fn trail(&self) -> watch::Receiver<Trail> {
        self.machine.trail.subscribe()
    }

    /// The time that this node stamps on changes.
    pub fn now(&self) -> Millis {
        self.clock.now()
    }
}
