//! Overflow buffers for worker queues. The hub never blocks: it must keep receiving frames, and a
//! stuck worker must not delay the others.

use std::collections::VecDeque;

use tokio::sync::mpsc::{self, error::TrySendError};

use crate::inter_thread::{ToWorker, WorkerHandle};

/// Outbox length above which the hub drops peers' QoS 0 messages, and acknowledges no others.
const DELIVERIES_WAITING_MAX: usize = 4_096;

/// Outbox length above which the hub stops reading from workers, to apply backpressure.
const WAITING_MAX: usize = 16_384;

/// A worker's queue and its overflow buffer.
#[derive(Debug)]
pub(super) struct Outbox {
    inbox: mpsc::Sender<ToWorker>,
    waiting: VecDeque<ToWorker>,
    /// Whether a flush task is running.
    is_flushing: bool,
}

impl Outbox {
    pub(super) fn new(worker: &WorkerHandle) -> Self {
        Self { inbox: worker.inbox.clone(), waiting: VecDeque::new(), is_flushing: false }
    }

    /// Queues a message. Returns true if the caller must start a flush task.
    #[must_use]
    pub(super) fn push(&mut self, message: ToWorker) -> bool {
        if self.waiting.is_empty() {
            match self.inbox.try_send(message) {
                Ok(()) => return false,
                Err(TrySendError::Full(message)) => self.waiting.push_back(message),
                // The worker has stopped, and the process is about to.
                Err(TrySendError::Closed(_)) => return false,
            }
        } else {
            self.waiting.push_back(message);
        }
        !std::mem::replace(&mut self.is_flushing, true)
    }

    /// Whether the worker is so far behind that peers must slow down.
    pub(super) fn is_slow(&self) -> bool {
        self.waiting.len() >= DELIVERIES_WAITING_MAX
    }

    /// Whether the worker lags so far that the hub must apply backpressure.
    pub(super) fn is_stuck(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The worker's queue, for the flush task.
    pub(super) fn inbox(&self) -> mpsc::Sender<ToWorker> {
        self.inbox.clone()
    }

    /// Returns the next buffered message. `None` ends the flush.
    pub(super) fn pop(&mut self) -> Option<ToWorker> {
        let next = self.waiting.pop_front();
        self.is_flushing = next.is_some();
        next
    }
}
