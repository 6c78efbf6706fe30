//! State shared by a worker's tasks. No borrow is held across an await.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};

use broker_core::engine::Engine;
use broker_core::incremental_scan::Scan;
use broker_core::interest::Destination;
use broker_core::types::{ConnectionId, Millis};
use mio::Token;

use super::WorkerShared;
use super::authentication::AuthMethods;
use super::drain::DrainRate;
use super::extension_login::ExtensionLogins;
use super::linger::Lingering;
use super::outbox::Outbox;
use super::policy_update::PolicyEnforcement;
use super::poller::Poller;
use super::socket::{Phase, Scratch, Socket};
use super::socket_reader::ReadyList;
use super::tasks::Failure;
use super::timer::Timer;
use super::tls_scheduler::Handshakes;
use super::wake_flag::Signal;
use broker_cluster::inter_thread::{
    InterestUpdateId, ListenerId, ToHub, ToWorker, WorkerHandle, WorkerId,
};

/// One worker.
pub(super) struct Worker {
    pub(super) handle: WorkerHandle,
    pub(super) shared: WorkerShared,
    pub(super) engine: RefCell<Engine>,
    pub(super) scratch: RefCell<Scratch>,
    /// By listener.
    pub(super) auth_methods: RefCell<Vec<AuthMethods>>,
    pub(super) handshakes: Handshakes,
    /// Requests a flush at the end of the iteration.
    pub(super) flush: Signal,
    pub(super) timer: Timer,
    pub(super) drain_rate: DrainRate,
    pub(super) enforcing: PolicyEnforcement,
    pub(super) extension_logins: ExtensionLogins,
    /// The scan for revoked certificates, and the version of the registry that started it.
    pub(super) revocation_scan: Cell<(u64, Scan)>,
    pub(super) hub: Outbox<ToHub>,
    /// By worker id; `None` at this worker's own.
    pub(super) workers: Vec<Option<Outbox<ToWorker>>>,
    pub(super) is_stopping: Cell<bool>,
    /// Set when a task has failed: the thread ends.
    pub(super) failure: Failure,
    pub(super) poller: Poller,
    pub(super) lingering: Lingering,
    /// Sockets to be read.
    pub(super) ready_list: Arc<ReadyList>,
    sockets: RefCell<Sockets>,
    /// The reading task, while it waits for the outboxes to empty.
    paused_reader: RefCell<Option<Waker>>,
    /// Rules and bridges paused by the same backpressure.
    paused_integrations: RefCell<Vec<tokio::sync::oneshot::Sender<()>>>,
    /// The cached time of this iteration.
    now: Cell<Option<Millis>>,
    /// The latest routing table update to confirm to the hub.
    applied: Cell<Option<InterestUpdateId>>,
}

#[derive(Default)]
struct Sockets {
    /// Indexed by the lower half of the connection ID, which the engine keeps small.
    slots: Vec<Option<Rc<Socket>>>,
    count: usize,
}

fn slot_of(connection: ConnectionId) -> usize {
    (connection.0 & u64::from(u32::MAX)) as usize
}

impl Worker {
    pub(super) fn new(
        shared: WorkerShared,
        handle: WorkerHandle,
        engine: Engine,
        poller: Poller,
    ) -> Self {
        let workers = shared
            .workers
            .iter()
            .map(|other| (other.id != handle.id).then(|| Outbox::new(other.inbox.clone())))
            .collect();
        Self {
            auth_methods: RefCell::new(shared.listeners.iter().map(AuthMethods::of).collect()),
            hub: Outbox::new(shared.hub.clone()).with_waker(Arc::clone(&handle.doorbell)),
            workers,
            handle,
            shared,
            engine: RefCell::new(engine),
            scratch: RefCell::new(Scratch::new()),
            handshakes: Handshakes::default(),
            flush: Signal::default(),
            timer: Timer::default(),
            drain_rate: DrainRate::default(),
            enforcing: PolicyEnforcement::default(),
            extension_logins: ExtensionLogins::default(),
            revocation_scan: Cell::default(),
            is_stopping: Cell::new(false),
            failure: Failure::default(),
            poller,
            lingering: Lingering::default(),
            ready_list: Arc::default(),
            sockets: RefCell::default(),
            paused_reader: RefCell::default(),
            paused_integrations: RefCell::default(),
            now: Cell::new(None),
            applied: Cell::new(None),
        }
    }

    /// Records that an update was applied to the routing tables.
    pub(super) fn record_routing_update(&self, update: InterestUpdateId) {
        self.applied.set(Some(update));
    }

    /// Confirms routing table updates to the hub. Messages routed earlier have already been handed
    /// over, so they precede the confirmation.
    pub(super) fn confirm_routing_updates(&self) {
        if let Some(update) = self.applied.take() {
            self.hub.push(ToHub::InterestApplied { worker: self.id(), update });
        }
    }

    pub(super) fn id(&self) -> WorkerId {
        self.handle.id
    }

    /// A listener's realm; `None` if it uses the default policy.
    pub(super) fn realm_of(&self, listener: ListenerId) -> Option<&str> {
        let listener = self.shared.listeners.get(usize::from(listener.0))?;
        listener.policy.as_ref().map(|policy| &*policy.realm)
    }

    /// The time, read once per iteration.
    pub(super) fn now(&self) -> Millis {
        if let Some(now) = self.now.get() {
            return now;
        }
        let now = self.shared.now();
        self.now.set(Some(now));
        now
    }

    pub(super) fn clear_cached_time(&self) {
        self.now.set(None);
    }

    // ---- sockets ----

    pub(super) fn socket(&self, connection: ConnectionId) -> Option<Rc<Socket>> {
        let sockets = self.sockets.borrow();
        let socket = sockets.slots.get(slot_of(connection))?.as_ref()?;
        (socket.connection == connection).then(|| Rc::clone(socket))
    }

    /// The socket for a poller event, which may be lingering.
    pub(super) fn socket_by_token(&self, token: Token) -> Option<Rc<Socket>> {
        let socket = self.socket_at(slot_of(ConnectionId(token.0 as u64)));
        socket.filter(|socket| socket.token() == token).or_else(|| self.lingering.get(token))
    }

    /// The number of socket slots, which never decreases.
    pub(super) fn slot_count(&self) -> usize {
        self.sockets.borrow().slots.len()
    }

    pub(super) fn socket_at(&self, slot: usize) -> Option<Rc<Socket>> {
        self.sockets.borrow().slots.get(slot)?.clone()
    }

    pub(super) fn add_socket(&self, socket: &Rc<Socket>) {
        let slot = slot_of(socket.connection);
        let mut sockets = self.sockets.borrow_mut();
        if sockets.slots.len() <= slot {
            sockets.slots.resize_with(slot + 1, || None);
        }
        sockets.slots[slot] = Some(Rc::clone(socket));
        sockets.count += 1;
    }

    /// The client's address for logging, from the proxy or the OS.
    pub(super) fn client_address(&self, connection: ConnectionId) -> Option<String> {
        let address = self.socket(connection)?.address()?;
        Some(address.to_string())
    }

    /// Removes the socket and its engine connection. Idempotent.
    pub(super) fn remove_socket(&self, socket: &Socket) {
        if socket.phase() == Phase::Gone {
            return;
        }
        tracing::debug!(address = self.client_address(socket.connection), "connection ended");
        socket.mark_removed();
        self.extension_logins.remove(socket.connection);
        {
            let mut sockets = self.sockets.borrow_mut();
            sockets.slots[slot_of(socket.connection)] = None;
            sockets.count -= 1;
        }
        self.engine.borrow_mut().on_connection_closed(self.now(), socket.connection);
        self.flush.set();
    }

    /// Open sockets, excluding those in a handshake.
    pub(super) fn socket_count(&self) -> usize {
        self.sockets.borrow().count + self.lingering.count()
    }

    // ---- outboxes ----

    /// Whether reading is paused by backpressure from other threads.
    pub(super) fn has_backpressure(&self) -> bool {
        self.hub.queued_count() > 0
            || self.workers.iter().flatten().any(|other| other.queued_count() > 0)
    }

    pub(super) fn pause_reader(&self, context: &Context<'_>) {
        *self.paused_reader.borrow_mut() = Some(context.waker().clone());
    }

    /// Drops the sender as soon as no message waits for another thread.
    pub(super) fn notify_when_drained(&self, sender: tokio::sync::oneshot::Sender<()>) {
        if self.has_backpressure() {
            self.paused_integrations.borrow_mut().push(sender);
        }
    }

    fn resume_if_drained(&self) {
        if self.has_backpressure() {
            return;
        }
        self.paused_integrations.borrow_mut().clear();
        if let Some(reader) = self.paused_reader.take() {
            reader.wake();
        }
    }

    pub(super) fn spawn_outboxes(self: &Rc<Self>) {
        let worker = Rc::clone(self);
        self.spawn_service("hub outbox", async move {
            worker.hub.run(|| worker.resume_if_drained()).await
        });
        for number in (0..self.workers.len()).filter(|number| self.workers[*number].is_some()) {
            let worker = Rc::clone(self);
            self.spawn_service("worker outbox", async move {
                if let Some(outbox) = &worker.workers[number] {
                    outbox.run(|| worker.resume_if_drained()).await;
                }
            });
        }
    }

    /// Sends the engine's batches to their destinations.
    pub(super) fn forward_batches(&self) {
        let mut engine = self.engine.borrow_mut();
        let mut pending = engine.pending_forwards();
        while pending != 0 {
            let number = pending.trailing_zeros();
            pending &= pending - 1;
            let Some(destination) = u8::try_from(number).ok().and_then(Destination::new) else {
                continue;
            };
            loop {
                let batch = engine.take_forward(destination);
                if batch.is_empty() {
                    break;
                }
                self.send_batch(destination, batch);
            }
        }
    }

    fn send_batch(&self, destination: Destination, batch: Vec<u8>) {
        match WorkerId::from_destination(destination) {
            None => self.hub.push(ToHub::Forward { destination, batch }),
            Some(other) => {
                if let Some(Some(outbox)) = self.workers.get(usize::from(other.0)) {
                    outbox.push(ToWorker::DeliverLocal { from: self.id(), batch });
                }
            }
        }
    }
}
