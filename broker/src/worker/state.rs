//! What the tasks of one worker share. Every borrow ends before a task waits.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};

use broker_core::engine::Engine;
use broker_core::interest::Destination;
use broker_core::scan::Scan;
use broker_core::types::{ConnectionId, Millis};
use mio::Token;

use super::WorkerShared;
use super::authentication::Proofs;
use super::drain::Pace;
use super::enforce::Enforcing;
use super::extension_login::ExtensionLogins;
use super::linger::Lingering;
use super::outbox::Outbox;
use super::poller::Poller;
use super::readers::Woken;
use super::signal::Signal;
use super::socket::{Phase, Scratch, Socket};
use super::tasks::Failure;
use super::timer::Timer;
use super::turns::Handshakes;
use broker_cluster::threads::{
    InterestUpdateId, ListenerId, ToHub, ToWorker, WorkerHandle, WorkerId,
};

/// One worker.
pub(super) struct Worker {
    pub(super) handle: WorkerHandle,
    pub(super) shared: WorkerShared,
    pub(super) engine: RefCell<Engine>,
    pub(super) scratch: RefCell<Scratch>,
    /// By listener.
    pub(super) proofs: RefCell<Vec<Proofs>>,
    pub(super) handshakes: Handshakes,
    /// Asks for the end of the pass.
    pub(super) flush: Signal,
    pub(super) timer: Timer,
    pub(super) pace: Pace,
    pub(super) enforcing: Enforcing,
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
    pub(super) woken: Arc<Woken>,
    sockets: RefCell<Sockets>,
    /// The reading task, where it waits until the outboxes are empty.
    held_back: RefCell<Option<Waker>>,
    /// Rules and bridges that are held back with the readers.
    paced: RefCell<Vec<tokio::sync::oneshot::Sender<()>>>,
    /// The time of this pass, once somebody asked.
    now: Cell<Option<Millis>>,
    /// The latest update of the routing tables that the hub is to hear of.
    applied: Cell<Option<InterestUpdateId>>,
}

#[derive(Default)]
struct Sockets {
    /// By the lower half of the connection's number, which the engine keeps small.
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
            proofs: RefCell::new(shared.listeners.iter().map(Proofs::of).collect()),
            hub: Outbox::new(shared.hub.clone()),
            workers,
            handle,
            shared,
            engine: RefCell::new(engine),
            scratch: RefCell::new(Scratch::new()),
            handshakes: Handshakes::default(),
            flush: Signal::default(),
            timer: Timer::default(),
            pace: Pace::default(),
            enforcing: Enforcing::default(),
            extension_logins: ExtensionLogins::default(),
            revocation_scan: Cell::default(),
            is_stopping: Cell::new(false),
            failure: Failure::default(),
            poller,
            lingering: Lingering::default(),
            woken: Arc::default(),
            sockets: RefCell::default(),
            held_back: RefCell::default(),
            paced: RefCell::default(),
            now: Cell::new(None),
            applied: Cell::new(None),
        }
    }

    /// The routing tables have what an update says.
    pub(super) fn note_applied(&self, update: InterestUpdateId) {
        self.applied.set(Some(update));
    }

    /// Tells the hub how far the routing tables are. What was routed before has been handed over by now,
    /// so that whoever hears of it has the messages as well.
    pub(super) fn tell_applied(&self) {
        if let Some(update) = self.applied.take() {
            self.hub.push(ToHub::InterestApplied { worker: self.id(), update });
        }
    }

    pub(super) fn id(&self) -> WorkerId {
        self.handle.id
    }

    /// Whose users the clients of a listener are; `None`: those of all listeners without a policy of
    /// their own.
    pub(super) fn realm_of(&self, listener: ListenerId) -> Option<&str> {
        let listener = self.shared.listeners.get(usize::from(listener.0))?;
        listener.policy.as_ref().map(|policy| &*policy.realm)
    }

    /// The time, read once a pass.
    pub(super) fn now(&self) -> Millis {
        if let Some(now) = self.now.get() {
            return now;
        }
        let now = self.shared.clock.now();
        self.now.set(Some(now));
        now
    }

    pub(super) fn end_pass(&self) {
        self.now.set(None);
    }

    // ---- sockets ----

    pub(super) fn socket(&self, connection: ConnectionId) -> Option<Rc<Socket>> {
        let sockets = self.sockets.borrow();
        let socket = sockets.slots.get(slot_of(connection))?.as_ref()?;
        (socket.connection == connection).then(|| Rc::clone(socket))
    }

    /// The socket that an event names. It may be a lingering one.
    pub(super) fn watched(&self, token: Token) -> Option<Rc<Socket>> {
        let socket = self.socket_at(slot_of(ConnectionId(token.0 as u64)));
        socket.filter(|socket| socket.token() == token).or_else(|| self.lingering.get(token))
    }

    /// The number of places for sockets. It never falls.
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

    /// Where a connection is from, for a line of the log: as a proxy said, or the system says.
    pub(super) fn address(&self, connection: ConnectionId) -> Option<String> {
        let address = self.socket(connection)?.address()?;
        Some(address.to_string())
    }

    /// Forgets the socket and has the engine forget the connection; does nothing the second time.
    pub(super) fn forget(&self, socket: &Socket) {
        if socket.phase() == Phase::Gone {
            return;
        }
        tracing::debug!(address = self.address(socket.connection), "connection ended");
        socket.let_go();
        self.extension_logins.forget(socket.connection);
        {
            let mut sockets = self.sockets.borrow_mut();
            sockets.slots[slot_of(socket.connection)] = None;
            sockets.count -= 1;
        }
        self.engine.borrow_mut().connection_closed(self.now(), socket.connection);
        self.flush.set();
    }

    /// Sockets that are not closed yet, handshakes aside.
    pub(super) fn socket_count(&self) -> usize {
        self.sockets.borrow().count + self.lingering.count()
    }

    // ---- outboxes ----

    /// Whether reading must wait because messages for other threads do.
    pub(super) fn is_held_back(&self) -> bool {
        self.hub.waiting() > 0 || self.workers.iter().flatten().any(|other| other.waiting() > 0)
    }

    pub(super) fn hold_back(&self, context: &Context<'_>) {
        *self.held_back.borrow_mut() = Some(context.waker().clone());
    }

    /// Drops the sender as soon as no message waits for another thread.
    pub(super) fn pace(&self, sender: tokio::sync::oneshot::Sender<()>) {
        if self.is_held_back() {
            self.paced.borrow_mut().push(sender);
        }
    }

    fn let_go(&self) {
        if self.is_held_back() {
            return;
        }
        self.paced.borrow_mut().clear();
        if let Some(reader) = self.held_back.take() {
            reader.wake();
        }
    }

    pub(super) fn spawn_outboxes(self: &Rc<Self>) {
        let worker = Rc::clone(self);
        self.spawn_service("hub outbox", async move { worker.hub.run(|| worker.let_go()).await });
        for number in (0..self.workers.len()).filter(|number| self.workers[*number].is_some()) {
            let worker = Rc::clone(self);
            self.spawn_service("worker outbox", async move {
                if let Some(outbox) = &worker.workers[number] {
                    outbox.run(|| worker.let_go()).await;
                }
            });
        }
    }

    /// Sends each destination what the engine has gathered for it.
    pub(super) fn forward(&self) {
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
                self.send_forward(destination, batch);
            }
        }
    }

    fn send_forward(&self, destination: Destination, batch: Vec<u8>) {
        match WorkerId::from_destination(destination) {
            None => self.hub.push(ToHub::Forward { destination, batch }),
            Some(other) => {
                if let Some(Some(outbox)) = self.workers.get(usize::from(other.0)) {
                    outbox.push(ToWorker::DeliverLocal { batch });
                }
            }
        }
    }
}
