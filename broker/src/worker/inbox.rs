//! Handles messages from other threads to the worker.

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::STOP_TIMEOUT;
use super::authentication::AuthMethods;
use super::connection::accept;
use super::drain::set_drain_rate;

use super::pacing::await_ending_pause;
use super::state::Worker;
use broker_cluster::inter_thread::{ToHub, ToWorker};
use broker_process::wake_batching::with_batched_wakes;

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
        let receive = with_batched_wakes(inbox.recv_many(&mut messages, MESSAGES_PER_TURN));
        // Peers' messages come in series, and are paced like those from sockets.
        let count = if is_from_peers { receive.await } else { await_ending_pause(receive).await };
        if count == 0 {
            return;
        }
        is_from_peers = messages.iter().all(|it| matches!(it, ToWorker::Deliver { .. }));
        let mut left = BYTES_PER_TURN;
        for message in messages.drain(..) {
            left = left.saturating_sub(delivered_bytes(&message));
            if worker.handle_message(message) {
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

/// How long a stopping worker waits for its last reports to the device registry.
const REPORTS_MILLIS: u64 = 1_000;

/// Disconnects every client and waits for them to close, with a timeout.
async fn stop(worker: &Rc<Worker>, mut inbox: mpsc::Receiver<ToWorker>) {
    worker.is_stopping.set(true);
    worker.engine.borrow_mut().delegate_wills_to_leader();
    while worker.engine.borrow_mut().drain_batch(worker.now(), CLIENTS_PER_TURN) == CLIENTS_PER_TURN
    {
        worker.flush.set();
        tokio::task::yield_now().await;
    }
    worker.flush.set();
    let reports_due = worker.now().plus(REPORTS_MILLIS);
    let is_busy = || {
        let engine = worker.engine.borrow();
        engine.has_unrouted_messages()
            || engine.inspect().has_device_reports() && worker.now() < reports_due
    };
    let gone = async {
        while worker.socket_count() > 0 || is_busy() {
            tokio::time::sleep(STOP_POLL).await;
            // The messages of disconnect hooks, and the commits of held ones, return through the hub.
            while let Ok(message) = inbox.try_recv() {
                if !matches!(message, ToWorker::Accept(_)) {
                    worker.handle_message(message);
                    worker.flush.set();
                }
            }
        }
    };
    if tokio::time::timeout(STOP_TIMEOUT, gone).await.is_err() {
        let left = worker.socket_count();
        tracing::warn!(worker = worker.id().0, left, "clients did not read their DISCONNECT");
    }
    worker.engine.borrow_mut().route_all_held(worker.now());
    worker.forward_batches();
}

impl Worker {
    /// Handles one message; `true` if it is the last.
    fn handle_message(self: &Rc<Self>, message: ToWorker) -> bool {
        let now = self.now();
        let mut engine = self.engine.borrow_mut();
        match message {
            ToWorker::Accept(socket) => {
                drop(engine);
                accept(self, socket);
            }
            ToWorker::Listeners(listeners) => {
                *self.auth_methods.borrow_mut() = listeners.iter().map(AuthMethods::of).collect();
            }
            ToWorker::Claimed { connection, outcome } => engine.on_claim(now, connection, outcome),
            ToWorker::TakeOver { client_id, claim, clean_start, reply } => {
                // If the requester gave up, the session is lost, as the claim protocol specifies.
                engine.begin_takeover(now, &client_id, claim, clean_start, |it| _ = reply.send(it));
            }
            ToWorker::InterestUpdate { update, table, changes } => {
                engine.set_remote_interest(&table, &changes);
                self.record_routing_update(update);
            }
            ToWorker::RequestRemainder { claim } => engine.request_remainder(claim),
            ToWorker::RemainderFetched { claim, messages } => {
                engine.on_remainder(now, claim, messages);
            }
            ToWorker::InterestConfirmed { seq } => engine.on_interest_confirmed(now, seq),
            ToWorker::Deliver { from, batch } => engine.deliver_forwarded_from(now, from, &batch),
            ToWorker::DeliverLocal { from, batch } => {
                engine.deliver_forwarded_from(now, Some(from.destination()), &batch);
                engine.recycle_forward(batch);
            }
            ToWorker::Policy(policy) => {
                drop(engine);
                self.enforce_policy(policy);
            }
            ToWorker::Committed { proposal, outcome } => {
                engine.on_committed(now, proposal, outcome)
            }
            ToWorker::SessionsCommitted { proposal, outcome } => {
                engine.on_batch_committed(now, proposal, outcome);
            }
            ToWorker::SessionsReady { sessions } => {
                engine.wake_sessions(now, sessions.as_deref());
            }
            ToWorker::PublishLocal(messages) => engine.publish_local(now, &messages),
            ToWorker::BarrierPassed(barrier) => engine.on_barrier_passed(now, barrier),
            ToWorker::SessionDrops(drops) => engine.record_drops(now, &drops),
            ToWorker::PublishLive(messages) => {
                messages.iter().for_each(|message| engine.publish_live(now, message));
            }
            ToWorker::Pace(sender) => self.notify_when_drained(sender),
            ToWorker::Echo(senders) => {
                drop(engine);
                self.forward_batches();
                self.hub.push(ToHub::Echo(senders));
            }
            ToWorker::Leave => set_drain_rate(self, LEAVE_CLIENTS_PER_SECOND),
            ToWorker::Sys(values) => engine.publish_sys(now, &values),
            ToWorker::Drain { clients_per_second, server_reference } => {
                engine.set_drain_reference(server_reference);
                drop(engine);
                set_drain_rate(self, clients_per_second);
            }
            ToWorker::Pressure(pressure) => engine.set_pressure(now, pressure),
            ToWorker::Inspect(task) => task.0(&mut engine, self.now(), &**self),
            ToWorker::Control(order) => self.execute_control_action(&mut engine, order),
            ToWorker::Stop => return true,
        }
        false
    }
}
