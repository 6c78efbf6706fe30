//! The worker's single timer, driven by the engine's deadlines.

use std::cell::Cell;
use std::future::{Future as _, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use broker_core::types::Millis;
use tokio::time::{Instant, sleep_until};

use super::state::Worker;
use super::wake_flag::Signal;

/// The engine's next deadline.
#[derive(Debug, Default)]
pub(super) struct Timer {
    armed: Cell<Option<Millis>>,
    changed: Signal,
}

impl Timer {
    /// Arms the timer for `at`, unless an earlier time is set. The engine tolerates early calls, so
    /// the timer need not be reset on each iteration.
    pub(super) fn arm(&self, at: Millis) {
        if self.armed.get().is_none_or(|armed| at < armed) {
            self.armed.set(Some(at));
            self.changed.set();
        }
    }
}

/// Calls the engine at each deadline, until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut sleep = pin!(sleep_until(Instant::now()));
    let mut is_asleep = false;
    poll_fn(|context| -> Poll<()> {
        loop {
            if worker.timer.changed.poll(context).is_ready()
                && let Some(at) = worker.timer.armed.get()
            {
                let at = worker.shared.feeds.time().monotonic_at(at);
                sleep.as_mut().reset(worker.shared.clock.instant_of(at).into());
                is_asleep = true;
                continue;
            }
            if !is_asleep || sleep.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            is_asleep = false;
            worker.timer.armed.set(None);
            worker.engine.borrow_mut().handle_timeout(worker.now());
            worker.flush.set();
        }
    })
    .await
}
