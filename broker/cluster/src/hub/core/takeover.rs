//! Awaits the sessions that workers hand over in a session takeover.
//!
//! A worker responds in order, so one task awaits all its responses, with one wake-up per
//! event-loop iteration.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, Weak};

use broker_core::client_id_claims::{Ticket, WorkerIndex};
use broker_process::poison_free_lock::lock;
use broker_process::wake_batching::gathered;
use tokio::sync::oneshot;

use super::{Core, Session};
use crate::{Environment, WallClock, spawn};

type Extraction = (Ticket, oneshot::Receiver<Option<Session>>);

/// Per worker, the extractions queued behind the current one. Bounded by pending claims.
pub(super) type Extractions = BTreeMap<u8, VecDeque<Extraction>>;

impl<E: Environment> Core<E> {
    pub(super) fn await_session(&mut self, worker: WorkerIndex, extraction: Extraction) {
        if let Some(waiting) = self.extractions.get_mut(&worker.0) {
            return waiting.push_back(extraction);
        }
        self.extractions.insert(worker.0, VecDeque::new());
        spawn::<E>(take_all(self.myself.clone(), worker, extraction));
    }

    /// Awaits a session with a replicated will separately, so that its commit delays no others.
    pub(super) fn await_will(
        &self,
        (ticket, session): Extraction,
        will: impl Future<Output = ()> + Send + 'static,
    ) {
        let core = self.myself.clone();
        spawn::<E>(async move {
            let session = session.await.ok().flatten();
            will.await;
            if let Some(core) = core.upgrade() {
                lock(&core).extracted(ticket, session);
            }
        });
    }

    fn extracted(&mut self, ticket: Ticket, session: Option<Session>) {
        self.claims.extracted(ticket, session);
        let now = self.clock.now();
        self.carry_out(now);
    }
}

async fn take_all<E: Environment>(
    core: Weak<Mutex<Core<E>>>,
    worker: WorkerIndex,
    first: Extraction,
) {
    let mut next = Some(first);
    while let Some((ticket, session)) = next {
        // A stopped worker has no sessions.
        let session = gathered(session).await.ok().flatten();
        let Some(core) = core.upgrade() else { return };
        let mut core = lock(&core);
        core.extracted(ticket, session);
        next = core.extractions.get_mut(&worker.0).and_then(VecDeque::pop_front);
        if next.is_none() {
            core.extractions.remove(&worker.0);
        }
    }
}
