//! Drains clients at a limited rate, so they do not all reconnect at once.

use std::cell::Cell;
use std::rc::Rc;

use broker_services::disconnect_pacing::Pacer;

use super::state::Worker;

/// The requested drain rate.
#[derive(Debug, Default)]
pub(super) struct DrainRate {
    /// 0: no drain.
    clients_per_second: Cell<u32>,
    is_running: Cell<bool>,
}

/// Starts a drain, changes its rate, or stops it with 0. New clients are drained too.
pub(super) fn set_drain_rate(worker: &Rc<Worker>, clients_per_second: u32) {
    worker.drain_rate.clients_per_second.set(clients_per_second);
    if clients_per_second == 0 || worker.drain_rate.is_running.replace(true) {
        return;
    }
    let drained = Rc::clone(worker);
    worker.spawn("drain", async move {
        run(&drained).await;
        drained.drain_rate.is_running.set(false);
    });
}

async fn run(worker: &Worker) {
    let (mut portions, mut interval) = (Pacer::default(), Pacer::interval());
    loop {
        interval.tick().await;
        let pace = worker.drain_rate.clients_per_second.get();
        if pace == 0 {
            return;
        }
        let portion = portions.next_batch_size(pace);
        if portion > 0 {
            worker.engine.borrow_mut().drain_batch(worker.now(), portion);
            worker.flush.set();
        }
    }
}
