//! Reads the sockets that have bytes, one task for all of a worker: an idle connection owns no task.
//!
//! A pass reads so much and no more. What is left has its turn after what was read is written, and
//! after sockets, messages and timers that became ready meanwhile.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use broker_core::engine::Intake;
use mio::Token;

use super::socket::{Phase, ReadProgress, Socket};
use super::state::Worker;
use broker_process::sync::lock;

/// Bytes that one pass reads, and one buffer more at most. Far below what may wait for a client that
/// reads fast (`mqtt.output_bytes_max`), so that one pass alone never makes it a slow one.
const PASS_BYTES_MAX: usize = 512 * 1024;

/// Sockets that one pass reads: some milliseconds of work.
const PASS_SOCKETS_MAX: usize = 512;

/// Connections whose sockets may have bytes, in the order in which they were woken. A connection that
/// stands in it twice is looked at twice, which does no harm.
#[derive(Debug, Default)]
pub(super) struct Woken {
    list: Mutex<List>,
}

#[derive(Debug, Default)]
struct List {
    connections: Vec<Token>,
    /// The reading task, unless it is woken already.
    reader: Option<Waker>,
}

impl Woken {
    /// A waker that has a connection's socket read.
    fn waker(self: &Arc<Self>, connection: Token) -> Waker {
        Waker::from(Arc::new(SocketWaker { connection, woken: Arc::clone(self) }))
    }

    /// Has a socket read, after those that were woken before.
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

    /// Takes the list in exchange for an empty one; the next push wakes the task of `context`.
    fn take(&self, context: &Context<'_>, connections: &mut Vec<Token>) {
        let mut list = lock(&self.list);
        std::mem::swap(&mut list.connections, connections);
        list.reader = Some(context.waker().clone());
    }
}

/// What a client in memory wakes when it has bytes.
struct SocketWaker {
    connection: Token,
    woken: Arc<Woken>,
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        self.woken.push(self.connection);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.push(self.connection);
    }
}

/// Reads for as long as it is polled. The flush, which a read wakes, comes after each pass.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut queue = Queue::default();
    loop {
        poll_fn(|context| queue.poll_pass(&worker, context)).await;
        // Back when nothing else is ready, and the system has been asked what is new.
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
    /// Makes a pass. Ready when it has left something to be read.
    fn poll_pass(&mut self, worker: &Worker, context: &Context<'_>) -> Poll<()> {
        if worker.is_held_back() {
            worker.hold_back(context);
            return Poll::Pending;
        }
        worker.woken.take(context, &mut self.woken);
        self.connections.extend(self.woken.drain(..));
        let mut left = Budget { bytes: PASS_BYTES_MAX, sockets: PASS_SOCKETS_MAX };
        while left.allows_more() {
            let Some(connection) = self.connections.pop_front() else { return Poll::Pending };
            let Some(socket) = worker.watched(connection) else { continue };
            if read(worker, &socket, &mut left) == Left::Something {
                self.connections.push_back(connection);
            }
        }
        if self.connections.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }
}

/// What a pass may still read.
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

/// Reads what a socket has, at most one buffer full.
fn read(worker: &Worker, socket: &Socket, left: &mut Budget) -> Left {
    left.sockets -= 1;
    let is_lingering = socket.phase() == Phase::Gone;
    while is_lingering || socket.phase() != Phase::Gone && !socket.is_paused() {
        let waker = || worker.woken.waker(socket.token());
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
            // TLS and WebSocket may end in the read that brings a last message. The end of the
            // stream is read when that message has had its answer or its turn.
            ReadProgress::Ended if worker.engine.borrow().is_blocked(socket.connection) => {
                socket.pause()
            }
            ReadProgress::Ended => worker.forget(socket),
            // Asking again finds the end of a closed stream. Otherwise it costs no system call.
            ReadProgress::Drained => {}
            ReadProgress::Filled => return Left::Something,
        }
    }
    Left::Nothing
}

/// Hands a socket's bytes to the engine.
pub(super) fn receive(worker: &Worker, socket: &Socket, bytes: &[u8]) {
    let now = worker.now();
    if worker.handle.lease.is_over(now) {
        return worker.engine.borrow_mut().send_away(now, socket.connection);
    }
    socket.bytes_in.update(|sum| sum + bytes.len() as u64);
    match worker.engine.borrow_mut().receive(now, socket.connection, bytes) {
        Intake::Open => {}
        Intake::Paused => socket.pause(),
    }
}
