//! Gives the readers of streams their share of each pass.

use std::future::poll_fn;
use std::rc::Rc;

use super::state::Worker;

/// Serves the readers for as long as it is polled.
pub(super) async fn run(worker: Rc<Worker>) {
    loop {
        poll_fn(|context| worker.engine.borrow_mut().poll_streams(context)).await;
        worker.engine.borrow_mut().read_streams(worker.now());
        worker.flush.set();
        // The sockets have their turn before the next share.
        tokio::task::yield_now().await;
    }
}
