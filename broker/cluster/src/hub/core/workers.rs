//! Sends the hub's messages to the workers, without blocking.

use std::sync::{Mutex, Weak};

use super::HubState;
use crate::inter_thread::{ToWorker, WorkerId};
use crate::{Environment, spawn};

impl<E: Environment> HubState<E> {
    /// Broadcasts a message to the workers.
    pub(in crate::hub) fn broadcast_to_workers(&mut self, message: impl Fn() -> ToWorker) {
        for worker in 0..self.outboxes.len() {
            self.send_to_worker(worker, message());
        }
    }

    /// Sends to one worker.
    pub(in crate::hub) fn reply_to_worker(&mut self, worker: WorkerId, message: ToWorker) {
        self.send_to_worker(usize::from(worker.0), message);
    }

    pub(super) fn send_to_worker(&mut self, worker: usize, message: ToWorker) {
        if let Some(outbox) = self.outboxes.get_mut(worker)
            && outbox.push(message)
        {
            spawn::<E>(flush(self.myself.clone(), worker, outbox.inbox()));
        }
    }
}

/// Drains a worker's outbox into its queue as space becomes available.
async fn flush<E: Environment>(
    core: Weak<Mutex<HubState<E>>>,
    worker: usize,
    inbox: tokio::sync::mpsc::Sender<ToWorker>,
) {
    while let Ok(permit) = inbox.reserve().await {
        let Some(core) = core.upgrade() else { return };
        let mut core = broker_process::poison_free_lock::lock(&core);
        match core.outboxes[worker].pop() {
            Some(message) => permit.send(message),
            None => {
                core.wake.notify_one();
                return;
            }
        }
    }
}
