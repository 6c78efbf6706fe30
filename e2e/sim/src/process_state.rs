//! The run state of a simulated process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// The lifetime of a node's process. After it exits, its remaining tasks have no visible effects.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProcessState(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    is_over: AtomicBool,
    ended: Notify,
}

impl ProcessState {
    pub(crate) fn is_over(&self) -> bool {
        self.0.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn end(&self) {
        self.0.is_over.store(true, Ordering::Relaxed);
        self.0.ended.notify_waiters();
    }

    /// Waits until the process ends. Cancel-safe.
    pub(crate) async fn ended(&self) {
        let mut ended = std::pin::pin!(self.0.ended.notified());
        // Register before checking, so that the notification is not missed.
        ended.as_mut().enable();
        if !self.is_over() {
            ended.await;
        }
    }

    /// Runs `work` until the process exits.
    pub(crate) async fn during(&self, work: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.ended() => {}
            () = work => {}
        }
    }
}
