//! Background tasks that run without blocking reconciliation. IO.

use std::future::Future;
use std::sync::Arc;

use tokio::sync::oneshot::{Receiver, channel, error::TryRecvError};
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;

/// A slot for one background task, which is aborted on drop.
#[derive(Debug)]
pub(crate) struct BackgroundTask<T>(Option<(AbortHandle, Receiver<T>)>);

impl<T> Default for BackgroundTask<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Send + 'static> BackgroundTask<T> {
    /// Whether no task is running and no result is waiting.
    pub(crate) const fn is_idle(&self) -> bool {
        self.0.is_none()
    }

    /// Starts a task once one of the `permits` is available. Signals `wake` on completion.
    pub(crate) fn start(
        &mut self,
        permits: &Arc<Semaphore>,
        wake: &Arc<Notify>,
        work: impl Future<Output = T> + Send + 'static,
    ) {
        let (permits, wake) = (Arc::clone(permits), Arc::clone(wake));
        let (sender, receiver) = channel();
        let task = tokio::spawn(async move {
            let permit = permits.acquire_owned().await;
            // The receiver may have been dropped.
            let _ = sender.send(work.await);
            drop(permit);
            wake.notify_one();
        });
        self.0 = Some((task.abort_handle(), receiver));
    }

    /// Takes the result of a finished task. A failed task also frees the slot.
    pub(crate) fn take_result(&mut self) -> Option<T> {
        let (_, receiver) = self.0.as_mut()?;
        let outcome = receiver.try_recv();
        if !matches!(outcome, Err(TryRecvError::Empty)) {
            self.0 = None;
        }
        outcome.ok()
    }

    /// Waits for the running task to finish.
    pub(crate) async fn join(&mut self) -> Option<T> {
        let (_, receiver) = self.0.as_mut()?;
        let outcome = receiver.await;
        self.0 = None;
        outcome.ok()
    }
}

impl<T> Drop for BackgroundTask<T> {
    fn drop(&mut self) {
        if let Some((task, _)) = &self.0 {
            task.abort();
        }
    }
}
