//! Handles messages from other threads to the worker.

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::STOP_TIMEOUT;
use super::authentication::AuthMethods;
use super::connection::accept;
use super::drain::set_pace;
use super::flush::tell_dropping;
use super::pacing::urgent;
use super::state::Worker;
use broker_cluster::inter_thread::{ToHub, ToWorker};
use broker_process::wake_batching::gathered;

/// Messages handled before yielding to the sockets.
const MESSAGES_PER_TURN: usize = 64;

/// Bytes delivered from other threads before a flush. Equals the socket read budget per iteration,
/// for the same reason.
const BYTES_PER_TURN: usize = 512 * 1024;

/// Clients that a stopping worker disconnects before it writes to them.
const CLIENTS_PER_TURN: usize = 1_024;

/// The disconnect rate while those clients have replicated wills.
const LEAVE_CLIENTS_PER_SECOND: u32 = 40_000;

/// How often a stopping worker checks whether its clients are gone.
const STOP_POLL: Duration = Duration::from_millis(5);

/// Handles messages until stopped or until all senders are dropped.
pub(super) async fn run(worker: Rc<Worker>, mut inbox: mpsc::Receiver<ToWorker>) {
    let mut messages = Vec::with_capacity(MESSAGES_PER_TURN);
    let mut is_from_peers = false;
    loop {
        let receive = gathered(inbox.recv_many(&mut messages, MESSAGES_PER_TURN));
        // Peers' messages come in series, and are paced like those from sockets.
        let count = if is_from_peers { receive.await } else { urgent(receive).await };
        if count == 0 {
            return;
        }
        is_from_peers = messages.iter().all(|it| matches!(it, ToWorker::Deliver { .. }));
        let mut left = BYTES_PER_TURN;
        for message in messages.drain(..) {
            left = left.saturating_sub(delivered_bytes(&message));
            if worker.take(message) {
                return stop(&worker, inbox).await;
            }
            if left == 0 {
                left = BYTES_PER_TURN;
                worker.flush.set();
                tokio::task::yield_now().await;
            }
        }
        worker.flush.set();
        if count == MESSAGES_PER_TURN {
            tokio::task::yield_now().await;
        }
    }
}

/// The most bytes that a message can add to one client's output.
fn delivered_bytes(message: &ToWorker) -> usize {
    match message {
        ToWorker::Deliver { batch, .. } => batch.len(),
        ToWorker::DeliverLocal { batch, .. } => batch.len(),
        ToWorker::PublishLive(messages) => messages.iter().map(|live| live.message.bytes()).sum(),
        ToWorker::PublishLocal(messages) => messages.iter().map(|live| live.message.bytes()).sum(),
        _ => 0,
    }
}

/// Disconnects every client and waits for them to close, with a timeout.
async fn stop(worker: &Rc<Worker>, mut inbox: mpsc::Receiver<ToWorker>) {
    worker.is_stopping.set(true);
    worker.engine.borrow_mut().leave_wills();
    while worker.engine.borrow_mut().drain_some(worker.now(), CLIENTS_PER_TURN) == CLIENTS_PER_TURN
    {
        worker.flush.set();
        tokio::task::yield_now().await;
    }
    worker.flush.set();
    let gone = async {
        while worker.socket_count() > 0 || worker.engine.borrow().holds_due() {
            tokio::time::sleep(STOP_POLL).await;
            // The messages of disconnect hooks return through the hub.
            while let Ok(message) = inbox.try_recv() {
                if !matches!(message, ToWorker::Accept(_)) {
                    worker.take(message);
                    worker.flush.set();
                }
            }
        }
    };
    if tokio::time::timeout(STOP_TIMEOUT, gone).await.is_err() {
        let left = worker.socket_count();
        tracing::warn!(worker = worker.id().0, left, "clients did not read their DISCONNECT");
    }
}

impl Worker {
    /// Handles one message; `true` if it is the last.
    fn take(self: &Rc<Self>, message: ToWorker) -> bool {
        let now = self.now();
        let mut engine = self.engine.borrow_mut();
        match message {
            ToWorker::Accept(socket) => {
                drop(engine);
                accept(self, socket);
            }
            ToWorker::Listeners(listeners) => {
                *self.proofs.borrow_mut() = listeners.iter().map(AuthMethods::of).collect();
            }
            ToWorker::Claimed { connection, outcome } => engine.claimed(now, connection, outcome),
            ToWorker::TakeOver { client_id, claim, clean_start, reply } => {
                // If the requester gave up, the session is lost, as the claim protocol specifies.
                engine.begin_takeover(now, &client_id, claim, clean_start, |it| _ = reply.send(it));
            }
            ToWorker::InterestUpdate { update, table, changes } => {
                engine.set_remote_interest(&table, &changes);
                self.note_applied(update);
            }
            ToWorker::GiveRest { claim } => engine.give_rest(claim),
            ToWorker::RestFetched { claim, messages } => {
                engine.rest_fetched(now, claim, messages);
            }
            ToWorker::InterestConfirmed { seq } => engine.interest_confirmed(now, seq),
            ToWorker::Deliver { from, batch } => engine.deliver_from(now, from, &batch),
            ToWorker::DeliverLocal { from, batch } => {
                engine.deliver_from(now, Some(from.destination()), &batch);
                engine.recycle_forward(batch);
            }
            ToWorker::Policy(policy) => {
                drop(engine);
                self.enforce(policy);
            }
            ToWorker::Committed { proposal, outcome } => engine.committed(now, proposal, outcome),
            ToWorker::SessionsCommitted { proposal, outcome } => {
                engine.sessions_committed(now, proposal, outcome);
            }
            ToWorker::SessionsReady { sessions } => {
                engine.sessions_ready(now, sessions.as_deref());
            }
            ToWorker::PublishLocal(messages) => engine.publish_local(now, &messages),
            ToWorker::BarrierPassed(barrier) => engine.barrier_passed(now, barrier),
            ToWorker::SessionDrops(drops) => {
                drops.dropping.iter().for_each(tell_dropping);
                engine.count_drops(&drops);
            }
            ToWorker::PublishLive(messages) => {
                messages.iter().for_each(|message| engine.publish_live(now, message));
            }
            ToWorker::Pace(sender) => self.pace(sender),
            ToWorker::Echo(senders) => {
                drop(engine);
                self.forward();
                self.hub.push(ToHub::Echo(senders));
            }
            ToWorker::Leave => set_pace(self, LEAVE_CLIENTS_PER_SECOND),
            ToWorker::Sys(values) => engine.publish_sys(now, &values),
            ToWorker::Drain { clients_per_second, server_reference } => {
                engine.set_drain_reference(server_reference);
                drop(engine);
                set_pace(self, clients_per_second);
            }
            ToWorker::Pressure(pressure) => engine.set_pressure(now, pressure),
            ToWorker::Inspect(task) => task.0(&mut engine, self.now(), &**self),
            ToWorker::Control(order) => self.obey(&mut engine, order),
            ToWorker::Stop => return true,
        }
        false
    }
}
