//! The task that reads all of a worker's ready sockets, so idle connections need no task.
//!
//! Each iteration has a read budget. Remaining input is read after the flush, and after any
//! sockets, messages and timers that became ready meanwhile.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use broker_core::engine::ReadState;
use mio::Token;

use super::socket::{Phase, ReadProgress, Socket};
use super::state::Worker;
use broker_process::poison_free_lock::lock;

/// Read budget per iteration, exceeded by at most one buffer. Far below `mqtt.output_bytes_max`, so
/// a single iteration cannot make a fast client a slow consumer.
const PASS_BYTES_MAX: usize = 512 * 1024;

/// Sockets read per iteration: a few milliseconds of work.
const PASS_SOCKETS_MAX: usize = 512;

/// Possibly readable connections, in wake-up order. Duplicates are harmless.
#[derive(Debug, Default)]
pub(super) struct ReadyList {
    list: Mutex<List>,
}

#[derive(Debug, Default)]
struct List {
    connections: Vec<Token>,
    /// The reading task, unless it is woken already.
    reader: Option<Waker>,
}

impl ReadyList {
    /// A waker that schedules a read of the connection.
    fn waker(self: &Arc<Self>, connection: Token) -> Waker {
        Waker::from(Arc::new(SocketWaker { connection, woken: Arc::clone(self) }))
    }

    /// Queues a socket for reading.
    pub(super) fn push(&self, connection: Token) {
        let reader = {
            let mut list = lock(&self.list);
            list.connections.push(connection);
            list.reader.take()
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Swaps the list for an empty one; the next push wakes the task of `context`.
    fn take(&self, context: &Context<'_>, connections: &mut Vec<Token>) {
        let mut list = lock(&self.list);
        std::mem::swap(&mut list.connections, connections);
        list.reader = Some(context.waker().clone());
    }
}

/// Woken by an in-memory client that has data.
struct SocketWaker {
    connection: Token,
    woken: Arc<ReadyList>,
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        self.woken.push(self.connection);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.push(self.connection);
    }
}

/// Reads until dropped. Reads wake the flush task, which runs after each iteration.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut queue = Queue::default();
    loop {
        poll_fn(|context| queue.poll_pass(&worker, context)).await;
        // Resumes after other ready tasks have run and IO has been polled.
        tokio::task::yield_now().await;
    }
}

/// Connections to be read, first come, first served.
#[derive(Debug, Default)]
struct Queue {
    connections: VecDeque<Token>,
    /// Scratch space.
    woken: Vec<Token>,
}

impl Queue {
    /// Runs one iteration. Ready if unread input remains.
    fn poll_pass(&mut self, worker: &Worker, context: &Context<'_>) -> Poll<()> {
        if worker.has_backpressure() {
            worker.pause_reader(context);
            return Poll::Pending;
        }
        worker.ready_list.take(context, &mut self.woken);
        self.connections.extend(self.woken.drain(..));
        let mut left = Budget { bytes: PASS_BYTES_MAX, sockets: PASS_SOCKETS_MAX };
        while left.allows_more() {
            let Some(connection) = self.connections.pop_front() else { return Poll::Pending };
            let Some(socket) = worker.socket_by_token(connection) else { continue };
            if read(worker, &socket, &mut left) == Left::Something {
                self.connections.push_back(connection);
            }
        }
        if self.connections.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }
}

/// The remaining read budget of an iteration.
#[derive(Debug)]
struct Budget {
    bytes: usize,
    sockets: usize,
}

impl Budget {
    const fn allows_more(&self) -> bool {
        self.bytes > 0 && self.sockets > 0
    }
}

/// Whether a socket is to be read again.
#[derive(Debug, PartialEq, Eq)]
enum Left {
    Nothing,
    Something,
}

/// Reads at most one buffer from a socket.
fn read(worker: &Worker, socket: &Socket, left: &mut Budget) -> Left {
    left.sockets -= 1;
    let is_lingering = socket.phase() == Phase::Gone;
    while is_lingering || socket.phase() != Phase::Gone && !socket.is_paused() {
        let waker = || worker.ready_list.waker(socket.token());
        let progress = socket.read(&mut worker.scratch.borrow_mut(), waker, |bytes| {
            left.bytes = left.bytes.saturating_sub(bytes.len());
            receive(worker, socket, bytes);
        });
        let Some(progress) = progress else { break };
        worker.flush.set();
        match progress {
            ReadProgress::Ended if is_lingering => {
                worker.lingering.remove(socket.token());
                break;
            }
            // TLS or WebSocket may close in the same read as a final message. Defer EOF until that
            // message has been answered or processed.
            ReadProgress::Ended if worker.engine.borrow().has_paused_input(socket.connection) => {
                socket.pause()
            }
            ReadProgress::Ended => worker.remove_socket(socket),
            // Reading again detects EOF on a closed stream, and otherwise needs no system call.
            ReadProgress::Drained => {}
            ReadProgress::Filled => return Left::Something,
        }
    }
    Left::Nothing
}

/// Hands a socket's bytes to the engine.
pub(super) fn receive(worker: &Worker, socket: &Socket, bytes: &[u8]) {
    let now = worker.now();
    if worker.handle.lease.is_expired(now) {
        return worker.engine.borrow_mut().disconnect_for_drain(now, socket.connection);
    }
    socket.bytes_in.update(|sum| sum + bytes.len() as u64);
    let mut engine = worker.engine.borrow_mut();
    let proposed = engine.proposed_bytes();
    match engine.receive(now, socket.connection, bytes) {
        ReadState::Open => {}
        ReadState::Paused => socket.pause(),
    }
    if engine.proposed_bytes() > proposed {
        super::pacing::record_proposal(socket.token());
    }
}
