//! Work that goes on beside the passes, so that no pass waits for it. IO.

use std::future::Future;
use std::sync::Arc;

use tokio::sync::oneshot::{Receiver, channel, error::TryRecvError};
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;

/// One piece of work at a time; it ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Beside<T>(Option<(AbortHandle, Receiver<T>)>);

impl<T> Default for Beside<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Send + 'static> Beside<T> {
    /// Whether there is none whose outcome was not taken yet.
    pub(crate) const fn is_free(&self) -> bool {
        self.0.is_none()
    }

    /// Begins work as soon as one of the `permits` is free; `wake` hears of its end.
    pub(crate) fn begin(
        &mut self,
        permits: &Arc<Semaphore>,
        wake: &Arc<Notify>,
        work: impl Future<Output = T> + Send + 'static,
    ) {
        let (permits, wake) = (Arc::clone(permits), Arc::clone(wake));
        let (sender, receiver) = channel();
        let task = tokio::spawn(async move {
            let permit = permits.acquire_owned().await;
            // Nobody waits for it any more: then there is nobody to tell.
            let _ = sender.send(work.await);
            drop(permit);
            wake.notify_one();
        });
        self.0 = Some((task.abort_handle(), receiver));
    }

    /// What came of work that has ended; work that failed is over, too.
    pub(crate) fn ended(&mut self) -> Option<T> {
        let (_, receiver) = self.0.as_mut()?;
        let outcome = receiver.try_recv();
        if !matches!(outcome, Err(TryRecvError::Empty)) {
            self.0 = None;
        }
        outcome.ok()
    }

    /// Waits for the end of work that is under way.
    pub(crate) async fn end(&mut self) -> Option<T> {
        let (_, receiver) = self.0.as_mut()?;
        let outcome = receiver.await;
        self.0 = None;
        outcome.ok()
    }
}

impl<T> Drop for Beside<T> {
    fn drop(&mut self) {
        if let Some((task, _)) = &self.0 {
            task.abort();
        }
    }
}
