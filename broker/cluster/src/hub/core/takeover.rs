//! Awaits the sessions that workers hand over in a session takeover.

use broker_core::client_id_claims::Ticket;
use broker_process::poison_free_lock::lock;
use broker_process::wake_batching::with_batched_wakes;
use tokio::sync::oneshot;

use super::{HubState, Session};
use crate::{Environment, WallClock, spawn};

impl<E: Environment> HubState<E> {
    /// Each takeover has its own task, because one that waits for a commit must not delay others.
    pub(super) fn await_session(
        &self,
        ticket: Ticket,
        session: oneshot::Receiver<Option<Session>>,
        will: Option<impl Future<Output = ()> + Send + 'static>,
    ) {
        let core = self.myself.clone();
        spawn::<E>(async move {
            // A stopped worker has no sessions.
            let session = with_batched_wakes(session).await.ok().flatten();
            if let Some(will) = will {
                will.await;
            }
            let Some(core) = core.upgrade() else { return };
            let mut core = lock(&core);
            core.claims.on_extracted(ticket, session);
            let now = core.clock.now();
            core.execute_actions(now);
        });
    }
}
