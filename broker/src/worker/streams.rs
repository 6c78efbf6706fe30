//! Serves stream readers within a budget per event-loop iteration.

use std::future::poll_fn;
use std::rc::Rc;

use super::state::Worker;

/// Serves the readers until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    loop {
        poll_fn(|context| worker.engine.borrow_mut().poll_streams(context)).await;
        worker.engine.borrow_mut().read_streams(worker.now());
        worker.flush.set();
        // Yield to the sockets before the next batch.
        tokio::task::yield_now().await;
    }
}
